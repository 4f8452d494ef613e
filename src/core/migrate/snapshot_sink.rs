//! Writes translated rows to a snapshot: encrypted in transactions of bounded size, which never read.

use std::io::Write;
use std::sync::Arc;

use super::moved_rows::subject_of;
use crate::base::{RootKey, keys};
use crate::node::seal::NewKeys;
use crate::snapshots::SEALED_CONTEXT;
use coffer_barrier::{Keyring, Txn};
use coffer_crypto::Entropy;
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::Storage;
use coffer_sdk::migrate::ImportSink;
use coffer_snapshot::{SnapshotMetadata, SnapshotRow, Writer};
use coffer_state_machine::Op;
use coffer_storage::{MemStore, ReadView, StateStore as _};
use coffer_types::limits::BATCH_BYTES_MAX;
use coffer_types::{MountId, Scope, Secret, Timestamp};
use coffer_vault_backup::{BackupError, MigrationReport};

pub(super) struct SnapshotSink<'o> {
    out: &'o mut dyn Write,
    writer: Writer,
    root: RootKey,
    keyring: Arc<Keyring>,
    pub(super) entropy: Arc<dyn Entropy>,
    /// Secret that new ids and keys are derived from.
    pub(super) seed: Secret<Vec<u8>>,
    pub(super) now: Timestamp,
    /// An empty state.
    reader: Arc<dyn ReadView>,
    txn: Txn,
    /// The kind of each object of the core that exceeds the limit of a write. Engines report their own.
    oversized: Vec<String>,
}

impl<'o> SnapshotSink<'o> {
    /// Starts a snapshot with at most `values` encrypted values.
    pub(super) fn new(
        out: &'o mut dyn Write,
        keys: &NewKeys,
        entropy: Arc<dyn Entropy>,
        now: Timestamp,
        values: u64,
    ) -> Result<Self, BackupError> {
        let (term, _) = keys.keyring.active_key();
        let (writer, head) = Writer::begin(SnapshotMetadata {
            id: format!("moved-in-{}", now.0),
            coffer_version: coffer_types::release().to_owned(),
            cluster_id: random_uuid(entropy.as_ref()),
            created: now.rfc3339(),
            key_uses: vec![(term.0, values)],
            held_keyring: hex::encode(keys.held_keyring(entropy.as_ref())),
            ..SnapshotMetadata::default()
        });
        out.write_all(&head)?;
        let reader = MemStore::new().reader();
        let txn = Txn::new(reader.clone(), keys.keyring.clone(), entropy.clone());
        Ok(Self {
            out,
            writer,
            root: keys.root.clone(),
            keyring: keys.keyring.clone(),
            entropy,
            seed: keys.seed(),
            now,
            reader,
            txn,
            oversized: Vec::new(),
        })
    }

    /// Writes rows. `write` sees only recently written ones.
    pub(super) fn write<T>(&mut self, write: impl FnOnce(&mut Txn) -> T) -> Result<T, BackupError> {
        let result = write(&mut self.txn);
        if self.txn.is_half_full() {
            self.flush()?;
        }
        Ok(result)
    }

    /// Returns the storage of a mount. `local` are the prefixes of rows that stay in the cluster.
    pub(super) fn mount<'s>(&'s mut self, id: &str, scope: Scope, local: &'static [&'static str]) -> MountSink<'s, 'o> {
        MountSink { sink: self, id: MountId::new(id), scope, local }
    }

    fn flush(&mut self) -> Result<(), BackupError> {
        let next = Txn::new(self.reader.clone(), self.keyring.clone(), self.entropy.clone());
        let batch = std::mem::replace(&mut self.txn, next).into_batch(self.now);
        let rows = batch.ops.into_iter().filter_map(|op| match op {
            Op::Put { key, value } => Some(SnapshotRow { key, value }),
            _ => None,
        });
        let mut rows: Vec<SnapshotRow> = rows.collect();
        let oversized = rows.iter().filter(|row| row.key.path.starts_with(keys::OWN) && row.value.len() > BATCH_BYTES_MAX);
        self.oversized.extend(oversized.filter_map(|row| subject_of(&row.key.path)).map(str::to_owned));
        // A mount comes before its rows: a cluster deletes rows without a mount.
        rows.sort_by_key(|row| !row.key.path.starts_with(keys::OWN));
        if !rows.is_empty() {
            self.out.write_all(&self.writer.rows(&rows))?;
        }
        Ok(())
    }

    /// Completes the snapshot.
    pub(super) fn finish(mut self, report: &mut MigrationReport) -> Result<(), BackupError> {
        self.flush()?;
        for subject in &self.oversized {
            report.change(
                subject,
                format!("an object is larger than a write may be ({BATCH_BYTES_MAX} bytes): a change must make it smaller"),
            );
        }
        let sealed = self.root.cipher.encrypt(self.entropy.as_ref(), SEALED_CONTEXT, &self.writer.digest());
        self.out.write_all(&self.writer.end(&sealed))?;
        Ok(self.out.flush()?)
    }
}

/// Storage of one mount.
pub(super) struct MountSink<'s, 'o> {
    sink: &'s mut SnapshotSink<'o>,
    id: MountId,
    scope: Scope,
    local: &'static [&'static str],
}

impl ImportSink for MountSink<'_, '_> {
    fn write(&mut self, write: &mut dyn FnMut(&mut Storage<'_>)) -> Result<(), BackupError> {
        let (id, scope, local) = (&self.id, self.scope, self.local);
        self.sink.write(|txn| write(&mut txn.storage(id, scope, local)))
    }
}
