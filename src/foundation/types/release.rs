//! Compatibility with other releases. Each release empties this module, and fills it again.
//!
//! A node reports its release as a list of names. The *floor* is the earliest release that may be part of a set: the previous one, and this
//! one once the upgrade is finished. The modules `release` of `raft` and `core` enforce it.

use crate::RowKey;

/// The name that this release adds to [`NAMES`].
pub const OWN_NAME: &str = "release 0.4.0";
/// A site that is asked for this name checks that its nodes could follow to a new root key.
pub const ROOT_KEY_NAME: &str = "replacement of the root key";
/// A site that is asked for one of these names checks that all its nodes respond.
pub const ALL_NODES_NAMES: [&str; 4] = ["replication config", "portable tokens", "history", "snapshots of the set"];

/// The names that a node reports. 0.3.0 reports all but the first, and asks for each before it uses that feature.
pub const NAMES: [&str; 20] = [
    OWN_NAME,
    "restore snapshots",
    "disaster recovery replication",
    "reads on standbys",
    "switchover",
    "paths filters",
    "node checks",
    "drills",
    "namespaces",
    "external plugins",
    "control groups",
    "bulk changes",
    "time zones and steps in rotation_schedule",
    "deletion protection",
    ROOT_KEY_NAME,
    "replication config",
    "portable tokens",
    "history",
    "history of settings",
    "snapshots of the set",
];

/// 0.3.0 reads `has_filters` in the greeting of a secondary.
pub const HAS_FILTERS: bool = true;
/// 0.3.0 reads `compares_ranges` before a comparison.
pub const COMPARES_RANGES: bool = true;
/// 0.3.0 reads `commits_entities` in a read index.
pub const COMMITS_ENTITIES: bool = true;
/// 0.3.0 reads `is_dr` in the positions of a history.
pub const MARKS_DR_HISTORY: bool = true;

/// Returns the row that exists once the upgrade to this release is finished. A sealed node can look it up too.
pub fn upgraded_row() -> RowKey {
    RowKey::shared("sys/upgraded/0.4.0")
}

/// The release of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Release {
    /// A release before 0.3.0. It would damage data.
    Unsupported,
    /// 0.3.0.
    Previous,
    /// This release, or a later one.
    Current,
}

/// A node's release is below the floor. The text continues a sentence that begins with that node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReleaseError {
    /// See [`Release::Unsupported`].
    #[error("runs a release before 0.3.0: upgrade to 0.3.0 first, or stop all nodes and start them with this release")]
    Unsupported,
    /// See [`Release::Previous`].
    #[error("runs 0.3.0, and 0.4.0 is required: upgrade it")]
    Previous,
}

impl Release {
    /// Returns the release that reports `names`.
    pub fn of(names: &[impl AsRef<str>]) -> Self {
        let has = |name: &&str| names.iter().any(|reported| reported.as_ref() == *name);
        if has(&OWN_NAME) {
            Self::Current
        } else if NAMES[1..].iter().all(has) {
            Self::Previous
        } else {
            Self::Unsupported
        }
    }

    /// Returns the floor of a set that has the [`upgraded_row`], or lacks it.
    pub fn floor(is_upgraded: bool) -> Self {
        if is_upgraded { Self::Current } else { Self::Previous }
    }

    /// Checks this release against `floor`.
    ///
    /// # Errors
    /// If it is earlier.
    pub fn require(self, floor: Self) -> Result<(), ReleaseError> {
        match self {
            Self::Unsupported => Err(ReleaseError::Unsupported),
            Self::Previous if floor == Self::Current => Err(ReleaseError::Previous),
            Self::Previous | Self::Current => Ok(()),
        }
    }

    /// Returns the format of the downgrade guard that lets no earlier release start.
    pub const fn guard_format(self) -> u8 {
        match self {
            Self::Unsupported => 3,
            Self::Previous => 4,
            Self::Current => 5,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_passes_the_floor_only_with_all_its_names() {
        let check = |names: &[&str], is_upgraded| Release::of(names).require(Release::floor(is_upgraded));
        for is_upgraded in [false, true] {
            assert_eq!(check(&NAMES, is_upgraded), Ok(()));
            assert_eq!(check(&NAMES[2..], is_upgraded), Err(ReleaseError::Unsupported));
            assert_eq!(check(&[], is_upgraded), Err(ReleaseError::Unsupported));
        }
        assert_eq!(check(&NAMES[1..], false), Ok(()));
        assert_eq!(check(&NAMES[1..], true), Err(ReleaseError::Previous));
    }
}
