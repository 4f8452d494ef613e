//! Filters: a secondary gets a part of the shared rows.
//!
//! Records are reduced to the writes of selected rows before they leave the cluster, and so is the read view that a comparison uses. A
//! filtered copy has positions of its own ([`Position::filtered`]), which depend on the rules. So a secondary whose filter has changed finds no
//! common position and compares its rows, which removes and adds what the change requires.
//!
//! Not here: the rules (`core::set::filter`).

use std::sync::Arc;

use bytes::Bytes;

use crate::link::FilteredRecords;
use coffer_state_machine::{Op, PAGES, PageSum, WalLog, decode_record, item_hash, page_of};
use coffer_storage::{ReadView, StateStore, StorageError};
use coffer_types::WalIndex;
use coffer_types::{Position, Scope};

/// Number of bytes that are read at a time when all rows are hashed.
const SCAN_BYTES: usize = 1 << 20;

const EXPIRED: &str = "the retained records no longer reach back to the secondary's position";

/// Selects the rows of one secondary.
pub trait RowFilter: Send + Sync + 'static {
    /// Identifies the rules: filters with the same id select the same rows.
    fn id(&self) -> [u8; 32];
    /// The rules, encoded for the secondary.
    fn encoded(&self) -> Bytes;
    /// Reports whether the secondary gets the shared row at `path`.
    fn selects(&self, path: &str) -> bool;
    /// Returns the writes of one record that the secondary gets.
    ///
    /// # Errors
    /// The reason why writes do not describe the change. The secondary compares its rows then.
    fn reduce(&self, ops: Vec<Op>) -> Result<Vec<Op>, &'static str>;
    /// Checks that the writes of one record move no mount into the filter or out of it.
    ///
    /// # Errors
    /// The reason why the secondary must compare its rows.
    fn check_moves(&self, ops: &[Op]) -> Result<(), &'static str>;
}

/// Reads the records after exactly this position of a filtered copy, and reduces them.
///
/// # Errors
/// If the store cannot be read. The inner error is the reason for a comparison.
pub(crate) fn read(
    store: &dyn StateStore,
    filter: &dyn RowFilter,
    after: Position,
    bytes_max: usize,
) -> Result<Result<FilteredRecords, &'static str>, StorageError> {
    let complete = store.position_at(WalLog::Performance, after.wal)?.filter(|position| position.filtered(&filter.id()) == after);
    let Some(mut position) = complete else { return Ok(Err(EXPIRED)) };
    let Some(records) = store.records(WalLog::Performance, after.wal, bytes_max)? else { return Ok(Err(EXPIRED)) };
    let mut reduced = FilteredRecords { after, upto: after, at: coffer_types::Timestamp(0), ops: Vec::new() };
    for bytes in records {
        let record = decode_record(&bytes).map_err(|_| StorageError::Corrupt("a kept record"))?;
        match filter.reduce(record.ops) {
            Ok(ops) => reduced.ops.extend(ops),
            Err(why) => return Ok(Err(why)),
        }
        position = position.then(&bytes);
        (reduced.upto, reduced.at) = (position.filtered(&filter.id()), record.at);
    }
    Ok(Ok(reduced))
}

/// Checks the records after `after` for a mount that moves into the filter or out of it. The filter selects rows by the present paths of
/// their mounts, so such a move makes it wrong for earlier records. Returns the last record that was checked.
///
/// # Errors
/// If the store cannot be read. The inner error is the reason for a comparison.
pub(crate) fn check_later_moves(
    store: &dyn StateStore,
    filter: &dyn RowFilter,
    mut after: WalIndex,
) -> Result<Result<WalIndex, &'static str>, StorageError> {
    let end = store.positions().performance.wal;
    while after < end {
        let Some(records) = store.records(WalLog::Performance, after, SCAN_BYTES)?.filter(|records| !records.is_empty()) else {
            return Ok(Err(EXPIRED));
        };
        for bytes in records {
            let record = decode_record(&bytes).map_err(|_| StorageError::Corrupt("a kept record"))?;
            if let Err(why) = filter.check_moves(&record.ops) {
                return Ok(Err(why));
            }
            after = record.wal;
        }
    }
    Ok(Ok(after))
}

/// Returns the page hashes of the selected rows. Reads all rows: the stored hashes cover those that the secondary does not get.
///
/// # Errors
/// If the store cannot be read.
pub(crate) fn page_sums(reader: &Arc<dyn ReadView>, filter: &dyn RowFilter) -> Result<Vec<PageSum>, StorageError> {
    let mut sums = vec![PageSum::default(); PAGES];
    let mut last: Option<Arc<str>> = None;
    loop {
        let rows = reader.rows(Scope::Shared, last.as_deref(), SCAN_BYTES)?;
        let Some((path, _)) = rows.last() else { return Ok(sums) };
        last = Some(path.clone());
        for (path, row) in rows.iter().filter(|(path, _)| filter.selects(path)) {
            sums[usize::from(page_of(path).0)].add(item_hash(path, &row.value));
        }
    }
}
