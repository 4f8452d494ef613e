//! Refuses to rotate a credential that another configuration has too, which would be locked out.

use serde_json::Value;

use super::RootCredential;
use super::initial::Fingerprint;
use super::inventory::config_rows;
use crate::{BarrierError, EngineError, Mount, Storage};

/// The account that a configuration logs in with.
///
/// Accounts with different secrets differ. So a tenant can't stop the rotations of another by naming its account.
pub struct RootAccount {
    credential: Fingerprint,
    servers: Vec<String>,
}

/// The configurations of all mounts.
pub trait AccountDirectory: Send + Sync {
    /// Describes a configuration that uses `account`, other than the one at `path` of `mount`.
    ///
    /// # Errors
    /// If storage fails.
    fn other_user(&self, mount: &Mount, path: &str, account: &RootAccount) -> Result<Option<String>, EngineError>;
}

impl RootAccount {
    fn load(engine: &dyn RootCredential, path: &str, storage: &mut Storage<'_>) -> Result<Option<Self>, BarrierError> {
        let config: Value = storage.get_json(path)?.unwrap_or_default();
        Ok(engine.fields().in_row(&config).map(|credential| Self { credential, servers: engine.servers(&config) }))
    }

    fn is_same(&self, other: &Self) -> bool {
        let has_common_server = self.servers == other.servers || self.servers.iter().any(|server| other.servers.contains(server));
        has_common_server && self.credential.is_same_login(&other.credential)
    }

    /// Returns the paths of the configurations of a mount that use this account.
    ///
    /// # Errors
    /// If storage fails.
    pub fn users(&self, engine: &dyn RootCredential, storage: &mut Storage<'_>) -> Result<Vec<String>, BarrierError> {
        let mut paths = Vec::new();
        for path in config_rows(engine, storage)? {
            if Self::load(engine, &path, storage)?.is_some_and(|other| self.is_same(&other)) {
                paths.push(path);
            }
        }
        Ok(paths)
    }
}

/// [`RootCredential::servers`] of a configuration with LDAP URLs. A directory has one port with TLS and one without, so only hosts count.
pub fn ldap_servers(config: &Value) -> Vec<String> {
    let urls = config["url"].as_str().unwrap_or_default().split(',');
    urls.filter_map(|url| Some(url::Url::parse(url.trim()).ok()?.host_str()?.to_lowercase())).collect()
}

pub(super) fn check_exclusive(
    engine: &dyn RootCredential,
    mount: &Mount,
    path: &str,
    storage: &mut Storage<'_>,
) -> Result<(), EngineError> {
    let Some(directory) = &mount.accounts else { return Ok(()) };
    let Some(account) = RootAccount::load(engine, path, storage)? else { return Ok(()) };
    match directory.other_user(mount, path, &account)? {
        Some(other) => Err(EngineError::Invalid(format!(
            "unable to rotate root credentials: {other} uses the same account, and would be locked out. Give each its own"
        ))),
        None => Ok(()),
    }
}
