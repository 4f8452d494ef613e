//! Records of the DR log are stored without the records of the shared log that belong to them, and shipped with them.

use bytes::Bytes;

use super::StorageError;
use coffer_state_machine::{ShippedDrRecord, decode_dr_record, encode_shipped_dr_record};
use coffer_types::{HistoryHash, WalIndex};

/// Returns `record` as it is shipped; `None` if one of its shared records is no longer retained. `shared` returns a record of the shared
/// log, with the hash of the history that ends in it.
pub(super) fn with_shared_records(
    record: Bytes,
    shared: impl FnMut(WalIndex) -> Result<Option<(HistoryHash, Bytes)>, StorageError>,
) -> Result<Option<Bytes>, StorageError> {
    let decoded = decode_dr_record(&record).map_err(|_| StorageError::Corrupt("a kept DR record"))?;
    let last = decoded.performance.wal.0;
    let first = last + 1 - u64::from(decoded.shipped).min(last);
    let Some(retained) = (first..=last).map(WalIndex).map(shared).collect::<Result<Option<Vec<_>>, _>>()? else { return Ok(None) };
    // Anti-entropy can rewind the shared log, after which other records have the same numbers.
    if retained.last().is_some_and(|(history, _)| *history != decoded.performance.history) {
        return Ok(None);
    }
    let performance = retained.into_iter().map(|(_, record)| record).collect();
    Ok(Some(encode_shipped_dr_record(&ShippedDrRecord { record, performance })))
}
