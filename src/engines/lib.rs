//! Secrets engines, one folder each. To add an engine, create its folder, declare its module here, and add its
//! [`EngineKind`] to [`ALL`]. Code that several engines need is in `sdk::toolkit`.

mod aws;
mod azure;
mod consul;
mod cubbyhole;
mod database;
#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used, reason = "tests")]
pub mod example;
mod gcp;
mod kubernetes;
mod kv;
mod ldap;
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
    use coffer_sdk::conformance::conforms;

    #[tokio::test]
    async fn all_secrets_engines_conform() {
        for kind in super::ALL {
            conforms(kind, &[]).await;
        }
        conforms(&super::kv::KIND, &[("version", "2")]).await;
        conforms(&super::example::KIND, &[]).await;
    }
}
