//! Identifiers: newtypes, so that a mount's id is never passed as a node's. Clones share the text.

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

macro_rules! text_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub struct $name(Arc<str>);

        impl $name {
            /// Wraps text that its owner has already validated.
            pub fn new(text: impl AsRef<str>) -> Self {
                Self(text.as_ref().into())
            }
            /// The identifier as text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        /// Allows lookups in maps by text.
        impl Borrow<str> for $name {
            fn borrow(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }
    };
}

text_id! {
    /// Identifies one cluster (a Raft group) permanently: the `cluster_id` of `sys/health`.
    ClusterId
}
text_id! {
    /// Identifies a replication set: a primary and its secondaries. Created whenever replication is enabled.
    SetId
}
text_id! {
    /// Identifies a mount permanently: survives remounting, and is the first part of every key of the mount.
    MountId
}
text_id! {
    /// Identifies a token without being usable as one.
    Accessor
}
text_id! {
    /// Identifies one API request, in the response and in the audit log.
    RequestId
}

/// Identifies a node within its Raft group.
///
/// It is a hash of the operator's `node_id`, because Raft messages carry it in every entry; see [`NodeId::of_name`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct NodeId(pub u64);

impl NodeId {
    /// The id of the node with the configured name `name`: the first eight bytes of the name's BLAKE3 hash.
    ///
    /// Two names in a cluster of five nodes collide with a probability of about 2^-61. Joining rejects a collision.
    pub fn of_name(name: &str) -> Self {
        let hash = blake3::hash(name.as_bytes());
        let mut first = [0; 8];
        first.copy_from_slice(&hash.as_bytes()[..8]);
        Self(u64::from_be_bytes(first))
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}
