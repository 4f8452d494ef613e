//! Row keys of the history. Each has the scope of the rows that it describes, and names them or their partition, so that a paths filter
//! selects it with them.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{identity_keys, keys};
use coffer_barrier::FORMER_VALUES;
use coffer_types::{KeyPrefix, RowKey, Scope, Timestamp};

/// Prefix of all rows of the history.
pub const OWN: &str = "sys/history/";
const CHANGES: &str = "sys/history/change/";
const HORIZONS: &str = "sys/history/horizon/";
const OMISSIONS: &str = "sys/history/omission/";

const STAMP_CHARS: usize = 16;
const SEQUENCE_BITS: u32 = 16;

/// Hybrid logical time of a change: milliseconds, and a sequence number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Stamp(pub u64);

impl Stamp {
    /// Returns the first stamp at `time`.
    pub fn at(time: Timestamp) -> Self {
        Self(time.0.saturating_mul(1 << SEQUENCE_BITS))
    }

    /// Returns the first stamp after `time`.
    pub fn after(time: Timestamp) -> Self {
        Self::at(Timestamp(time.0.saturating_add(1)))
    }

    /// Returns the wall time.
    pub fn time(self) -> Timestamp {
        Timestamp(self.0 >> SEQUENCE_BITS)
    }

    /// Returns the next greater stamp.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Parses the displayed form.
    pub fn parse(text: &str) -> Option<Self> {
        u64::from_str_radix(text, 16).ok().map(Self)
    }
}

impl fmt::Display for Stamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// Settings of the history. Unlike its rows, they are in backups.
pub fn config() -> RowKey {
    keys::config("history")
}

/// Beginning of the history of `scope`.
pub fn window(scope: Scope) -> RowKey {
    RowKey::new(scope, "sys/history/window")
}

/// Beginning of the history of a partition that the byte limit has shortened.
pub fn horizon(scope: Scope, partition: &str) -> RowKey {
    RowKey::of_parts(scope, &[HORIZONS, partition])
}

/// All rows of [`horizon`].
pub fn horizons(scope: Scope) -> KeyPrefix {
    KeyPrefix::new(scope, HORIZONS)
}

/// Exists while the [`horizon`] of a partition only stands for omitted creations, and earlier former values remain.
pub fn omission(scope: Scope, partition: &str) -> RowKey {
    RowKey::of_parts(scope, &[OMISSIONS, partition])
}

/// The value that `row` had before the change `stamp`. The separator keeps these keys in the order of their rows.
pub fn former_value(row: &RowKey, stamp: Stamp) -> RowKey {
    RowKey::new(row.scope, format!("{FORMER_VALUES}{}\0{stamp}", row.path))
}

/// The former values of all rows whose paths begin with `prefix`.
pub fn former_values(scope: Scope, prefix: &str) -> KeyPrefix {
    KeyPrefix::new(scope, [FORMER_VALUES, prefix].concat())
}

/// Reverses [`former_value`].
pub fn split_former_value(path: &str) -> Option<(&str, Stamp)> {
    let (row, stamp) = path.strip_prefix(FORMER_VALUES)?.rsplit_once('\0')?;
    Some((row, Stamp::parse(stamp)?))
}

/// Record of a change in one partition. Part zero is committed with the change, and further parts before it.
pub fn change(scope: Scope, stamp: Stamp, part: usize, partition: &str) -> RowKey {
    RowKey::new(scope, format!("{CHANGES}{stamp}{part}/{partition}"))
}

/// All rows of [`change`], in the order of time.
pub fn changes(scope: Scope) -> KeyPrefix {
    KeyPrefix::new(scope, CHANGES)
}

/// Returns a path that precedes the records from `stamp` on, and is a prefix of those of `stamp`.
pub fn changes_from(stamp: Stamp) -> String {
    format!("{CHANGES}{stamp}")
}

/// Returns the stamp and the partition of a [`change`].
pub fn split_change(path: &str) -> Option<(Stamp, &str)> {
    let (stamp, rest) = path.strip_prefix(CHANGES)?.split_at_checked(STAMP_CHARS)?;
    Some((Stamp::parse(stamp)?, rest.split_once('/')?.1))
}

/// Returns the partition of a row: the prefix of its mount or namespace. A row that describes one of these is its own partition.
pub fn partition(row: &str) -> &str {
    let Some((_, rest)) = keys::split_namespace(row) else { return row.split_inclusive('/').next().unwrap_or(row) };
    let is_descriptor = ["mount/", "doomed/", "namespace/", "namespace-doomed/"].iter().any(|folder| rest.starts_with(folder));
    if is_descriptor || identity_keys::namespace_of_global_row(row).is_some() { row } else { &row[..row.len() - rest.len()] }
}

/// Returns the partition that a row of the history belongs to.
pub fn partition_of_history_row(path: &str) -> Option<&str> {
    if let Some((row, _)) = split_former_value(path) {
        return Some(partition(row));
    }
    split_change(path).map(|(_, partition)| partition).or_else(|| path.strip_prefix(HORIZONS)).or_else(|| path.strip_prefix(OMISSIONS))
}
