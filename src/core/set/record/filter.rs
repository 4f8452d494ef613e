//! Stored paths filters. Their versions order the changes that different primaries of a set have made.

use serde::{Deserialize, Serialize};

use super::filter_rules::{FilterMode, PathsFilter};
use coffer_types::{Generation, Timestamp};

/// Version of a filter.
///
/// Stored by 0.1.0: filters without a version, which have the default one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FilterVersion {
    generation: u64,
    at_ms: u64,
}

/// A filter, or the fact that an operator has removed it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoredFilter {
    /// The rules. Those of a removed filter deny nothing.
    #[serde(flatten)]
    pub rules: PathsFilter,
    /// When it was set or removed.
    pub version: FilterVersion,
    /// Whether the secondary gets all shared rows.
    pub is_removed: bool,
}

impl FilterVersion {
    /// The version of a change by the primary of `generation`.
    pub fn new(generation: Generation, now: Timestamp) -> Self {
        Self { generation: generation.0, at_ms: now.0 }
    }

    /// Returns this version, or a later one if `replaced` is not older.
    #[must_use]
    pub fn after(self, replaced: Option<&StoredFilter>) -> Self {
        replaced.map_or(self, |replaced| self.max(Self { at_ms: replaced.version.at_ms.saturating_add(1), ..replaced.version }))
    }
}

impl StoredFilter {
    /// The row of a removed filter.
    pub fn removed(version: FilterVersion) -> Self {
        Self { rules: PathsFilter { mode: FilterMode::Deny, ..PathsFilter::default() }, version, is_removed: true }
    }

    /// Returns `None` if the filter was removed.
    pub fn in_force(self) -> Option<Self> {
        (!self.is_removed).then_some(self)
    }
}
