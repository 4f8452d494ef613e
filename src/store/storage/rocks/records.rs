//! WAL records that are retained for secondaries: which there are, and reading them.

use bytes::Bytes;
use rocksdb::DBRawIterator;

use super::families::{self, Database, Family, decode_record, decode_wal_key, wal_key, wal_keys};
use super::version::StateVersion;
use crate::dr_log::with_shared_records;
use crate::{StorageError, WalRetention};
use coffer_state_machine::WalLog;
use coffer_types::{HistoryHash, Position, WalIndex};

const READ: &str = "read the retained records";

/// Range of the retained records of a log.
#[derive(Clone, Copy, Default)]
pub(super) struct RetainedRecords {
    pub(super) kept: WalRetention,
    /// Position before the first retained record.
    pub(super) after: Position,
    /// Position of the last retained record, or `after`.
    pub(super) upto: Position,
}

impl RetainedRecords {
    /// Names of the rows in the family `meta`: `after`, and the size in bytes.
    pub(super) fn names(log: WalLog) -> (&'static [u8], &'static [u8]) {
        match log {
            WalLog::Performance => (b"s/records-after", b"s/records-bytes"),
            WalLog::Dr => (b"s/dr-records-after", b"s/dr-records-bytes"),
        }
    }

    /// Finds the retained records of an opened database.
    pub(super) fn load(database: &Database, log: WalLog) -> Result<Self, StorageError> {
        let (after, bytes) = Self::names(log);
        let after = database.get(Family::Meta, after)?.map_or_else(|| Ok(Position::default()), |row| families::decode_position(&row))?;
        let bytes = database.get(Family::Meta, bytes)?.map_or(Ok(0), |row| families::decode_number(&row))?;
        let mut records = database.db.raw_iterator_cf(Family::Wal.handle(&database.db));
        // Start at the known first record: a scan from the start would cross the tombstones of trimmed records.
        records.seek(wal_key(log, after.wal.next()));
        let first = records.key().map(|key| decode_wal_key(log, key)).transpose()?.flatten();
        records.status().map_err(StorageError::rocks(READ))?;
        records.seek_for_prev(wal_keys(log).1);
        let last = match records.item() {
            Some((key, row)) if first.is_some() => match decode_wal_key(log, key)? {
                Some(wal) => Some(Position { wal, history: decode_record(row.to_vec())?.0 }),
                None => None,
            },
            _ => None,
        };
        records.status().map_err(StorageError::rocks(READ))?;
        Ok(match (first, last) {
            (Some(first), Some(last)) => Self { kept: WalRetention { first, last: last.wal, bytes }, after, upto: last },
            _ => Self { kept: WalRetention::default(), after, upto: after },
        })
    }
}

/// Returns about `bytes_max` bytes of records after `after`, encoded as they are shipped.
pub(super) fn read(now: &StateVersion, log: WalLog, after: WalIndex, bytes_max: usize) -> Result<Option<Vec<Bytes>>, StorageError> {
    if position_at(now, log, after)?.is_none() {
        return Ok(None);
    }
    let iterator = || now.database.db.raw_iterator_cf(Family::Wal.handle(&now.database.db));
    let (mut rows, mut shared_rows) = (iterator(), None);
    rows.seek(wal_key(log, after.next()));
    let mut records: Vec<Bytes> = Vec::new();
    let mut bytes = 0;
    let mut expected = after.next();
    while let Some((key, row)) = rows.item() {
        // Records were removed during the read: the ones read so far still follow `after`.
        if decode_wal_key(log, key)? != Some(expected) {
            break;
        }
        let (_, record) = decode_record(row.to_vec())?;
        let record = match log {
            WalLog::Performance => record,
            WalLog::Dr => match with_shared_records(record, |wal| shared_record(shared_rows.get_or_insert_with(iterator), wal))? {
                Some(record) => record,
                None if records.is_empty() => return Ok(None),
                None => break,
            },
        };
        bytes += record.len();
        if bytes > bytes_max && !records.is_empty() {
            break;
        }
        records.push(record);
        expected = expected.next();
        rows.next();
    }
    rows.status().map_err(StorageError::rocks(READ))?;
    Ok(Some(records))
}

/// Returns a record of the shared log. Consecutive records need no search.
fn shared_record(rows: &mut DBRawIterator<'_>, wal: WalIndex) -> Result<Option<(HistoryHash, Bytes)>, StorageError> {
    let key = wal_key(WalLog::Performance, wal);
    if rows.valid() {
        rows.next();
    }
    if rows.key() != Some(key.as_ref()) {
        rows.seek(&key);
    }
    rows.status().map_err(StorageError::rocks(READ))?;
    rows.item().filter(|(found, _)| *found == key.as_ref()).map(|(_, row)| decode_record(row.to_vec())).transpose()
}

/// Returns the position of a record.
pub(super) fn position_at(now: &StateVersion, log: WalLog, wal: WalIndex) -> Result<Option<Position>, StorageError> {
    let retained = now.records(log);
    if wal == retained.after.wal {
        return Ok(Some(retained.after));
    }
    match now.database.get(Family::Wal, wal_key(log, wal))? {
        Some(row) => Ok(Some(Position { wal, history: decode_record(row)?.0 })),
        None => Ok(None),
    }
}

/// Returns the position of `upto` and the size of all records up to it; `None` if it is not retained.
pub(super) fn measure(now: &StateVersion, log: WalLog, upto: WalIndex) -> Result<Option<(Position, u64)>, StorageError> {
    let kept = now.records(log).kept;
    if upto < kept.first || upto > kept.last || kept.last.0 == 0 {
        return Ok(None);
    }
    let Some(position) = position_at(now, log, upto)? else { return Ok(None) };
    let mut rows = now.database.db.raw_iterator_cf(Family::Wal.handle(&now.database.db));
    rows.seek(wal_key(log, kept.first));
    let mut bytes = 0;
    while let Some((key, row)) = rows.item() {
        if decode_wal_key(log, key)?.is_none_or(|wal| wal > upto) {
            break;
        }
        bytes += decode_record(row.to_vec())?.1.len() as u64;
        rows.next();
    }
    rows.status().map_err(StorageError::rocks(READ))?;
    Ok(Some((position, bytes)))
}
