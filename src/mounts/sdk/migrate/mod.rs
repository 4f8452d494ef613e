//! Interface to move in from Vault or OpenBao: an engine translates the rows of a mount in a backup to its own.
//!
//! Settings and roles are written through the engine's own endpoints ([`MountImport::create`]), so that all their checks apply.
//! Not here: reading backups (`vault_backup`), rows of the core (`core::migrate`).

mod request;
mod settings;

use std::fmt;

use serde_json::{Map, Value};

use super::{Backend, Mount, Storage};
use coffer_crypto::entropy::DerivedEntropy;
use coffer_types::{Secret, Timestamp};
use coffer_vault_backup::{BackupError, MigrationReport, MountEntry, UnsealedBackup};

pub use settings::{api_fields, rename};

/// Translates the rows of one mount. Objects that cannot be carried are reported, and not an error.
pub type MigrateFn = fn(&mut MountImport<'_>) -> Result<(), BackupError>;

/// Translates the data that the old server stored with a lease, given the type of the secret, to the data of a new lease. `None` if the engine
/// can't revoke the secret.
pub type MigrateLeaseFn = fn(&str, Map<String, Value>) -> Option<Map<String, Value>>;

/// Receives the rows of a mount.
pub trait ImportSink {
    /// Calls `write` with the storage of the mount, which contains only recently written rows.
    ///
    /// # Errors
    /// If the rows cannot be saved.
    fn write(&mut self, write: &mut dyn FnMut(&mut Storage<'_>)) -> Result<(), BackupError>;
}

/// A mount of a backup, and where its rows go.
pub struct MountImport<'i> {
    /// The backup.
    pub backup: &'i UnsealedBackup,
    /// The mount in the backup.
    pub entry: &'i MountEntry,
    /// Path with the final slash, for reports: `secret/`, `auth/userpass/`.
    pub path: &'i str,
    /// The new mount.
    pub mount: &'i Mount,
    /// Engine of the new mount.
    pub engine: &'i dyn Backend,
    /// Secret that new ids and keys are derived from: see [`Self::entropy`].
    pub seed: &'i Secret<Vec<u8>>,
    /// Time of the move.
    pub now: Timestamp,
    /// Report of the move.
    pub report: &'i mut MigrationReport,
    /// Destination of the rows.
    pub sink: &'i mut dyn ImportSink,
}

/// Returns the data of a lease whose fields have the same names in both servers. `None` without `required`, which names the secret.
pub fn same_lease_data(mut data: Map<String, Value>, required: &str) -> Option<Map<String, Value>> {
    data.retain(|_, value| !value.is_null());
    data.contains_key(required).then_some(data)
}

impl fmt::Debug for MountImport<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MountImport({})", self.path)
    }
}

impl MountImport<'_> {
    /// Writes rows of one object, and returns the result of `write`.
    ///
    /// # Errors
    /// If the rows cannot be saved.
    pub fn write<T>(&mut self, write: impl FnOnce(&mut Storage<'_>) -> T) -> Result<T, BackupError> {
        let (mut write, mut result) = (Some(write), None);
        self.sink.write(&mut |storage| result = write.take().map(|write| write(storage)))?;
        Ok(result.expect("a sink calls the function once"))
    }

    /// Reports that the object at `name` below the mount is lost.
    pub fn lose(&mut self, name: &str, reason: impl fmt::Display) {
        self.report.lose(format!("{}{name}", self.path), reason.to_string());
    }

    /// Returns random bytes for new ids and keys of the object `name`. They are equal in each run of a move, so that the next run only has to
    /// write what has changed.
    pub fn entropy(&self, name: &str) -> DerivedEntropy {
        DerivedEntropy::new(self.seed, &format!("{}/{name}", self.entry.uuid))
    }

    /// Records that rows need no translation: indexes, caches and records of completed work. The others that an engine doesn't read are in
    /// the report.
    pub fn skip(&self, prefixes: &[&str]) {
        prefixes.iter().for_each(|prefix| self.backup.skip(&[self.entry.rows.as_str(), prefix].concat()));
    }
}
