//! Auth methods: engines mounted below `auth/`, one folder each. To add a method, create its folder and declare its module here, and
//! add its [`EngineKind`] to [`ALL`].

mod approle;
mod aws;
mod azure;
mod cert;
mod cidr;
mod cloud_rotation;
mod directory;
mod expiry_index;
mod gcp;
mod github;
mod jwt;
mod kerberos;
mod kubernetes;
mod ldap;
mod login_metadata;
mod login_name;
mod mapping;
mod memberships;
mod okta;
mod provider;
mod radius;
mod roles;
#[cfg(test)]
mod signer;
mod task_parts;
#[cfg(test)]
#[path = "../engines/test_backup.rs"]
#[expect(dead_code, reason = "only secrets engines have leases, and rows that are written by hand")]
mod test_backup;
mod token_fields;
mod userpass;
mod validity;
#[cfg(test)]
mod vault_rows_tests;
mod verification_error;

use std::time::Duration;

use coffer_sdk::{EngineKind, Mount};

/// All auth methods, for the table of `sys/auth`.
pub static ALL: &[&EngineKind] = &[
    &approle::KIND,
    &aws::KIND,
    &azure::KIND,
    &cert::KIND,
    &gcp::KIND,
    &github::KIND,
    &jwt::KIND,
    &jwt::OIDC,
    &kerberos::KIND,
    &kubernetes::KIND,
    &ldap::KIND,
    &okta::KIND,
    &radius::KIND,
    &userpass::KIND,
];

/// Timeout for a cloud's API during a login. Keys have a timeout of their own.
const CLOUD_PATIENCE: Duration = if cfg!(test) { Duration::from_secs(2) } else { Duration::from_secs(10) };

/// Returns the display name of a user's tokens, such as `userpass-tester`.
fn named(mount: &Mount, user: &str) -> String {
    format!("{}-{user}", mount.path.trim_end_matches('/').trim_start_matches("auth/").replace('/', "-"))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use coffer_sdk::conformance::{UpdateReport, check_updates, conforms};

    #[tokio::test]
    async fn all_auth_methods_conform() {
        for kind in super::ALL {
            conforms(kind, &[]).await;
        }
    }

    #[tokio::test]
    async fn all_auth_methods_update_in_one_way() {
        let (mut report, root) = (UpdateReport::default(), Path::new("."));
        for kind in super::ALL {
            let folder = if kind.name == super::jwt::OIDC.name { "jwt" } else { kind.name };
            check_updates(kind, &[], None, &root.join(folder).join("updates.txt"), &mut report).await;
        }
        report.finish();
    }
}
