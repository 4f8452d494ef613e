//! Stored quotas, and the selection of the one that applies to a request: only the most specific one does. Pure.

use std::sync::Arc;

use rpds::HashTrieMapSync;
use serde::{Deserialize, Serialize};

/// Target of a quota.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct QuotaTarget {
    /// Complete path of a mount or a namespace with the final slash: `auth/userpass/`. Empty: all requests.
    pub mount: String,
    /// Path below the mount, or a prefix if it ends in `*`. Empty: the complete mount.
    pub suffix: String,
    /// Role of a login. Empty: any request.
    pub role: String,
}

/// Specificity of a match, in this order: role, path, path prefix, mount.
type MatchSpecificity = (u8, usize);

impl QuotaTarget {
    /// Returns the path in the API's format.
    pub fn path(&self) -> String {
        [self.mount.as_str(), &self.suffix].concat()
    }

    /// Returns how specific the target is for a request to `below` its mount. `None` if it doesn't match.
    fn closeness(&self, below: &str, role: Option<&str>) -> Option<MatchSpecificity> {
        if !self.role.is_empty() {
            return (role == Some(self.role.as_str())).then_some((3, 0));
        }
        match self.suffix.strip_suffix('*') {
            Some(start) => below.starts_with(start).then_some((1, start.len())),
            None if self.suffix.is_empty() => Some((0, 0)),
            None => (self.suffix == below.trim_end_matches('/')).then_some((2, 0)),
        }
    }
}

/// Grouping of requests that count together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupBy {
    /// By address.
    #[default]
    Ip,
    /// All requests together.
    None,
    /// By entity; requests without an entity by address.
    EntityThenIp,
    /// By entity; all requests without an entity together.
    EntityThenNone,
}

impl GroupBy {
    /// All values with their names in the API.
    pub const NAMES: [(&'static str, Self); 4] =
        [("ip", Self::Ip), ("none", Self::None), ("entity_then_ip", Self::EntityThenIp), ("entity_then_none", Self::EntityThenNone)];

    /// Returns the name in the API.
    pub fn name(self) -> &'static str {
        Self::NAMES.into_iter().find(|(_, group_by)| *group_by == self).map_or("", |(name, _)| name)
    }
    /// Reports whether the caller's entity matters.
    pub fn by_entity(self) -> bool {
        matches!(self, Self::EntityThenIp | Self::EntityThenNone)
    }
}

/// Rate limit: a maximum number of requests in an interval for each client.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RateLimit {
    /// Target of the quota.
    pub place: QuotaTarget,
    /// Requests in an interval.
    pub rate: f64,
    /// Length of an interval, in seconds.
    pub interval_secs: u64,
    /// How long a client is blocked after exceeding the rate, in seconds. Zero: until the next interval.
    pub block_secs: u64,
    /// Whether the quota of a namespace holds for the namespaces below it too.
    pub inheritable: bool,
    /// Grouping of requests that count together.
    pub group_by: GroupBy,
    /// Rate for requests without an entity, if others are grouped by entity. Zero: the same rate.
    pub secondary_rate: f64,
}

/// Lease count quota: a maximum number of leases that exist at the same time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseCount {
    /// Target of the quota.
    pub place: QuotaTarget,
    /// Maximum number of leases.
    pub max_leases: u64,
    /// Whether the quota of a namespace holds for the namespaces below it too.
    pub inheritable: bool,
}

/// Settings of all rate limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct QuotaConfig {
    /// Whether refused requests are audited.
    pub audits: bool,
    /// Whether responses have headers with the remaining requests.
    pub tells: bool,
    /// Paths without rate limits, including all paths below them.
    pub exempt_paths: Vec<String>,
    /// Complete paths without rate limits.
    pub absolute_exempt_paths: Vec<String>,
}

/// Paths that operators need to recover a server.
const EXEMPT: [&str; 7] = [
    "sys/generate-recovery-token/attempt",
    "sys/generate-recovery-token/update",
    "sys/generate-root/attempt",
    "sys/generate-root/update",
    "sys/health",
    "sys/seal-status",
    "sys/unseal",
];

impl Default for QuotaConfig {
    fn default() -> Self {
        Self { audits: false, tells: false, exempt_paths: EXEMPT.map(str::to_owned).to_vec(), absolute_exempt_paths: Vec::new() }
    }
}

impl QuotaConfig {
    /// Reports whether requests to `path` have no rate limit.
    pub fn exempts(&self, path: &str) -> bool {
        let is_named = |exempt: &String| match exempt.strip_suffix('*') {
            Some(start) => path.starts_with(start),
            None => path.strip_prefix(exempt.trim_end_matches('/')).is_some_and(|rest| rest.is_empty() || rest.starts_with('/')),
        };
        self.exempt_paths.iter().chain(&self.absolute_exempt_paths).any(is_named)
    }
}

#[derive(Debug)]
struct IndexedRule<R> {
    name: String,
    target: QuotaTarget,
    is_inheritable: bool,
    rule: Arc<R>,
}

/// Index of all quotas of one type. Copies share their contents.
pub struct RuleIndex<R> {
    by_name: HashTrieMapSync<String, Arc<IndexedRule<R>>>,
    /// Each list is sorted by name.
    by_mount: HashTrieMapSync<String, Vec<Arc<IndexedRule<R>>>>,
}

impl<R> Default for RuleIndex<R> {
    fn default() -> Self {
        Self { by_name: HashTrieMapSync::default(), by_mount: HashTrieMapSync::default() }
    }
}

impl<R> Clone for RuleIndex<R> {
    fn clone(&self) -> Self {
        Self { by_name: self.by_name.clone(), by_mount: self.by_mount.clone() }
    }
}

impl<R> RuleIndex<R> {
    /// Adds a quota, or replaces the one with this name.
    pub fn insert(&mut self, name: &str, target: QuotaTarget, is_inheritable: bool, rule: R) {
        self.remove(name);
        let indexed = Arc::new(IndexedRule { name: name.to_owned(), target, is_inheritable, rule: Arc::new(rule) });
        self.by_name.insert_mut(name.to_owned(), indexed.clone());
        match self.by_mount.get_mut(&indexed.target.mount) {
            Some(rules) => rules.insert(rules.partition_point(|other| other.name < indexed.name), indexed),
            None => self.by_mount.insert_mut(indexed.target.mount.clone(), vec![indexed]),
        }
    }

    /// Removes the quota with this name, and returns it.
    pub fn remove(&mut self, name: &str) -> Option<Arc<R>> {
        let removed = self.by_name.get(name)?.clone();
        self.by_name.remove_mut(name);
        let rules = self.by_mount.get_mut(&removed.target.mount)?;
        rules.retain(|other| other.name != name);
        if rules.is_empty() {
            self.by_mount.remove_mut(&removed.target.mount);
        }
        Some(removed.rule.clone())
    }

    /// Returns the quota with this name.
    pub fn get(&self, name: &str) -> Option<&Arc<R>> {
        self.by_name.get(name).map(|indexed| &indexed.rule)
    }

    /// Returns the names of the quotas with this target.
    pub fn names_at(&self, target: &QuotaTarget) -> impl Iterator<Item = &str> {
        let of_mount = self.by_mount.get(&target.mount).into_iter().flatten();
        of_mount.filter(move |indexed| indexed.target == *target).map(|indexed| indexed.name.as_str())
    }

    /// Returns the number of quotas.
    pub fn len(&self) -> usize {
        self.by_name.size()
    }

    /// Reports whether there are no quotas.
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// Returns all quotas in any order.
    pub fn all(&self) -> impl Iterator<Item = &Arc<R>> {
        self.by_name.values().map(|indexed| &indexed.rule)
    }

    /// Returns the quotas that may match a request to `path`, with the path below their mount: those of the mount first, then global ones.
    fn around<'s, 'p>(&'s self, path: &'p str) -> impl Iterator<Item = (&'p str, &'s Vec<Arc<IndexedRule<R>>>)> {
        let ends = path.match_indices('/').map(|(slash, _)| slash + 1).rev().chain([0]);
        ends.filter_map(move |end| Some((&path[end..], self.by_mount.get(&path[..end])?)))
    }

    /// Reports whether the role of a login at `path` matters.
    pub fn tell_roles(&self, path: &str) -> bool {
        self.around(path).any(|(_, rules)| rules.iter().any(|indexed| !indexed.target.role.is_empty()))
    }

    /// Returns the quota that applies to a request to `path` in `namespace`, both complete. `role` is the role of a login.
    pub fn find(&self, namespace: &str, path: &str, role: Option<&str>) -> Option<&Arc<R>> {
        self.around(path).find_map(|(below, rules)| {
            let at = path.len() - below.len();
            let is_of_outer_namespace = at > 0 && at < namespace.len();
            let holding = rules.iter().filter(|indexed| !is_of_outer_namespace || indexed.is_inheritable);
            let named = holding.filter_map(|indexed| Some((indexed.target.closeness(below, role)?, &indexed.rule)));
            named.max_by_key(|(closeness, _)| *closeness).map(|(_, rule)| rule)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules() -> RuleIndex<&'static str> {
        let mut rules = RuleIndex::default();
        for (mount, suffix, role, name) in [
            ("", "", "", "global"),
            ("kv/", "", "", "mount"),
            ("kv/", "data/a*", "", "beginning"),
            ("kv/", "data/a/b*", "", "longer beginning"),
            ("kv/", "data/a/b", "", "path"),
            ("auth/approle/", "", "web", "role"),
            ("team/", "", "", "namespace"),
            ("tenant/", "", "", "tenant"),
        ] {
            let place = QuotaTarget { mount: mount.to_owned(), suffix: suffix.to_owned(), role: role.to_owned() };
            rules.insert(name, place, name == "tenant", name);
        }
        rules
    }

    #[track_caller]
    fn check(path: &str, role: Option<&str>, expected: &str) {
        assert_eq!(rules().find("", path, role).map(|name| **name), Some(expected), "{path}");
    }

    #[test]
    fn the_closest_rule_holds() {
        check("sys/mounts", None, "global");
        check("kvs/data/a", None, "global");
        check("kv/data/b", None, "mount");
        check("kv/data/a", None, "beginning");
        check("kv/data/a/c", None, "beginning");
        check("kv/data/a/b/c", None, "longer beginning");
        check("kv/data/a/b", None, "path");
        check("kv/data/a/b/", None, "path");
        check("auth/approle/login", Some("web"), "role");
        check("auth/approle/login", Some("db"), "global");
        check("auth/approle/role/web", None, "global");
        assert!(RuleIndex::<()>::default().find("", "kv/data/a", None).is_none());
        assert!(rules().tell_roles("auth/approle/login") && !rules().tell_roles("kv/data/a"));
    }

    #[test]
    fn a_namespace_inherits_quotas_that_allow_it() {
        let find = |namespace, path| rules().find(namespace, path, None).map(|name| **name);
        assert_eq!(find("team/", "team/kv/a"), Some("namespace"));
        assert_eq!(find("team/dev/", "team/dev/kv/a"), Some("global"));
        assert_eq!(find("tenant/dev/", "tenant/dev/kv/a"), Some("tenant"));
    }

    #[test]
    fn what_is_exempt_is_a_path_with_all_below_it() {
        let config = QuotaConfig {
            exempt_paths: vec!["sys/health".to_owned(), "kv/data/a*".to_owned(), "pki/".to_owned()],
            absolute_exempt_paths: vec!["sys/seal-status".to_owned()],
            ..QuotaConfig::default()
        };
        for (path, expected) in [
            ("sys/health", true),
            ("sys/healthy", false),
            ("sys/seal-status", true),
            ("sys/unseal", false),
            ("kv/data/ab", true),
            ("kv/data/b", false),
            ("pki/issue/a", true),
            ("pki2/issue/a", false),
        ] {
            assert_eq!(config.exempts(path), expected, "{path}");
        }
    }
}
