//! A restore keeps the present credentials for external systems. Those of the snapshot may no longer be valid.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value;

use super::Snapshots;
use super::report::list;
use crate::base::{WriteError, keys};
use crate::mounts::{MountTombstone, MountedEngine, all_paths};
use coffer_barrier::{Keyring, decrypt_value};
use coffer_pool::run_blocking;
use coffer_sdk::EngineError;
use coffer_sdk::root_rotation::stored_credentials;
use coffer_snapshot::SnapshotError;
use coffer_storage::restore::ChunkReader;
use coffer_types::{Namespace, RowKey, Scope};

/// The credentials that a snapshot lacks.
#[derive(Default)]
pub(super) struct NewerCredentials {
    /// Rows that replace those of the snapshot.
    pub rows: Vec<RowKey>,
    kept: Vec<String>,
    /// Paths of irreplaceable credentials whose configuration the snapshot doesn't have.
    dropped: Vec<String>,
}

impl NewerCredentials {
    pub fn check_none_dropped(&self) -> Result<(), EngineError> {
        if self.dropped.is_empty() {
            return Ok(());
        }
        Err(EngineError::Invalid(format!(
            "the restore would delete the only copy of the rotated credentials of {}: make sure that you can reset them, then use -force",
            list(&self.dropped)
        )))
    }

    pub fn warning(&self) -> Option<String> {
        let advice = "To get one from the snapshot, delete it and restore again.";
        (!self.kept.is_empty())
            .then(|| format!("These keep their present settings, because their credentials are newer: {}. {advice}", list(&self.kept)))
    }
}

impl Snapshots {
    /// Compares the present credentials with those of `upload`. No rotation may run until the restore is applied.
    pub(super) async fn newer_credentials(&self, upload: &str, keyring: &Keyring) -> Result<NewerCredentials, EngineError> {
        let router = self.mounts.router()?;
        let disabled = self.disabled_mounts()?;
        let mut present = BTreeMap::new();
        for mounted in router.scheduled().map(Arc::as_ref).chain(&disabled) {
            let Some((kind, backend)) = mounted.engine() else { continue };
            let Some(engine) = backend.engine().root_credential() else { continue };
            let (mount, mut txn) = (&mounted.mount, self.ctx.begin().map_err(WriteError::from)?);
            let key = |row: &String| RowKey::new(mount.scope, format!("{}/{row}", mount.id));
            for credential in stored_credentials(engine, &mut txn.storage(&mount.id, mount.scope, kind.local))? {
                let job_keys: Vec<RowKey> = credential.job_rows.iter().map(key).collect();
                let blocks_removal = credential.is_irreplaceable && router.by_id(mount.id.as_str()).is_some();
                present.insert(key(&credential.row), (format!("{}{}", mount.path, credential.row), blocks_removal, credential, job_keys));
            }
        }
        let earlier = self.read_rows(upload, present.keys().cloned().collect()).await?;
        let mut newer = NewerCredentials::default();
        for (key, (path, blocks_removal, credential, job_keys)) in present {
            let Some(ciphertext) = earlier.get(&key) else {
                newer.dropped.extend(blocks_removal.then_some(path));
                continue;
            };
            let row: Value = serde_json::from_slice(decrypt_value(keyring, &key, ciphertext)?.expose()).unwrap_or_default();
            if !credential.is_in(&row) {
                newer.kept.push(path);
                newer.rows.push(key);
                newer.rows.extend(job_keys);
            }
        }
        Ok(newer)
    }

    /// Returns the disabled mounts whose rows may be retained: the snapshot may enable them again.
    pub(super) fn disabled_mounts(&self) -> Result<Vec<MountedEngine>, EngineError> {
        let namespaces = self.ctx.namespaces()?;
        let mut txn = self.ctx.begin().map_err(WriteError::from)?;
        let mut mounts = Vec::new();
        for scope in [Scope::Shared, Scope::Local] {
            for key in all_paths(&txn, &keys::mount_tombstones(scope))? {
                let Some(tombstone) = txn.get_json::<MountTombstone>(&key)? else { continue };
                let deleted = || Arc::new(Namespace { id: tombstone.namespace.clone(), path: String::new() });
                let namespace = namespaces.by_id(&tombstone.namespace).cloned().unwrap_or_else(deleted);
                mounts.extend(self.mounts.open_disabled(scope, &namespace, tombstone));
            }
        }
        Ok(mounts)
    }

    /// Returns the ciphertexts that `upload` has for the sorted `keys`.
    pub(super) async fn read_rows(&self, upload: &str, keys: Vec<RowKey>) -> Result<BTreeMap<RowKey, Bytes>, EngineError> {
        let mut rows = BTreeMap::new();
        if keys.is_empty() {
            return Ok(rows);
        }
        let chunks = ChunkReader::new(self.ctx.store.reader(), upload);
        let read = run_blocking(move || {
            let summary = coffer_snapshot::read(chunks, |row| {
                if keys.binary_search(&row.key).is_ok() {
                    rows.insert(row.key, row.value);
                }
                Ok::<(), SnapshotError>(())
            });
            summary.map(|_| rows).map_err(|error| EngineError::Invalid(error.to_string()))
        });
        read.await.map_err(|error| EngineError::Internal(error.to_string()))?
    }
}
