//! Decides whether a site may act now. Its roles are not enough: it may have been replaced without its knowledge.

use coffer_state_machine::Capabilities;
use coffer_types::Scope;

/// An act for the rows of one scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A write that should be postponed instead of waiting, such as that of the set's directory.
    WriteAtOnce,
    /// A call to an external system.
    CallExternal,
    /// The revocation of expired leases.
    ExpireLeases,
    /// The removal of old entries of the history.
    Prune,
    /// The periodic function of a built-in engine. Its external tasks need a permit of their own.
    RunPeriodic,
    /// The periodic function of a plugin, which calls external systems by itself.
    RunPluginPeriodic,
    /// The scheduled rotation of a root credential.
    Rotate,
    /// A transfer of secrets sync.
    SyncSecrets,
    /// A write on behalf of a client, such as the final change of a job.
    AcceptWrite,
}

/// The state of a site, for the rows of one scope.
#[derive(Clone, Copy, Debug)]
pub struct SiteConditions {
    /// The scope.
    pub scope: Scope,
    /// The permissions of the stored roles.
    pub capabilities: Capabilities,
    /// Whether the site has returned from an outage, and waits for the reports of other sites.
    pub is_returning: bool,
    /// Whether the failover group may have given these rows to another site.
    pub lacks_primary_lease: bool,
    /// Whether the level is `sync-strict`, and no secondary would confirm a write.
    pub lacks_confirmation: bool,
    /// Whether the cluster is held after a move or a restore, because its source may still use the external systems.
    pub is_held: bool,
    /// Whether the wall clock has jumped, or a majority of the voters has another time.
    pub is_clock_in_doubt: bool,
}

/// The reason why a site may not act.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum PermitError {
    #[error("the role of this cluster allows no such write")]
    ReadOnly,
    #[error("this cluster was replaced or demoted, so it changes nothing in external systems")]
    Replaced,
    #[error(
        "this primary has returned from an outage and is checking whether another cluster was promoted. Try again in a moment. \
         sys/replication/status names the clusters that have not responded"
    )]
    Returning,
    #[error("this primary has no lease from the failover group")]
    NoLease,
    #[error("no secondary is in sync")]
    NoConfirmation,
    #[error("this cluster is held after a move or a restore")]
    Held,
    #[error("the clock of this node has jumped, or differs from those of the others")]
    ClockInDoubt,
}

impl PermitError {
    /// Reports whether the act is another site's duty, and not just delayed.
    pub fn is_of_role(self) -> bool {
        matches!(self, Self::ReadOnly | Self::Replaced)
    }

    fn applies_to(self, conditions: &SiteConditions) -> bool {
        match self {
            Self::ReadOnly => !conditions.capabilities.may_write(conditions.scope),
            Self::Replaced if conditions.scope == Scope::Shared => !conditions.capabilities.shared_external_changes,
            Self::Replaced => !conditions.capabilities.external_changes,
            Self::Returning => conditions.is_returning,
            Self::NoLease => conditions.lacks_primary_lease,
            Self::NoConfirmation => conditions.lacks_confirmation,
            Self::Held => conditions.is_held,
            Self::ClockInDoubt => conditions.is_clock_in_doubt,
        }
    }
}

/// Decides whether a site may take `action` now.
///
/// # Errors
/// With the first reason against it. Those of the role come first.
pub fn permits(conditions: &SiteConditions, action: Action) -> Result<(), PermitError> {
    use PermitError::{ClockInDoubt, Held, NoConfirmation, NoLease, ReadOnly, Replaced, Returning};
    let obstacles: &[PermitError] = match action {
        Action::WriteAtOnce => &[ReadOnly, Returning],
        Action::CallExternal => &[Replaced, Returning],
        Action::ExpireLeases => &[Replaced, Returning, NoLease, ClockInDoubt],
        Action::Prune => &[ReadOnly, Returning, NoLease, NoConfirmation, ClockInDoubt],
        Action::RunPeriodic => &[NoLease, NoConfirmation, ClockInDoubt],
        Action::RunPluginPeriodic => &[Replaced, Returning, NoLease, NoConfirmation, Held, ClockInDoubt],
        Action::AcceptWrite => &[ReadOnly, Returning, NoLease, NoConfirmation],
        Action::Rotate | Action::SyncSecrets => &[ReadOnly, Replaced, Returning, NoLease, NoConfirmation, Held, ClockInDoubt],
    };
    match obstacles.iter().find(|refusal| refusal.applies_to(conditions)) {
        Some(refusal) => Err(*refusal),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::role::tests::{primary, secondary};
    use coffer_state_machine::{PrimaryState, ReplicationRole, SyncState};
    use coffer_types::Generation;

    fn conditions(role: &ReplicationRole, scope: Scope) -> SiteConditions {
        let capabilities = Capabilities::of(role, &ReplicationRole::Alone);
        SiteConditions {
            scope,
            capabilities,
            is_clock_in_doubt: false,
            is_returning: false,
            lacks_primary_lease: false,
            lacks_confirmation: false,
            is_held: false,
        }
    }

    #[test]
    fn a_primary_that_may_be_replaced_destroys_nothing() {
        let active = conditions(&primary(1, PrimaryState::Active), Scope::Shared);
        for action in [Action::ExpireLeases, Action::RunPluginPeriodic, Action::Rotate] {
            assert_eq!(permits(&active, action), Ok(()));
            assert_eq!(permits(&SiteConditions { lacks_primary_lease: true, ..active }, action), Err(PermitError::NoLease));
            assert_eq!(permits(&SiteConditions { is_returning: true, ..active }, action), Err(PermitError::Returning));
        }
    }

    #[test]
    fn a_clock_in_doubt_destroys_nothing() {
        let doubtful = SiteConditions { is_clock_in_doubt: true, ..conditions(&primary(1, PrimaryState::Active), Scope::Shared) };
        for action in [Action::ExpireLeases, Action::Prune, Action::RunPeriodic, Action::RunPluginPeriodic, Action::Rotate] {
            assert_eq!(permits(&doubtful, action), Err(PermitError::ClockInDoubt));
        }
        assert_eq!(permits(&doubtful, Action::AcceptWrite), Ok(()));
    }

    #[test]
    fn other_clusters_rotate_only_the_credentials_of_local_mounts() {
        for role in [secondary(1, SyncState::Streaming), primary(1, PrimaryState::Fenced(Generation(2)))] {
            assert_eq!(permits(&conditions(&role, Scope::Local), Action::Rotate), Ok(()));
            assert!(
                permits(&SiteConditions { is_held: true, ..conditions(&role, Scope::Shared) }, Action::Rotate).unwrap_err().is_of_role()
            );
        }
    }
}
