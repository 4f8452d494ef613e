//! Namespaces: tenants within a cluster, each below a path such as `team/dev/`.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Identifies a namespace permanently, and is a suffix of the tokens and ids that are created in it. An id is never used again.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct NamespaceId(Option<Arc<str>>);

impl NamespaceId {
    /// The outermost namespace.
    pub const ROOT: Self = Self(None);

    /// Wraps an id that its owner has already validated.
    pub fn new(id: &str) -> Self {
        if matches!(id, "" | "root") { Self::ROOT } else { Self(Some(id.into())) }
    }

    /// Returns the namespace in the suffix of an accessor or of the id of an entity, a group or an alias.
    pub fn in_suffix(id: &str) -> Self {
        let is_id = |suffix: &str| suffix.bytes().all(|byte| byte.is_ascii_alphanumeric());
        id.rsplit_once('.').filter(|(_, suffix)| is_id(suffix)).map_or(Self::ROOT, |(_, namespace)| Self::new(namespace))
    }

    /// Adds the suffix of this namespace to `id`. The root namespace has none.
    pub fn add_suffix(&self, id: String) -> String {
        match &self.0 {
            None => id,
            Some(namespace) => format!("{id}.{namespace}"),
        }
    }

    /// Reports whether this is the outermost namespace.
    pub fn is_root(&self) -> bool {
        self.0.is_none()
    }

    /// The identifier as text.
    pub fn as_str(&self) -> &str {
        self.0.as_deref().unwrap_or("root")
    }
}

impl fmt::Display for NamespaceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for NamespaceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NamespaceId({self})")
    }
}

impl Serialize for NamespaceId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for NamespaceId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(|id| Self::new(&id))
    }
}

/// Namespace of a request or a mount.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Namespace {
    /// Id of the namespace.
    pub id: NamespaceId,
    /// Complete path with the final slash; empty for the root namespace.
    pub path: String,
}

impl Namespace {
    /// Reports whether this is the outermost namespace.
    pub fn is_root(&self) -> bool {
        self.id.is_root()
    }

    /// Reports whether `other` is directly below this namespace.
    pub fn is_parent_of(&self, other: &Self) -> bool {
        other.path.strip_prefix(self.path.as_str()).is_some_and(|rest| rest.find('/').is_some_and(|slash| slash + 1 == rest.len()))
    }

    /// Returns the path within this namespace, as its clients see it. `path` is complete.
    pub fn relative<'p>(&self, path: &'p str) -> &'p str {
        path.strip_prefix(self.path.as_str()).unwrap_or(path)
    }
}

/// Paths below `sys/` that namespaces other than root have. Everything else is about the cluster.
const SYSTEM_PATHS: [&str; 30] = [
    "auth",
    "capabilities",
    "capabilities-accessor",
    "capabilities-self",
    "config/control-group",
    "control-group",
    "events/subscribe",
    "history",
    "internal/counters/activity",
    "internal/specs",
    "internal/ui",
    "jobs",
    "leases",
    "locked-users",
    "managed-keys",
    "mfa/validate",
    "mounts",
    "namespaces",
    "plugins/catalog",
    "plugins/reload/backend",
    "policies",
    "policy",
    "remount",
    "renew",
    "revoke",
    "revoke-force",
    "revoke-prefix",
    "sync",
    "tools",
    "wrapping",
];

/// Reports whether namespaces other than root have the endpoint at `path`, which is relative to the namespace.
pub fn is_in_namespaces(path: &str) -> bool {
    let Some(rest) = path.strip_prefix("sys/") else { return true };
    SYSTEM_PATHS.iter().any(|path| rest.strip_prefix(path).is_some_and(|below| below.is_empty() || below.starts_with('/')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_have_the_suffix_of_their_namespace() {
        let team = NamespaceId::new("kde12");
        assert_eq!(team.add_suffix("a".to_owned()), "a.kde12");
        assert_eq!(NamespaceId::in_suffix("a.kde12"), team);
        assert_eq!(NamespaceId::ROOT.add_suffix("a".to_owned()), "a");
        assert_eq!(NamespaceId::in_suffix("a"), NamespaceId::ROOT);
        assert_eq!(serde_json::to_string(&NamespaceId::ROOT).unwrap(), r#""root""#);
        assert_eq!(serde_json::from_str::<NamespaceId>(r#""root""#).unwrap(), NamespaceId::ROOT);
    }

    #[test]
    fn clients_see_paths_within_their_namespace() {
        let team = Namespace { id: NamespaceId::new("kde12"), path: "team/".to_owned() };
        assert_eq!(team.relative("team/kv/a"), "kv/a");
        assert_eq!(Namespace::default().relative("kv/a"), "kv/a");
        let child = |path: &str| Namespace { id: NamespaceId::new("x"), path: path.to_owned() };
        let are_children = ["team/", "team/dev/", "team/dev/a/", "teams/dev/"].map(|path| team.is_parent_of(&child(path)));
        assert_eq!(are_children, [false, true, false, false]);
        assert!(Namespace::default().is_parent_of(&team));
    }

    #[test]
    fn endpoints_about_the_cluster_belong_to_the_root_namespace() {
        for (path, expected) in [
            ("sys/mounts", true),
            ("sys/mounts/kv", true),
            ("sys/audit", false),
            ("sys/mountsx", false),
            ("sys/storage/raft/configuration", false),
            ("identity/entity/id/a", true),
            ("identity/mfa/method/totp", true),
            ("sys/mfa/validate", true),
            ("auth/token/create", true),
            ("kv/data/sys", true),
        ] {
            assert_eq!(is_in_namespaces(path), expected, "{path}");
        }
    }
}
