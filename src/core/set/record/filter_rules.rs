//! Rules of a paths filter. Pure.

use std::collections::BTreeSet;
use std::ops::Bound;

use serde::{Deserialize, Serialize};

/// Mounts that every secondary gets.
const ALWAYS: [&str; 4] = ["sys/", "identity/", "cubbyhole/", "auth/token/"];

/// Mode of a filter: allow list or deny list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FilterMode {
    /// Only the paths are replicated.
    #[default]
    Allow,
    /// Everything except the paths is replicated.
    Deny,
}

impl FilterMode {
    /// Returns the name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Allow => "allow",
            Self::Deny => "deny",
        }
    }
}

/// Selects the mounts and namespaces of a secondary. A path with the final slash names a mount, or a namespace with everything below it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PathsFilter {
    /// The effect of the paths.
    pub mode: FilterMode,
    /// Complete paths, such as `secret/`, `auth/ldap/` and `team/`.
    pub paths: BTreeSet<String>,
}

impl PathsFilter {
    /// Identifies the rules. The positions of a filtered copy depend on it.
    pub fn id(&self) -> [u8; 32] {
        *blake3::hash(&serde_json::to_vec(self).expect("texts are JSON")).as_bytes()
    }

    /// Reports whether the secondary gets the mount at `path` (complete, with the final slash).
    pub fn selects_mount(&self, path: &str) -> bool {
        ALWAYS.contains(&path) || self.names(path) == (self.mode == FilterMode::Allow)
    }

    /// Reports whether no filter can exclude `path`.
    pub fn is_reserved(path: &str) -> bool {
        path == "auth/" || ALWAYS.iter().any(|always| path.starts_with(always))
    }

    /// Reports whether the secondary gets the policies and other settings of the namespace at `path`, which is empty for root.
    pub fn selects_namespace(&self, path: &str) -> bool {
        let holds_a_named_path =
            || self.paths.range::<str, _>((Bound::Included(path), Bound::Unbounded)).next().is_some_and(|named| named.starts_with(path));
        match self.mode {
            _ if path.is_empty() => true,
            FilterMode::Allow => self.names(path) || holds_a_named_path(),
            FilterMode::Deny => !self.names(path),
        }
    }

    /// Returns a filter that selects only what both select. It selects less than that if one allows a namespace and the other denies a part of
    /// it, because a filter has one mode.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        let paths = match (self.mode, other.mode) {
            (FilterMode::Deny, FilterMode::Deny) => return Self { mode: FilterMode::Deny, paths: &self.paths | &other.paths },
            (FilterMode::Deny, FilterMode::Allow) => return other.intersection(self),
            (FilterMode::Allow, FilterMode::Allow) => {
                self.paths.union(&other.paths).filter(|path| self.names(path) && other.names(path)).cloned().collect()
            }
            (FilterMode::Allow, FilterMode::Deny) => {
                let overlaps = |path: &str| other.names(path) || other.paths.iter().any(|denied| denied.starts_with(path));
                self.paths.iter().filter(|path| !overlaps(path)).cloned().collect()
            }
        };
        Self { mode: FilterMode::Allow, paths }
    }

    /// Reports whether the filter names `path` or a namespace above it.
    fn names(&self, path: &str) -> bool {
        path.match_indices('/').any(|(slash, _)| self.paths.contains(&path[..=slash]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_intersection_selects_nothing_that_either_filter_denies() {
        let names = ["a/", "b/", "team/", "team/kv/"];
        let subset =
            |bits: usize| names.iter().enumerate().filter(|(at, _)| bits >> at & 1 == 1).map(|(_, name)| (*name).to_owned()).collect();
        let filters: Vec<PathsFilter> =
            (0..16).flat_map(|bits| [FilterMode::Allow, FilterMode::Deny].map(|mode| PathsFilter { mode, paths: subset(bits) })).collect();
        for (one, other) in filters.iter().flat_map(|one| filters.iter().map(move |other| (one, other))) {
            let both = one.intersection(other);
            for mount in ["a/", "c/", "team/kv/", "team/pki/"] {
                let expected = one.selects_mount(mount) && other.selects_mount(mount);
                let may_be_less = one.mode != other.mode && mount.starts_with("team/");
                assert!(both.selects_mount(mount) == expected || expected && may_be_less, "{one:?} {other:?} {mount}");
            }
        }
    }

    #[track_caller]
    fn check(mode: FilterMode, paths: &[&str], mounts: &[(&str, bool)], namespaces: &[(&str, bool)]) {
        let filter = PathsFilter { mode, paths: paths.iter().map(|path| (*path).to_owned()).collect() };
        for (path, expected) in mounts {
            assert_eq!(filter.selects_mount(path), *expected, "mount {path}");
        }
        for (path, expected) in namespaces {
            assert_eq!(filter.selects_namespace(path), *expected, "namespace {path}");
        }
    }

    #[test]
    fn denied_paths_exclude_mounts_and_all_below_a_namespace() {
        check(
            FilterMode::Deny,
            &["kv-eu/", "auth/ldap/", "team/"],
            &[("kv-eu/", false), ("kv/", true), ("auth/ldap/", false), ("ldap/", true), ("team/kv/", false), ("team/dev/auth/up/", false)],
            &[("", true), ("team/", false), ("team/dev/", false), ("teams/", true)],
        );
        check(FilterMode::Deny, &["team/kv/"], &[("team/kv/", false), ("team/pki/", true)], &[("team/", true)]);
    }

    #[test]
    fn allowed_paths_include_the_namespaces_above_them() {
        check(
            FilterMode::Allow,
            &["kv/", "team/dev/"],
            &[("kv/", true), ("pki/", false), ("team/kv/", false), ("team/dev/kv/", true), ("team/dev/sub/kv/", true)],
            &[("", true), ("team/", true), ("team/dev/", true), ("team/dev/sub/", true), ("team/prod/", false), ("other/", false)],
        );
        check(FilterMode::Allow, &[], &[("kv/", false), ("identity/", true), ("auth/token/", true)], &[("", true), ("team/", false)]);
    }
}
