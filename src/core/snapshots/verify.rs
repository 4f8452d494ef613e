//! Verifies a backup by decrypting every row. Needs no store, and changes nothing. The functions block.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};

use bytes::Bytes;
use coffer_barrier::{Keyring, decrypt_value};
use coffer_snapshot::{SnapshotError, SnapshotRow};
use coffer_state_machine::lease_count;
use coffer_types::{RowKey, Scope, Secret};
use serde::Serialize;

use super::SEALED_CONTEXT;
use crate::base::{RootKey, keys};
use crate::node::seal::{SealConfig, root_key_of_shares};

/// Most bytes of rows that wait for the snapshot's own keys, which come last.
const DEFERRED_BYTES_MAX: usize = 32 << 20;
/// The version and the key term of an encrypted value.
const VALUE_HEADER_BYTES: usize = 5;

/// A snapshot of which every row was decrypted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Verified {
    cluster_id: String,
    cluster_name: String,
    created_at: String,
    rows: u64,
    /// Epoch of the snapshot's root key.
    pub root_key_epoch: usize,
}

/// The reason why a snapshot is not verified.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// The file is incomplete or changed, or could not be read.
    #[error(transparent)]
    File(#[from] SnapshotError),
    /// The keys at hand are not those of the snapshot.
    #[error("the snapshot has other keys than this cluster: verify it with its unseal keys (operator raft snapshot verify -offline)")]
    OtherKeys,
    /// The operator's keys are missing or wrong.
    #[error("{0}")]
    Shares(String),
    /// The snapshot would not restore completely.
    #[error("the snapshot is damaged: {0}")]
    Damaged(&'static str),
}

/// The rows that are not encrypted with the keyring.
#[derive(Default)]
struct KeyRows(BTreeMap<RowKey, Bytes>);

impl KeyRows {
    /// Returns `row` unless it is one of these.
    fn take(&mut self, row: SnapshotRow) -> Option<SnapshotRow> {
        let is_key_row =
            [keys::seal_config, keys::root_key, keys::keyring, keys::former_keys, keys::auto_seal].iter().any(|key| key() == row.key);
        if is_key_row {
            self.0.insert(row.key, row.value);
            return None;
        }
        Some(row)
    }

    fn get(&self, key: &RowKey) -> Result<&Bytes, VerifyError> {
        self.0.get(key).ok_or(VerifyError::Damaged("its keys are missing"))
    }

    /// Returns the keys of the snapshot, which may be of an earlier epoch than `newest`.
    fn open(&self, newest: &RootKey) -> Result<(RootKey, Keyring), VerifyError> {
        let (root, keyring) = newest.open_keyring(self.get(&keys::keyring())?).map_err(|_| VerifyError::OtherKeys)?;
        let Some(former) = self.0.get(&keys::former_keys()) else { return Ok((root, keyring)) };
        let keyring = root.add_former_keys(&keyring, former).map_err(|_| VerifyError::Damaged("its former keys can't be decrypted"))?;
        Ok((root, keyring))
    }
}

fn is_lease_count(key: &RowKey) -> bool {
    key.scope == Scope::Local && [lease_count(""), keys::leases_before("")].iter().any(|folder| key.path.starts_with(&*folder.path))
}

/// Verifies `source` in one pass. `keyring` decrypts the rows while they arrive. The snapshot's own keys must then decrypt the remaining
/// rows, and one row of each key term.
///
/// # Errors
/// See [`VerifyError`].
pub(crate) fn verify(source: impl Read, root: &RootKey, keyring: &Keyring) -> Result<Verified, VerifyError> {
    let mut key_rows = KeyRows::default();
    let mut terms = BTreeSet::new();
    let mut deferred = Vec::new();
    let (mut rows, mut deferred_bytes) = (0, 0);
    let summary = coffer_snapshot::read(source, |row| {
        rows += 1;
        let Some(row) = key_rows.take(row).filter(|row| !is_lease_count(&row.key)) else { return Ok(()) };
        let is_first_of_term = terms.insert((row.key.scope, row.value.first_chunk::<VALUE_HEADER_BYTES>().copied()));
        if is_first_of_term || decrypt_value(keyring, &row.key, &row.value).is_err() {
            deferred_bytes += row.key.path.len() + row.value.len();
            if deferred_bytes > DEFERRED_BYTES_MAX {
                return Err(VerifyError::OtherKeys);
            }
            // A copy, because the value shares the buffer of many rows.
            deferred.push((row.key, row.value.to_vec()));
        }
        Ok(())
    })?;
    let (root, own_keyring) = key_rows.open(root)?;
    key_rows.get(&keys::seal_config())?;
    key_rows.get(&keys::root_key())?;
    if !root.cipher.decrypt(SEALED_CONTEXT, &summary.sealed).is_ok_and(|digest| digest.expose()[..] == summary.digest) {
        return Err(VerifyError::Damaged("it was changed after it was saved"));
    }
    if deferred.iter().any(|(key, value)| decrypt_value(&own_keyring, key, value).is_err()) {
        return Err(VerifyError::Damaged("its keys don't decrypt one of its rows"));
    }
    let meta = summary.meta;
    Ok(Verified {
        cluster_id: meta.cluster_id,
        cluster_name: meta.cluster_name,
        created_at: meta.created,
        rows,
        root_key_epoch: root.epoch(),
    })
}

/// Verifies the snapshot that `open` reads, without a cluster. `shares` returns that number of unseal or recovery keys.
///
/// # Errors
/// See [`VerifyError`].
pub fn verify_with_shares<R: Read>(
    open: impl Fn() -> io::Result<R>,
    shares: impl FnOnce(u8) -> Result<Vec<Secret<String>>, String>,
) -> Result<Verified, VerifyError> {
    let open = || open().map_err(SnapshotError::Unreadable);
    let mut key_rows = KeyRows::default();
    coffer_snapshot::read(open()?, |row| {
        key_rows.take(row);
        Ok::<_, VerifyError>(())
    })?;
    let config = serde_json::from_slice::<SealConfig>(key_rows.get(&keys::seal_config())?);
    let threshold = config.map_err(|_| VerifyError::Damaged("its seal configuration is invalid"))?.secret_threshold;
    if threshold == 0 {
        return Err(VerifyError::Shares(
            "the cluster had no recovery keys: only a server with its seal can verify the snapshot".to_owned(),
        ));
    }
    let shares = shares(threshold).map_err(VerifyError::Shares)?;
    let root = root_key_of_shares(&shares, key_rows.get(&keys::root_key())?).map_err(VerifyError::Shares)?;
    let (root, keyring) = key_rows.open(&root)?;
    verify(open()?, &root, &keyring)
}
