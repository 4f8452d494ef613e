//! Saves a snapshot: rows are read while the client receives them.
//!
//! Every unsealed node can save one. The active node authorizes the request and writes the audit log; a standby then reads its own rows,
//! once it has applied everything that the active node had.

use std::collections::BTreeMap;
use std::io;
use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;

use super::{SEALED_CONTEXT, Snapshots};
use crate::base::cluster_identity::ClusterIdentity;
use crate::base::{NodeContext, UnsealedKeys, history_keys, keys};
use coffer_barrier::{BarrierError, Keyring};
use coffer_pool::run_blocking;
use coffer_raft::last_applied;
use coffer_sdk::{ByteStream, ChunkStream, EngineError, StreamedBody};
use coffer_snapshot::{SnapshotMetadata, SnapshotRow, Writer};
use coffer_state_machine::{Ciphertext, ReplicationRole, SyncState, copied_key};
use coffer_storage::{ReadView, StorageError};
use coffer_types::{RowKey, Scope, WalIndex};

/// Number of bytes that one read returns.
const PART_BYTES: usize = 1024 * 1024;
/// How long a standby waits until it has caught up, and how often it checks.
const CATCH_UP_MAX: Duration = Duration::from_secs(10);
const CATCH_UP_STEP: Duration = Duration::from_millis(10);
/// Position of the active node when it authorized the snapshot: the number of its last entry with rows.
pub const REACHED_HEADER: &str = "x-coffer-reached";

/// Rows that a snapshot has instead of the stored ones, or beside them.
pub type ExtraRows = BTreeMap<RowKey, Ciphertext>;

impl Snapshots {
    /// A snapshot of the state that `reader` sees, for a client.
    ///
    /// # Errors
    /// If too many snapshots are running, or the cluster is between two states.
    pub fn take(&self, reader: Arc<dyn ReadView>) -> Result<StreamedBody, EngineError> {
        let room = self.room.clone().try_acquire_owned();
        let room = room.map_err(|_| EngineError::Unavailable("this node is sending other snapshots, try again later".to_owned()))?;
        let reached = reader.positions().dr.wal;
        let (id, source) = self.begin(reader, room)?;
        let headers = vec![("content-disposition", format!("attachment; filename=\"{id}.snap\"")), (REACHED_HEADER, reached.to_string())];
        tracing::info!(id, "a snapshot is being sent");
        Ok(StreamedBody { content_type: "application/gzip", headers, body: ByteStream::new(source.parts()) })
    }

    /// A snapshot of the current state, as a blocking reader. Waits for a free slot; fails once `stop` is cancelled.
    ///
    /// # Errors
    /// If the cluster is between two states.
    pub async fn open(&self, stop: CancellationToken) -> Result<SnapshotReader, EngineError> {
        let room = self.room.clone().acquire_owned().await.map_err(|closed| EngineError::Internal(closed.to_string()))?;
        self.open_in(room, stop, ExtraRows::new())
    }

    pub(super) fn open_in(
        &self,
        room: OwnedSemaphorePermit,
        stop: CancellationToken,
        overlay: ExtraRows,
    ) -> Result<SnapshotReader, EngineError> {
        let (_, source) = self.begin(self.ctx.store.reader(), room)?;
        Ok(SnapshotReader { source: Some(Source { overlay, ..source }), left: Bytes::new(), stop })
    }

    /// Returns the id of the snapshot, and its source.
    fn begin(&self, reader: Arc<dyn ReadView>, room: OwnedSemaphorePermit) -> Result<(String, Source), EngineError> {
        let is_mixed = |role| matches!(role, ReplicationRole::Secondary { sync: SyncState::Repairing, .. });
        if is_mixed(reader.role()) || is_mixed(reader.dr_role()) {
            let text = "this secondary is comparing its rows with its primary and is not consistent yet: save the snapshot there, or later";
            return Err(EngineError::Unavailable(text.to_owned()));
        }
        let keys = self.ctx.keys().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        let keyring = reader.get(&keys::keyring()).map_err(BarrierError::from)?;
        if keyring.is_none_or(|row| Keyring::decrypt(&keys.root.cipher, &row.value).is_err()) {
            return Err(EngineError::Unavailable("this node's keys are changing, try again".to_owned()));
        }
        let meta = self.describe(&*reader)?;
        let id = meta.id.clone();
        let (writer, head) = Writer::begin(meta);
        let at = SavePosition::Rows(Scope::Shared, None);
        Ok((id, Source { reader, keys, ctx: self.ctx.clone(), writer, head: Some(head), at, overlay: ExtraRows::new(), _room: room }))
    }

    /// A snapshot of a standby, at the position `reached` or later.
    ///
    /// # Errors
    /// As [`Self::take`], and if this node doesn't catch up in time.
    pub async fn take_after(&self, reached: WalIndex) -> Result<StreamedBody, EngineError> {
        let caught_up = async {
            while self.ctx.store.positions().dr.wal < reached {
                tokio::time::sleep(CATCH_UP_STEP).await;
            }
        };
        let is_late = tokio::time::timeout(CATCH_UP_MAX, caught_up).await.is_err();
        if is_late {
            return Err(EngineError::Unavailable(
                "this standby lags behind its active node: request the snapshot from another node".to_owned(),
            ));
        }
        self.take(self.ctx.store.reader())
    }

    fn describe(&self, reader: &dyn ReadView) -> Result<SnapshotMetadata, EngineError> {
        let (term, index) = last_applied(reader).map_err(|error| EngineError::Internal(error.to_string()))?;
        let cluster = ClusterIdentity::of(&self.ctx).unwrap_or_else(|| ClusterIdentity { id: String::new(), name: String::new() });
        let (now, positions) = (self.ctx.now(), reader.positions());
        Ok(SnapshotMetadata {
            id: format!("coffer-{term}-{index}-{}", now.0),
            index: index.0,
            term: term.0,
            coffer_version: coffer_types::release().to_owned(),
            cluster_id: cluster.id,
            cluster_name: cluster.name,
            created: now.rfc3339(),
            wal: positions.performance.wal.0,
            history: hex::encode(positions.performance.history.0),
            key_uses: reader.key_uses().all().map(|used| (used.term.0, used.values)).collect(),
            ..SnapshotMetadata::default()
        })
    }
}

/// Position of the next part.
enum SavePosition {
    Rows(Scope, Option<Arc<str>>),
    /// A row of the cluster itself that other clusters need: keys that may still encrypt local rows.
    FormerKeys,
    /// Another such row: with it, the key of the unsealer opens the snapshot.
    AutoSeal,
    End,
}

/// A running snapshot.
struct Source {
    reader: Arc<dyn ReadView>,
    keys: Arc<UnsealedKeys>,
    ctx: Arc<NodeContext>,
    writer: Writer,
    head: Option<Vec<u8>>,
    at: SavePosition,
    overlay: ExtraRows,
    _room: OwnedSemaphorePermit,
}

impl Source {
    fn parts(self) -> ChunkStream {
        Box::pin(futures::stream::unfold(Some(self), |source| async move {
            let source = source?;
            match run_blocking(move || source.next()).await {
                Ok(Ok((part, source))) => Some((Ok(part), source)),
                Ok(Err(error)) => {
                    tracing::error!(%error, "a snapshot was interrupted");
                    Some((Err(io::Error::other("the snapshot was interrupted")), None))
                }
                Err(_) => Some((Err(io::Error::other("the snapshot was interrupted")), None)),
            }
        }))
    }

    /// Returns the next part, and the source of the part after it.
    fn next(mut self) -> Result<(Bytes, Option<Self>), StorageError> {
        if let Some(head) = self.head.take() {
            return Ok((head.into(), Some(self)));
        }
        loop {
            match &self.at {
                SavePosition::Rows(scope, after) => {
                    let scope = *scope;
                    let stored = self.reader.rows(scope, after.as_deref(), PART_BYTES)?;
                    let last = stored.last().map(|(path, _)| path.clone());
                    let is_due = |key: &RowKey, _: &mut _| key.scope == scope && last.as_ref().is_none_or(|last| key.path <= *last);
                    let mut rows = BTreeMap::from_iter(stored.into_iter().map(|(path, stored)| (RowKey::new(scope, path), stored.value)));
                    rows.extend(self.overlay.extract_if(.., is_due));
                    self.at = match last {
                        Some(last) => SavePosition::Rows(scope, Some(last)),
                        None if scope == Scope::Shared => SavePosition::Rows(Scope::Local, None),
                        None => SavePosition::FormerKeys,
                    };
                    // A purge can't reach backups.
                    rows.retain(|key, _| !key.path.starts_with(history_keys::OWN));
                    if !rows.is_empty() {
                        let rows = Vec::from_iter(rows.into_iter().map(|(key, value)| SnapshotRow { key, value }));
                        return Ok((self.writer.rows(&rows).into(), Some(self)));
                    }
                }
                SavePosition::FormerKeys => {
                    self.at = SavePosition::AutoSeal;
                    let key = keys::former_keys();
                    // The rows of a DR secondary are encrypted with the keys of its primary.
                    let source = copied_key(&key).filter(|_| self.reader.dr_role().is_secondary()).unwrap_or_else(|| key.clone());
                    if let Some(stored) = self.reader.get(&source)? {
                        return Ok((self.writer.rows(&[SnapshotRow { key, value: stored.value }]).into(), Some(self)));
                    }
                }
                SavePosition::AutoSeal => {
                    self.at = SavePosition::End;
                    let key = keys::auto_seal();
                    if let Some(stored) = self.reader.get(&key)? {
                        return Ok((self.writer.rows(&[SnapshotRow { key, value: stored.value }]).into(), Some(self)));
                    }
                }
                SavePosition::End => {
                    let sealed = self.keys.root.cipher.encrypt(self.ctx.entropy.as_ref(), SEALED_CONTEXT, &self.writer.digest());
                    return Ok((self.writer.end(&sealed).into(), None));
                }
            }
        }
    }
}

/// A snapshot in the file format, created while it is read.
pub struct SnapshotReader {
    source: Option<Source>,
    left: Bytes,
    stop: CancellationToken,
}

impl Read for SnapshotReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.left.is_empty() {
            let Some(source) = self.source.take() else { return Ok(0) };
            if self.stop.is_cancelled() {
                return Err(io::Error::other("this node is no longer active"));
            }
            (self.left, self.source) = source.next().map_err(io::Error::other)?;
        }
        let read = self.left.len().min(out.len());
        self.left.copy_to_slice(&mut out[..read]);
        Ok(read)
    }
}
