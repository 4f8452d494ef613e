//! Reads the records that a stream may ship.
//!
//! A DR promotion changes rows that no record describes. Its record doesn't hash to its position, and a secondary that lacks it compares rows.

use bytes::Bytes;

use coffer_state_machine::WalLog;
use coffer_storage::{StateStore, StorageError};
use coffer_types::limits::FRAME_BYTES_MAX;
use coffer_types::{Position, WalIndex};

/// Returns the position at `wal`, if a stream can begin there.
pub(crate) fn stream_start(store: &dyn StateStore, log: WalLog, wal: WalIndex) -> Result<Option<Position>, StorageError> {
    match store.position_at(log, wal)? {
        Some(position) if log == WalLog::Dr => Ok(read(store, log, position, FRAME_BYTES_MAX)?.map(|_| position)),
        position => Ok(position),
    }
}

/// Returns the records after exactly this position; `None` if the secondary must compare rows instead.
pub(crate) fn read(store: &dyn StateStore, log: WalLog, after: Position, bytes_max: usize) -> Result<Option<Vec<Bytes>>, StorageError> {
    let has = |position: Position| store.position_at(log, position.wal).map(|stored| stored == Some(position));
    if !has(after)? {
        return Ok(None);
    }
    match store.records(log, after.wal, bytes_max)? {
        Some(records) if log == WalLog::Dr && !has(log.position_after(after, &records))? => Ok(None),
        records => Ok(records),
    }
}
