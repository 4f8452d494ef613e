//! Secrets engines, one folder each. To add an engine, create its folder and declare its module here: the build script lists the
//! [`EngineKind`]s of all modules in [`ALL`]. Code that several engines need is in `engine::toolkit`.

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
#[cfg(test)]
mod test_servers;
mod totp;
mod transit;

use coffer_engine::EngineKind;

/// All secrets engines, for the table of `sys/mounts`.
pub static ALL: &[&EngineKind] = include!(concat!(env!("OUT_DIR"), "/kinds.rs"));

#[cfg(test)]
mod tests {
    use coffer_engine::conformance::conforms;

    #[tokio::test]
    async fn all_secrets_engines_conform() {
        for kind in super::ALL {
            conforms(kind, &[]).await;
        }
        conforms(&super::kv::KIND, &[("version", "2")]).await;
        conforms(&super::example::KIND, &[]).await;
    }
}
