//! The role of this cluster in one type of replication. `sites::transition` changes it, and [`Capabilities`] tells what it allows.
//!
//! [`Capabilities`]: super::Capabilities

use coffer_types::{Generation, Scope, SetId};

/// Role in performance or DR replication. Replicated state, changed only by a log entry.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub enum ReplicationRole {
    /// Replication is disabled.
    #[default]
    Alone,
    /// Ships its log to secondaries.
    Primary {
        /// The replication set.
        set: SetId,
        /// Number of promotions in the set. The fencing token of this primary.
        generation: Generation,
        /// Whether the primary accepts writes.
        state: PrimaryState,
    },
    /// Holds a copy of the primary's data.
    Secondary {
        /// The replication set.
        set: SetId,
        /// The latest generation that this cluster has accepted.
        generation: Generation,
        /// Whether the copy is consistent.
        sync: SyncState,
    },
}

/// State of a primary.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum PrimaryState {
    /// Accepts writes.
    Active,
    /// Rejects writes, and ships its last records before it becomes a secondary.
    Demoting,
    /// Rejects writes, because another cluster has begun this generation.
    Fenced(Generation),
}

/// State of a secondary's copy.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum SyncState {
    /// The initial sync has not finished.
    Initial,
    /// Anti-entropy has changed some rows and has not finished, so the rows are of two points in time.
    Repairing,
    /// The rows are those of one position in the primary's log.
    Streaming,
}

impl ReplicationRole {
    /// Reports whether this role in performance replication allows writes of `scope`.
    pub fn may_write(&self, scope: Scope) -> bool {
        match (self, scope) {
            (_, Scope::Node) | (Self::Alone, _) | (Self::Primary { .. }, Scope::Local) => true,
            (Self::Primary { state, .. }, Scope::Shared) => *state == PrimaryState::Active,
            (Self::Secondary { .. }, Scope::Shared) => false,
            // Tokens are local rows, and there are none before the initial sync has finished.
            (Self::Secondary { sync, .. }, Scope::Local) => *sync != SyncState::Initial,
        }
    }

    /// The latest generation that this cluster knows.
    pub fn latest(&self) -> Generation {
        self.fenced_by().unwrap_or_default().max(self.generation())
    }

    /// Of a replaced primary: the generation of its successor.
    pub fn fenced_by(&self) -> Option<Generation> {
        match self {
            Self::Primary { state: PrimaryState::Fenced(by), .. } => Some(*by),
            _ => None,
        }
    }

    /// Reports whether this cluster is a secondary.
    pub fn is_secondary(&self) -> bool {
        matches!(self, Self::Secondary { .. })
    }

    /// Reports whether this cluster is a primary, in any state.
    pub fn is_primary(&self) -> bool {
        matches!(self, Self::Primary { .. })
    }

    /// Reports whether this cluster is a primary that accepts writes.
    pub fn is_active_primary(&self) -> bool {
        matches!(self, Self::Primary { state: PrimaryState::Active, .. })
    }

    /// Reports whether this cluster is a primary that is being demoted.
    pub fn is_demoting(&self) -> bool {
        matches!(self, Self::Primary { state: PrimaryState::Demoting, .. })
    }

    /// Of a secondary: the state of its copy.
    pub fn sync(&self) -> Option<SyncState> {
        match self {
            Self::Secondary { sync, .. } => Some(*sync),
            _ => None,
        }
    }

    /// Vault's name of the role, as in `replication_performance_mode`.
    pub fn mode(&self) -> &'static str {
        match self {
            Self::Alone => "disabled",
            Self::Primary { .. } => "primary",
            Self::Secondary { sync: SyncState::Initial, .. } => "bootstrapping",
            Self::Secondary { .. } => "secondary",
        }
    }

    /// The replication set; `None` if replication is disabled.
    pub fn set(&self) -> Option<&SetId> {
        match self {
            Self::Alone => None,
            Self::Primary { set, .. } | Self::Secondary { set, .. } => Some(set),
        }
    }

    /// The generation; zero if replication is disabled.
    pub fn generation(&self) -> Generation {
        match self {
            Self::Alone => Generation(0),
            Self::Primary { generation, .. } | Self::Secondary { generation, .. } => *generation,
        }
    }

    /// Of a primary that rejects writes: the generation that its rejections name.
    pub(crate) fn rejects_writes_for(&self) -> Option<Generation> {
        (self.is_primary() && !self.is_active_primary()).then(|| self.latest())
    }

    /// Returns `next`, unless that would undo a fence that this cluster has stored since the change was decided.
    pub(crate) fn keeping_fence(&self, next: Self) -> Self {
        match (self.fenced_by(), next) {
            (Some(by), Self::Secondary { set, generation, sync }) => Self::Secondary { set, generation: generation.max(by), sync },
            (Some(by), Self::Primary { set, generation, state: PrimaryState::Demoting }) => {
                Self::Primary { set, generation, state: PrimaryState::Fenced(by) }
            }
            (Some(by), Self::Primary { set, generation, state: PrimaryState::Fenced(other) }) => {
                Self::Primary { set, generation, state: PrimaryState::Fenced(by.max(other)) }
            }
            (Some(by), Self::Primary { set, generation, state: PrimaryState::Active }) if generation == self.generation() => {
                Self::Primary { set, generation, state: PrimaryState::Fenced(by) }
            }
            (_, next) => next,
        }
    }
}
