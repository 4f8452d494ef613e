//! The features that an earlier release would ignore or damage. Nodes and sites report theirs by name, so names never change.

use std::fmt;

/// The nodes that must have a feature before it is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// The nodes of this cluster.
    Cluster,
    /// Also each node of a secondary that responds. A disconnected secondary is checked by its last report.
    KnownNodes,
    /// Also each node of a secondary, and all must respond: a promise of the set depends on each node.
    AllNodes,
}

macro_rules! features {
    ($($(#[$doc:meta])* $feature:ident = $name:literal, $reach:ident;)*) => {
        /// A feature of this release.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Feature {
            $($(#[$doc])* $feature,)*
        }

        impl Feature {
            /// All features.
            pub const ALL: &[Self] = &[$(Self::$feature),*];
            /// The names of all features.
            pub const NAMES: &[&str] = &[$($name),*];

            /// Returns the name in messages and errors.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$feature => $name,)*
                }
            }

            /// Returns the nodes that must have the feature.
            pub const fn reach(self) -> Reach {
                match self {
                    $(Self::$feature => Reach::$reach,)*
                }
            }
        }
    };
}

features! {
    /// Log entries that restore a snapshot.
    Restore = "restore snapshots", Cluster;
    /// Log entries with commands of disaster recovery replication.
    DrReplication = "disaster recovery replication", Cluster;
    /// The leader returns its read index to followers, which then serve reads themselves.
    FollowerReads = "reads on standbys", Cluster;
    /// The active node continues a switchover, and a cancelled one keeps a concurrent fence.
    Switchover = "switchover", Cluster;
    /// A performance secondary accepts a part of the shared rows.
    PathsFilters = "paths filters", Cluster;
    /// A secondary checks its own nodes for a feature that its primary names.
    NodeChecks = "node checks", Cluster;
    /// Nodes ignore clients and other sites during a drill.
    Drills = "drills", Cluster;
    /// Rows of namespaces other than root.
    Namespaces = "namespaces", KnownNodes;
    /// Mounts and database connections of external plugins.
    Plugins = "external plugins", KnownNodes;
    /// Policy rules with `control_group`.
    ControlGroups = "control groups", KnownNodes;
    /// Staged changes of groups, revocations by entity, and more than 1,000 quotas of a type.
    BulkChanges = "bulk changes", KnownNodes;
    /// A `rotation_schedule` with a time zone, or with a step after a single value.
    ExtendedSchedules = "time zones and steps in rotation_schedule", KnownNodes;
    /// Mounts and namespaces that can't be deleted.
    DeletionProtection = "deletion protection", KnownNodes;
    /// A root key that has replaced an earlier one.
    RootKeyEpochs = "replacement of the root key", KnownNodes;
    /// The settings of `sys/replication/config` are enforced.
    ReplicationConfig = "replication config", AllNodes;
    /// Portable tokens, leases and certificates, and the shared key of batch tokens.
    Portable = "portable tokens", AllNodes;
    /// Former values of rows, and the retention of disabled mounts.
    History = "history", AllNodes;
    /// The history also has configurations, accounts, second factors and quotas.
    FullHistory = "history of settings", KnownNodes;
    /// Schedules of automated snapshots that follow the primary.
    SetSnapshots = "snapshots of the set", AllNodes;
}

impl Feature {
    /// The features of every release that reports its site. The first of these releases lists them only in its heartbeats.
    pub const OF_ALL_MEMBERS: [Self; 4] = [Self::Namespaces, Self::PathsFilters, Self::Plugins, Self::ControlGroups];

    /// Returns `None` for a feature of a later release.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|feature| feature.name() == name)
    }

    /// Reports whether the feature is among the `names` that another release has reported.
    pub fn is_among(self, names: &[impl AsRef<str>]) -> bool {
        names.iter().any(|name| name.as_ref() == self.name())
    }
}

impl fmt::Display for Feature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
