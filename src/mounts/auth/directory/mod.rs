//! LDAP directory with users and their groups, for the auth methods `ldap` and `kerberos`.
//!
//! Not here: the protocol (`coffer_sdk::external::ldap`), policies of users and groups (`mapping`).

mod client;
pub(crate) mod config;
mod entries;
mod filter;
mod pool;
pub(crate) mod rotation;
mod settings;

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use serde_json::{Map, Value};
use tracing::warn;

pub(crate) use client::LoginOutcome;

use crate::mapping::{self, FoldNameFn};
use client::Directory;
use coffer_sdk::external::{Connector, ExternalError};
use coffer_sdk::migrate::MountImport;
use coffer_sdk::toolkit::RotationLocks;
use coffer_sdk::{Call, EngineError, Mount, Reply, Storage};
use coffer_types::{Revision, RowKey};
use coffer_vault_backup::BackupError;
use config::Config;

/// Directory of a mount, with its connection pool. It is opened again after its configuration has changed.
pub(crate) struct DirectoryCache {
    /// Row of the configuration.
    row: &'static str,
    connector: Arc<dyn Connector>,
    /// The directory, and the revision of its configuration.
    directory: ArcSwapOption<(Revision, Directory)>,
    rotation_locks: RotationLocks,
}

impl DirectoryCache {
    pub(crate) fn new(mount: &Mount, row: &'static str) -> Self {
        Self { row, connector: mount.connector.clone(), directory: ArcSwapOption::empty(), rotation_locks: RotationLocks::default() }
    }

    /// Returns the directory of the current configuration.
    ///
    /// # Errors
    /// If there is no configuration.
    pub(crate) fn open(&self, storage: &mut Storage<'_>) -> Result<Arc<(Revision, Directory)>, EngineError> {
        let missing = || EngineError::invalid("ldap backend not configured");
        let revision = storage.revision(self.row)?.ok_or_else(missing)?;
        if let Some(open) = self.directory.load_full().filter(|open| open.0 == revision) {
            return Ok(open);
        }
        let config = Config::load(storage, self.row)?.ok_or_else(missing)?;
        let opened = Directory::open(config, self.connector.clone()).map_err(EngineError::Invalid)?;
        let opened = Arc::new((revision, opened));
        self.directory.store(Some(opened.clone()));
        Ok(opened)
    }

    /// Drops the directory. Its connections close after the logins that use them.
    fn close(&self) {
        self.directory.store(None);
    }

    /// Drops the directory if its configuration is among the changed rows.
    pub(crate) fn invalidate(&self, changed: &[RowKey]) {
        if changed.iter().any(|key| key.path.split_once('/').is_some_and(|(_, row)| row == self.row)) {
            self.close();
        }
    }

    /// Calls a handler of [`mapping`] with the names normalized as configured.
    pub(crate) fn mapped(
        &self,
        act: fn(&str, FoldNameFn<'_>, &Call<'_>, &mut Storage<'_>) -> Result<Reply, EngineError>,
        folder: &str,
        call: &Call<'_>,
        storage: &mut Storage<'_>,
    ) -> Result<Reply, EngineError> {
        let config = Config::load(storage, self.row)?.unwrap_or_default();
        act(folder, &|name| config.folded(name), call, storage)
    }
}

/// Logs a failure of the directory, and returns the error for the client.
pub(crate) fn unavailable(mount_path: &str, error: &ExternalError) -> EngineError {
    warn!(mount = mount_path, %error, "failed to query the directory");
    EngineError::Unavailable("ldap operation failed: the directory cannot be reached; see the server's log".to_owned())
}

/// Moves in the configuration in `row`, and the policies of users and groups, from Vault and OpenBao.
pub(crate) fn migrate(import: &mut MountImport<'_>, row: &str) -> Result<(), BackupError> {
    import.configure(row, |_| {})?;
    let stored: Option<Map<String, Value>> = import.backup.json(&format!("{}{row}", import.entry.rows))?;
    let is_case_sensitive = stored.is_some_and(|stored| stored.get("CaseSensitiveNames") == Some(&Value::Bool(true)));
    mapping::migrate(import, &|name| if is_case_sensitive { name.to_owned() } else { name.to_lowercase() })
}
