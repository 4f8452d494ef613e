//! Rows whose names begin with a time, so that expired ones are found without a full scan.

use coffer_sdk::{BarrierError, Page, Storage};
use coffer_types::Timestamp;

/// Maximum number of rows that are deleted at once, so that one log entry holds the batch.
pub(super) const BATCH_MAX: usize = 500;

/// Returns the row below `folder` for `name` and a time.
pub(super) fn row(folder: &str, time: Timestamp, name: &str) -> String {
    format!("{folder}{:016x}.{name}", time.0)
}

/// Deletes one batch of the rows whose time is before `limit`, and returns their names.
pub(super) fn delete_before(storage: &mut Storage<'_>, folder: &str, limit: Timestamp) -> Result<Vec<String>, BarrierError> {
    let (first_valid, mut names) = (row("", limit, ""), Vec::new());
    for row in storage.list(folder, &Page { after: None, limit: BATCH_MAX })?.into_iter().take_while(|row| *row < first_valid) {
        storage.delete(&[folder, &row].concat());
        names.extend(row.split_once('.').map(|(_, name)| name.to_owned()));
    }
    Ok(names)
}
