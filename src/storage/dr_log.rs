//! Records of the DR log are stored without the records of the shared log that belong to them, and shipped with them.

use bytes::Bytes;

use super::StorageError;
use coffer_state_machine::{ShippedDrRecord, decode_dr_record, encode_shipped_dr_record};
use coffer_types::WalIndex;

/// Returns `record` as it is shipped. `shared` returns a record of the shared log. `None` if one is no longer retained.
pub(super) fn with_shared_records(
    record: Bytes,
    shared: impl FnMut(WalIndex) -> Result<Option<Bytes>, StorageError>,
) -> Result<Option<Bytes>, StorageError> {
    let decoded = decode_dr_record(&record).map_err(|_| StorageError::Corrupt("a kept DR record"))?;
    let last = decoded.performance.wal.0;
    let first = last + 1 - u64::from(decoded.shipped).min(last);
    let performance = (first..=last).map(WalIndex).map(shared).collect::<Result<Option<Vec<Bytes>>, _>>()?;
    Ok(performance.map(|performance| encode_shipped_dr_record(&ShippedDrRecord { record, performance })))
}
