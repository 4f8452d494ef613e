//! The conditions of every promotion. The candidate plans twice: before it fences any site, so that a refusal leaves the set as it was,
//! and again in the transaction that stores its role.

use std::collections::BTreeMap;

use crate::{InSyncList, LogTip, RoleEvent};
use coffer_state_machine::{ReplicationRole, SyncState};
use coffer_types::Generation;

/// The authority for a promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mandate {
    /// An operator's call without `force`.
    Operator {
        /// Whether the set's level is `sync-strict`.
        is_strict: bool,
    },
    /// An operator accepts the loss of writes.
    Forced,
    /// The failover group has lost its primary.
    Election {
        /// See [`GroupState::is_synchronous`](crate::GroupState::is_synchronous).
        is_synchronous: bool,
    },
    /// The primary has committed a switchover, and the candidate has its last record.
    Handoff {
        /// The generation that the primary has reserved.
        generation: Generation,
        /// Whether the set keeps an in-sync list.
        has_in_sync_list: bool,
    },
}

/// The sites that a candidate fences before its promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fencing {
    /// All members of the in-sync list but one, so that the old primary gets no more confirmations.
    InSyncMembers,
    /// The old primary, if it responds.
    Primary,
    /// No site: the old primary has handed off its role, or has lost its lease.
    NotNeeded,
}

/// Replication lag and link state of a secondary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncStatus {
    /// Whether the secondary has a link to its primary.
    pub is_connected: bool,
    /// Whether that primary has reported that it accepts no writes.
    pub is_primary_inactive: bool,
    /// Whether anti-entropy is in progress.
    pub is_comparing: bool,
    /// Whether a paths filter has reduced the copy.
    pub is_filtered: bool,
    /// Number of records that are known to be missing.
    pub records_behind: u64,
    /// Age of the data in milliseconds; `None` if the copy was never complete.
    pub behind_ms: Option<u64>,
    /// The latest generation that the primary has reported, or zero. It may not be stored yet.
    pub generation: Generation,
}

/// The cluster to be promoted.
#[derive(Clone, Debug, Default)]
pub struct Candidate {
    /// The id under which the other members know the cluster.
    pub id: String,
    /// The stored role.
    pub role: ReplicationRole,
    /// The link to the primary.
    pub status: SyncStatus,
    /// The end of the log.
    pub tip: LogTip,
    /// The candidate's copy of the list.
    pub in_sync: InSyncList,
    /// Whether the cluster has replaced its member by a DR promotion, and has not caught up since.
    pub may_lack_confirmed: bool,
}

/// Why a cluster doesn't count as its member. See [`Candidate::may_lack_confirmed`].
pub const MAY_LACK_CONFIRMED: &str = "it was promoted from a DR secondary, and has not caught up with the performance primary since";

/// The responses of the other members to a candidate.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// The latest generation that any member has accepted.
    pub latest: Generation,
    /// A member that reaches the primary, although the candidate doesn't.
    pub reached_by: Option<String>,
    /// A secondary with all shared data that has not responded.
    pub silent: Option<String>,
    /// The end of each member's log, or the reason why it is unknown.
    pub tips: BTreeMap<String, Result<LogTip, String>>,
}

/// A promotion that may proceed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PromotionPlan {
    /// The earliest generation that the candidate may begin.
    pub generation: Generation,
    /// Consequences for the operator.
    pub warnings: Vec<PromotionWarning>,
}

/// A consequence of a promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PromotionWarning {
    /// The rows are of two points in time.
    InterruptedRepair,
    /// The cluster lacks what its paths filter denied.
    Filtered,
    /// The primary may have acknowledged writes that the cluster lacks.
    MayLoseWrites,
}

/// The reason why a promotion is refused. [`Mandate::Forced`] overrides all but the first two.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum PromotionError {
    #[error("this cluster is no secondary")]
    WrongRole,
    #[error("initial sync is in progress")]
    InitialSync,
    #[error("this cluster has a filtered copy")]
    Filtered,
    #[error("a comparison with the primary was interrupted")]
    InterruptedRepair,
    #[error("replication is still catching up")]
    Behind,
    #[error("the primary runs, and can't be notified")]
    CutOff,
    #[error("the secondary {0:?} does not respond, and may have later writes than this cluster")]
    SilentSecondary(String),
    #[error("this cluster has not joined the in-sync list")]
    NotInSync,
    #[error("it needs all in-sync sites but one ({})", .0.join("; "))]
    NoQuorum(Vec<String>),
}

impl Mandate {
    /// The sites to fence.
    pub fn fencing(self) -> Fencing {
        match self {
            Self::Operator { is_strict: true } | Self::Election { is_synchronous: true } => Fencing::InSyncMembers,
            Self::Operator { is_strict: false } | Self::Forced => Fencing::Primary,
            Self::Election { is_synchronous: false } | Self::Handoff { .. } => Fencing::NotNeeded,
        }
    }

    /// Reports whether the promoted cluster has every write that has left its primary.
    pub fn is_lossless(self) -> bool {
        self.fencing() == Fencing::InSyncMembers || matches!(self, Self::Handoff { has_in_sync_list: true, .. })
    }

    /// The mandate of the second plan. Once the old primary is fenced, a refusal for replication lag would leave the set without one.
    #[must_use]
    pub fn after_fencing(self) -> Self {
        if self.fencing() == Fencing::Primary { Self::Forced } else { self }
    }

    /// The role change that completes the promotion.
    pub fn event(self, generation: Generation) -> RoleEvent {
        match self.fencing() {
            Fencing::Primary => RoleEvent::BeginGeneration(generation),
            Fencing::InSyncMembers | Fencing::NotNeeded => RoleEvent::BeginReservedGeneration(generation),
        }
    }
}

impl Survey {
    /// The survey in which the members `ids` respond, and have no record that the candidate lacks.
    pub fn caught_up_with<'a>(ids: impl IntoIterator<Item = &'a String>) -> Self {
        Self { tips: ids.into_iter().map(|id| (id.clone(), Ok(LogTip::default()))).collect(), ..Self::default() }
    }
}

/// Decides whether `candidate` may be promoted.
///
/// # Errors
/// If the promotion would lose more than `mandate` allows.
pub fn plan_promotion(candidate: &Candidate, survey: &Survey, mandate: Mandate) -> Result<PromotionPlan, PromotionError> {
    let mut warnings = check_copy(candidate, mandate)?;
    match mandate.fencing() {
        Fencing::InSyncMembers => check_quorum(candidate, survey)?,
        Fencing::Primary => warnings.extend(check_lag(&candidate.status, survey, mandate)?),
        Fencing::NotNeeded => {}
    }
    debug_assert!(!mandate.is_lossless() || warnings.is_empty(), "a lossless promotion loses nothing");
    let latest = survey.latest.max(candidate.role.latest()).max(candidate.status.generation);
    let generation = match mandate {
        Mandate::Handoff { generation, .. } => generation,
        _ => Generation(latest.0.saturating_add(1)),
    };
    Ok(PromotionPlan { generation, warnings })
}

/// Checks that the copy is complete and consistent.
fn check_copy(candidate: &Candidate, mandate: Mandate) -> Result<Vec<PromotionWarning>, PromotionError> {
    let sync = candidate.role.sync().ok_or(PromotionError::WrongRole)?;
    if sync == SyncState::Initial {
        return Err(PromotionError::InitialSync);
    }
    let mut warnings = Vec::new();
    if candidate.status.is_filtered {
        require_force(mandate, PromotionError::Filtered)?;
        warnings.push(PromotionWarning::Filtered);
    }
    if sync == SyncState::Repairing {
        require_force(mandate, PromotionError::InterruptedRepair)?;
        warnings.push(PromotionWarning::InterruptedRepair);
    }
    Ok(warnings)
}

/// Without an in-sync list, a loss needs `force` if it is known, or if another secondary could prevent it.
fn check_lag(status: &SyncStatus, survey: &Survey, mandate: Mandate) -> Result<Option<PromotionWarning>, PromotionError> {
    if survey.reached_by.is_some() {
        require_force(mandate, PromotionError::CutOff)?;
    } else if status.is_comparing || status.records_behind > 0 {
        require_force(mandate, PromotionError::Behind)?;
    } else if status.is_connected {
        return Ok(None);
    } else if let Some(id) = &survey.silent {
        require_force(mandate, PromotionError::SilentSecondary(id.clone()))?;
    }
    Ok(Some(PromotionWarning::MayLoseWrites))
}

/// Checks that the candidate has every confirmed write. Such a write is on two members, so one member may be missing.
fn check_quorum(candidate: &Candidate, survey: &Survey) -> Result<(), PromotionError> {
    if !candidate.in_sync.members.contains(&candidate.id) {
        return Err(PromotionError::NotInSync);
    }
    let mut missing = Vec::new();
    if candidate.may_lack_confirmed {
        missing.push(format!("{}: {MAY_LACK_CONFIRMED}", candidate.id));
    }
    for id in candidate.in_sync.all().filter(|id| **id != candidate.id) {
        let reason = match survey.tips.get(id) {
            Some(Ok(tip)) if candidate.tip.covers(tip) => continue,
            Some(Ok(_)) => "it has later records, so promote it instead",
            Some(Err(reason)) => reason,
            None => "it does not respond",
        };
        missing.push(format!("{id}: {reason}"));
    }
    if missing.len() > 1 {
        return Err(PromotionError::NoQuorum(missing));
    }
    Ok(())
}

fn require_force(mandate: Mandate, error: PromotionError) -> Result<(), PromotionError> {
    if mandate == Mandate::Forced { Ok(()) } else { Err(error) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::role::tests::secondary;
    use SyncState::{Initial, Repairing, Streaming};

    const LENIENT: Mandate = Mandate::Operator { is_strict: false };

    fn candidate(sync: SyncState, status: SyncStatus) -> Candidate {
        let in_sync = InSyncList::of("a", &["b".into(), "c".into()].into());
        let tip = LogTip { generation: 1, wal: 7, latest: 1 };
        Candidate { id: "b".into(), role: secondary(1, sync), status, tip, in_sync, may_lack_confirmed: false }
    }

    #[test]
    fn a_promotion_that_is_known_to_lose_data_needs_force() {
        use PromotionWarning::{Filtered, InterruptedRepair, MayLoseWrites};
        let linked = SyncStatus { is_connected: true, ..SyncStatus::default() };
        for (sync, status, reached_by, error, warnings) in [
            (Streaming, linked, None, None, vec![]),
            (Streaming, SyncStatus::default(), None, None, vec![MayLoseWrites]),
            (Streaming, SyncStatus { records_behind: 3, ..linked }, None, Some(PromotionError::Behind), vec![MayLoseWrites]),
            (Streaming, SyncStatus { is_comparing: true, ..linked }, None, Some(PromotionError::Behind), vec![MayLoseWrites]),
            (Streaming, SyncStatus { is_filtered: true, ..linked }, None, Some(PromotionError::Filtered), vec![Filtered]),
            (Streaming, linked, Some("c".into()), Some(PromotionError::CutOff), vec![MayLoseWrites]),
            (Repairing, linked, None, Some(PromotionError::InterruptedRepair), vec![InterruptedRepair]),
        ] {
            let survey = Survey { reached_by, ..Survey::default() };
            let plan = |mandate| plan_promotion(&candidate(sync, status), &survey, mandate);
            assert_eq!(plan(LENIENT).err(), error, "{sync:?} {status:?}");
            assert_eq!(plan(Mandate::Forced), Ok(PromotionPlan { generation: Generation(2), warnings }), "{sync:?} {status:?}");
        }
        assert_eq!(plan_promotion(&candidate(Initial, linked), &Survey::default(), Mandate::Forced), Err(PromotionError::InitialSync));
    }

    #[test]
    fn a_promotion_passes_a_generation_that_is_reported_but_not_stored() {
        let status = SyncStatus { generation: Generation(4), ..SyncStatus::default() };
        assert_eq!(plan_promotion(&candidate(Streaming, status), &Survey::default(), LENIENT).unwrap().generation, Generation(5));
    }

    #[test]
    fn the_replacement_of_a_member_needs_all_other_members() {
        let candidate = Candidate { may_lack_confirmed: true, ..candidate(Streaming, SyncStatus::default()) };
        let plan = |ids: &[String]| plan_promotion(&candidate, &Survey::caught_up_with(ids), Mandate::Operator { is_strict: true });
        assert!(matches!(plan(&["c".into()]), Err(PromotionError::NoQuorum(_))));
        assert!(plan(&["a".into(), "c".into()]).is_ok());
    }

    #[test]
    fn a_lossless_promotion_needs_the_records_of_all_members_but_one() {
        let tip = |generation, wal| Ok(LogTip { generation, wal, latest: generation });
        for (tip, is_allowed) in [(tip(1, 7), true), (tip(1, 8), false), (tip(2, 3), false), (Err("it is sealed".into()), false)] {
            let survey = Survey { tips: [("c".into(), tip)].into(), ..Survey::default() };
            for mandate in [Mandate::Operator { is_strict: true }, Mandate::Election { is_synchronous: true }] {
                let plan = plan_promotion(&candidate(Streaming, SyncStatus::default()), &survey, mandate);
                assert_eq!(plan.is_ok(), is_allowed, "{survey:?}");
            }
        }
    }

    #[test]
    fn a_silent_secondary_needs_force_once_the_primary_is_lost() {
        let survey = Survey { silent: Some("ap".into()), ..Survey::default() };
        let check = |is_connected, mandate| check_lag(&SyncStatus { is_connected, ..SyncStatus::default() }, &survey, mandate);
        let operator = Mandate::Operator { is_strict: false };
        assert_eq!(check(false, operator), Err(PromotionError::SilentSecondary("ap".into())));
        assert_eq!(check(false, Mandate::Forced), Ok(Some(PromotionWarning::MayLoseWrites)));
        assert_eq!(check(true, operator), Ok(None));
    }
}
