//! Counts the leases in a folder. The counts are updated when entries are applied: they cost no entry, cause no conflicts between requests,
//! are equal on all nodes, and survive restarts and failovers.
//!
//! Only a folder with a count row is counted. The core creates that row, and each entry that adds or removes leases updates it. So the row
//! holds the change since its creation, and the core knows the number of leases at that time.
//!
//! Counting needs no key: a lease begins when its row is created and ends when the row is deleted.

use std::collections::BTreeMap;

use super::{Ciphertext, RowWrite};
use coffer_types::{RowKey, Scope};

/// Prefix of all rows about leases.
const ALL: &str = "sys/lease/";
/// Folders with one row for each lease: by lease id, and for logins with a role by that role.
const LEASES: [&str; 2] = ["id/", "role/"];
/// Prefix of the count rows.
const COUNTS: &str = "sys/lease/count/";

/// The count row of `folder`, a path below `sys/lease/` that ends with a slash. Without the row of the folder `""`, no other is looked up.
pub fn lease_count(folder: &str) -> RowKey {
    RowKey::local(format!("{COUNTS}{folder}"))
}

/// Encodes a count.
pub fn encode_lease_count(count: i64) -> Ciphertext {
    Ciphertext::copy_from_slice(&count.to_be_bytes())
}

/// Decodes the result of [`encode_lease_count`]. Nothing else is stored there.
pub fn decode_lease_count(bytes: &[u8]) -> i64 {
    bytes.try_into().map_or(0, i64::from_be_bytes)
}

/// The path of the lease and the change of the count: 1 if the write creates a lease, -1 if it deletes one.
fn change(row: &RowWrite) -> Option<(&str, i64)> {
    let lease = row.key.path.strip_prefix(ALL).filter(|_| row.key.scope != Scope::Node)?;
    let change = i64::from(row.value.is_some()) - i64::from(row.existed);
    (change != 0 && LEASES.iter().any(|folder| lease.starts_with(folder))).then_some((lease, change))
}

/// Reports whether these writes create or delete leases.
pub(super) fn any_change(rows: &[RowWrite]) -> bool {
    rows.iter().any(|row| change(row).is_some())
}

/// Change of the number of leases by these writes, by folder.
pub(super) fn changes(rows: &[RowWrite]) -> BTreeMap<String, i64> {
    let mut by_folder = BTreeMap::new();
    for (lease, change) in rows.iter().filter_map(change) {
        for (slash, _) in lease.match_indices('/') {
            *by_folder.entry(lease[..=slash].to_owned()).or_default() += change;
        }
    }
    by_folder.retain(|_, change| *change != 0);
    by_folder
}
