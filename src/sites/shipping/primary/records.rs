//! Reads the records that a stream may ship.
//!
//! A DR promotion changes rows that no record describes. Its record doesn't hash to its position, and a secondary that lacks it compares rows.

use bytes::Bytes;

use coffer_state_machine::WalLog;
use coffer_storage::{StateStore, StorageError};
use coffer_types::limits::FRAME_BYTES_MAX;
use coffer_types::{Position, WalIndex};

/// Consecutive records.
#[derive(Clone, Debug, PartialEq)]
pub struct Frame {
    /// The encoded records.
    pub records: Vec<Bytes>,
    /// The position after them.
    pub upto: Position,
}

/// Returns the position at `wal`, if a stream can begin there.
pub(crate) fn stream_start(store: &dyn StateStore, log: WalLog, wal: WalIndex) -> Result<Option<Position>, StorageError> {
    match store.position_at(log, wal)? {
        Some(position) if log == WalLog::Dr => Ok(read(store, log, position, FRAME_BYTES_MAX)?.map(|_| position)),
        position => Ok(position),
    }
}

/// Returns the records after exactly this position; `None` if the secondary must compare rows instead.
pub(crate) fn read(store: &dyn StateStore, log: WalLog, after: Position, bytes_max: usize) -> Result<Option<Frame>, StorageError> {
    let has = |position: Position| store.position_at(log, position.wal).map(|stored| stored == Some(position));
    if !has(after)? {
        return Ok(None);
    }
    let Some(records) = store.records(log, after.wal, bytes_max)? else { return Ok(None) };
    let upto = log.position_after(after, &records);
    Ok((log == WalLog::Performance || has(upto)?).then_some(Frame { records, upto }))
}
