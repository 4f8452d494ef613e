//! Keys of stored values: a scope, which decides about replication, and a path.

use std::fmt;
use std::sync::Arc;

/// Decides which replication stream carries a value.
///
/// Determined by the mount, or by a static table of sub-paths that an engine kind declares; never by a handler.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[repr(u8)]
pub enum Scope {
    /// Shipped to secondaries. Written on the primary only.
    Shared = 1,
    /// Stays in its cluster: tokens, leases, cubbyholes, local mounts.
    Local = 2,
    /// Never shipped: the cluster's own certificates, its replication role records.
    Node = 3,
}

impl Scope {
    /// All scopes, in storage order.
    pub const ALL: [Self; 3] = [Self::Shared, Self::Local, Self::Node];

    /// The scope with this stored number.
    pub fn from_u8(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|scope| *scope as u8 == number)
    }
}

/// Paths up to this length are built on the stack.
const SHORT_BYTES: usize = 256;

/// The key of one value: a scope and a path. Paths aren't secret; values are.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RowKey {
    /// The replication scope.
    pub scope: Scope,
    /// Slash-separated. The first part is a mount's id or the name of a system table.
    pub path: Arc<str>,
}

impl RowKey {
    /// The key at `path` in `scope`.
    pub fn new(scope: Scope, path: impl Into<Arc<str>>) -> Self {
        Self { scope, path: path.into() }
    }
    /// The key at the concatenation of `parts`, in `scope`, with one allocation unless the path is very long.
    pub fn of_parts(scope: Scope, parts: &[&str]) -> Self {
        let mut short = [0; SHORT_BYTES];
        let mut len = 0;
        for part in parts {
            let Some(room) = short.get_mut(len..len + part.len()) else {
                return Self::new(scope, parts.concat());
            };
            room.copy_from_slice(part.as_bytes());
            len += part.len();
        }
        Self::new(scope, std::str::from_utf8(&short[..len]).expect("joined UTF-8 parts are UTF-8"))
    }
    /// A key that is shipped to secondaries.
    pub fn shared(path: impl Into<Arc<str>>) -> Self {
        Self::new(Scope::Shared, path)
    }
    /// A key that stays in its cluster.
    pub fn local(path: impl Into<Arc<str>>) -> Self {
        Self::new(Scope::Local, path)
    }
    /// A key that is never replicated.
    pub fn node(path: impl Into<Arc<str>>) -> Self {
        Self::new(Scope::Node, path)
    }
}

impl fmt::Debug for RowKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}:{}", self.scope, self.path)
    }
}

/// All keys of a scope whose paths start with a prefix.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct KeyPrefix {
    /// The scope.
    pub scope: Scope,
    /// The prefix of the paths; empty for the complete scope.
    pub path: String,
}

impl KeyPrefix {
    /// The keys of `scope` that start with `path`.
    pub fn new(scope: Scope, path: impl Into<String>) -> Self {
        Self { scope, path: path.into() }
    }
    /// Reports whether `key` has this prefix.
    pub fn contains(&self, key: &RowKey) -> bool {
        key.scope == self.scope && key.path.starts_with(&self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joined_parts_equal_the_complete_key() {
        let long = "ü".repeat(SHORT_BYTES / 2);
        for parts in [&["a", "/", "b"][..], &[], &["", "a"], &[&long], &[&long, "/"], &["a", &long, "b"]] {
            assert_eq!(RowKey::of_parts(Scope::Local, parts), RowKey::local(parts.concat()), "{parts:?}");
        }
    }
}
