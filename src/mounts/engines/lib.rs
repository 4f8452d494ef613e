//! Secrets engines, one folder each. To add an engine, create its folder, declare its module here, and add its
//! [`EngineKind`] to [`ALL`]. Code that several engines need is in `sdk::toolkit`.

mod aws;
mod azure;
mod consul;
mod cubbyhole;
mod database;
#[allow(clippy::unwrap_used, reason = "tests")]
pub mod example;
mod gcp;
mod kubernetes;
mod kv;
mod ldap;
mod lease_role;
mod nomad;
mod pki;
mod rabbitmq;
mod ssh;
#[cfg(test)]
mod test_backup;
mod totp;
mod transit;
mod undelivered;
#[cfg(test)]
mod vault_rows_tests;

use coffer_sdk::EngineKind;

/// All secrets engines, for the table of `sys/mounts`.
pub static ALL: &[&EngineKind] = &[
    &aws::KIND,
    &azure::KIND,
    &consul::KIND,
    &cubbyhole::KIND,
    &database::KIND,
    &gcp::KIND,
    &kubernetes::KIND,
    &kv::KIND,
    &ldap::KIND,
    &nomad::KIND,
    &pki::KIND,
    &rabbitmq::KIND,
    &ssh::KIND,
    &totp::KIND,
    &transit::KIND,
];

#[cfg(test)]
mod tests {
    use std::path::Path;

    use coffer_sdk::conformance::{Servers, UpdateReport, check_updates, conforms};

    fn servers(kind: &str) -> Servers {
        match kind {
            "aws" => Some(super::aws::tests::servers),
            "azure" => Some(super::azure::tests::servers),
            "database" => Some(super::database::tests::servers),
            "gcp" => Some(super::gcp::tests::servers),
            "ldap" => Some(super::ldap::tests::servers),
            _ => None,
        }
    }

    mod slow {
        use super::*;

        #[tokio::test]
        async fn all_secrets_engines_conform() {
            for kind in crate::ALL {
                conforms(kind, &[]).await;
            }
            conforms(&crate::kv::KIND, &[("version", "2")]).await;
            conforms(&crate::example::KIND, &[]).await;
        }

        #[tokio::test]
        async fn all_secrets_engines_update_in_one_way() {
            let (mut report, root) = (UpdateReport::default(), Path::new("."));
            for kind in crate::ALL.iter().chain([&&crate::example::KIND]) {
                check_updates(kind, &[], servers(kind.name), &root.join(kind.name).join("updates.txt"), &mut report).await;
            }
            check_updates(&crate::kv::KIND, &[("version", "2")], None, &root.join("kv/v2/updates.txt"), &mut report).await;
            report.finish();
        }
    }
}
