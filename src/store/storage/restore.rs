//! Restores a snapshot: replaces all shared and local rows.
//!
//! A snapshot is larger than a log entry, so it is uploaded in chunks, as rows of the node scope, which every node replicates. One small
//! entry then starts the restore. Each node loads the chunks into an empty store, adds its node rows and positions, and installs that store
//! like a snapshot of the leader: a crash leaves the state before or after the entry, and the log leads from one to the other.
//! Not here: authorization (`core`), the other effects of the entry (`state_machine`).

use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use bytes::{Buf, Bytes};

use super::{CommitMetadata, ReadView, StateStore, StorageError, StoreStateReader};
use coffer_snapshot::{self as snapshot, SnapshotError, SnapshotRow, Summary};
use coffer_state_machine::{AppliedEntry, Op, load_rows};
use coffer_types::{Index, KeyPrefix, RowKey, Scope};

/// Largest chunk, in bytes. Each chunk is a log entry, with some overhead.
pub const PIECE_BYTES: usize = 1024 * 1024;

/// Size of a write to the new state, in bytes.
const PART_BYTES: usize = 4 * 1024 * 1024;

/// Prefix of the chunks of all snapshots.
pub fn upload_chunks() -> KeyPrefix {
    KeyPrefix::new(Scope::Node, "sys/restore/")
}

/// Key of the chunk `number` of the snapshot `upload`; the first is zero.
pub fn upload_chunk_key(upload: &str, number: u32) -> RowKey {
    RowKey::node(format!("{}{upload}/{number:08}", upload_chunks().path))
}

/// Name of the overlay of `upload`: an optional second snapshot, whose rows replace those of the first. An empty value deletes its row.
pub fn overlay_of(upload: &str) -> String {
    format!("{upload}-overlay")
}

/// Reads the chunks of a snapshot as one file.
pub struct ChunkReader {
    reader: Arc<dyn ReadView>,
    upload: String,
    next: u32,
    left: Bytes,
}

impl ChunkReader {
    /// Creates a reader for the chunks in a read view.
    pub fn new(reader: Arc<dyn ReadView>, upload: &str) -> Self {
        Self { reader, upload: upload.to_owned(), next: 0, left: Bytes::new() }
    }
}

impl Read for ChunkReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.left.is_empty()
            && let Some(stored) = self.reader.get(&upload_chunk_key(&self.upload, self.next)).map_err(io::Error::other)?
        {
            self.left = stored.value;
            self.next += 1;
        }
        let read = self.left.len().min(out.len());
        self.left.copy_to_slice(&mut out[..read]);
        Ok(read)
    }
}

/// Error of reading the chunks.
enum RestoreReadError {
    Snapshot(SnapshotError),
    Storage(StorageError),
}

impl From<SnapshotError> for RestoreReadError {
    fn from(error: SnapshotError) -> Self {
        match error {
            // An I/O error comes from the store.
            SnapshotError::Unreadable(source) => Self::Storage(StorageError::io("read an uploaded snapshot")(source)),
            error => Self::Snapshot(error),
        }
    }
}

impl From<StorageError> for RestoreReadError {
    fn from(error: StorageError) -> Self {
        Self::Storage(error)
    }
}

/// The new state, while rows are written to it.
struct Filling<'s> {
    store: &'s dyn StateStore,
    at: Index,
    ops: Vec<Op>,
    bytes: usize,
}

impl Filling<'_> {
    fn add(&mut self, SnapshotRow { key, value }: SnapshotRow) -> Result<(), StorageError> {
        self.push(Op::Put { key, value })
    }

    fn push(&mut self, op: Op) -> Result<(), StorageError> {
        self.bytes += op.key().path.len() + op.value().map_or(0, Bytes::len);
        self.ops.push(op);
        if self.bytes >= PART_BYTES { self.write() } else { Ok(()) }
    }

    fn add_overlay(&mut self, reader: &Arc<dyn ReadView>, upload: &str) -> Result<(), RestoreReadError> {
        let overlay = overlay_of(upload);
        if reader.get(&upload_chunk_key(&overlay, 0))?.is_some() {
            snapshot::read(ChunkReader::new(reader.clone(), &overlay), |SnapshotRow { key, value }| {
                let op = if value.is_empty() { Op::Delete { key } } else { Op::Put { key, value } };
                self.push(op).map_err(RestoreReadError::from)
            })?;
        }
        Ok(())
    }

    fn write(&mut self) -> Result<(), StorageError> {
        let part = load_rows(&StoreStateReader(self.store), self.at, &self.ops)?;
        self.store.commit(&[part], &Vec::new())?;
        (self.ops, self.bytes) = (Vec::new(), 0);
        Ok(())
    }
}

/// Loads all rows of the snapshot `source` into the empty `store`, to read from there.
///
/// # Errors
/// The outer error if the store cannot be written, the inner one if the snapshot is invalid or incomplete.
pub fn load(store: &dyn StateStore, source: impl Read) -> Result<Result<Summary, SnapshotError>, StorageError> {
    let mut filling = Filling { store, at: Index(1), ops: Vec::new(), bytes: 0 };
    match snapshot::read(source, |row| filling.add(row).map_err(RestoreReadError::from)) {
        Ok(summary) => {
            filling.write()?;
            Ok(Ok(summary))
        }
        Err(RestoreReadError::Snapshot(error)) => Ok(Err(error)),
        Err(RestoreReadError::Storage(error)) => Err(error),
    }
}

/// Replaces all shared and local rows of `store` with the snapshot `upload`. `applied` has the other effects of the restore entry, `meta`
/// is stored with them, and `scratch` is an empty folder. Returns `Ok(None)` without changes if the snapshot doesn't exist or is
/// incomplete.
///
/// # Errors
/// If the store cannot be read or written. The caller ends the process.
pub fn restore(
    store: &dyn StateStore,
    upload: &str,
    applied: &AppliedEntry,
    meta: &CommitMetadata,
    scratch: &Path,
) -> Result<Option<Summary>, StorageError> {
    let reader = store.reader();
    let fresh = store.empty(&scratch.join("fresh"))?;
    let mut filling = Filling { store: &*fresh, at: applied.at, ops: Vec::new(), bytes: 0 };
    let read = snapshot::read(ChunkReader::new(reader.clone(), upload), |row| match row.key.scope {
        Scope::Shared | Scope::Local => filling.add(row).map_err(RestoreReadError::from),
        Scope::Node => Ok(()),
    });
    let summary = match read.and_then(|summary| filling.add_overlay(&reader, upload).map(|()| summary)) {
        Ok(summary) => summary,
        Err(RestoreReadError::Snapshot(error)) => {
            tracing::error!(%error, "snapshot to restore is incomplete");
            return Ok(None);
        }
        Err(RestoreReadError::Storage(error)) => return Err(error),
    };
    let mut after: Option<Arc<str>> = None;
    loop {
        let rows = reader.rows(Scope::Node, after.as_deref(), PART_BYTES)?;
        let Some((last, _)) = rows.last() else { break };
        after = Some(last.clone());
        for (path, stored) in rows {
            let key = RowKey::new(Scope::Node, path);
            if !upload_chunks().contains(&key) {
                filling.add(SnapshotRow { key, value: stored.value })?;
            }
        }
    }
    filling.write()?;
    let last = AppliedEntry { wipe: false, role: Some(reader.role()), dr_role: Some(reader.dr_role()), ..applied.clone() };
    fresh.commit(&[last], meta)?;
    fresh.flush()?;
    let whole = scratch.join("whole");
    fresh.checkpoint(&whole)?;
    drop(fresh);
    drop(reader);
    store.install(&whole)?;
    Ok(Some(summary))
}
