//! Rows whose names begin with a time, so that expired ones are found without a full scan.

use coffer_sdk::{BarrierError, Page, Storage};
use coffer_types::Timestamp;

/// Maximum number of rows that are deleted at once, so that one log entry holds the batch.
pub(super) const BATCH_MAX: usize = 500;

/// Returns the row below `folder` for `name` and a time.
pub(super) fn row(folder: &str, time: Timestamp, name: &str) -> String {
    format!("{folder}{:016x}.{name}", time.0)
}

/// Reports whether an entry with this expiration time may be deleted.
pub(super) type IsExpired<'a> = &'a dyn Fn(Timestamp) -> bool;

/// Deletes up to [`BATCH_MAX`] rows, and returns their names.
pub(super) fn delete_expired(storage: &mut Storage<'_>, folder: &str, is_expired: IsExpired<'_>) -> Result<Vec<String>, BarrierError> {
    let mut names = Vec::new();
    for row in storage.list(folder, &Page { after: None, limit: BATCH_MAX })? {
        let Some((_, name)) = split_row(&row).filter(|(time, _)| is_expired(*time)) else { break };
        storage.delete(&[folder, &row].concat());
        names.push(name.to_owned());
    }
    Ok(names)
}

pub(super) fn split_row(row: &str) -> Option<(Timestamp, &str)> {
    let (time, name) = row.split_once('.')?;
    Some((Timestamp(u64::from_str_radix(time, 16).ok()?), name))
}
