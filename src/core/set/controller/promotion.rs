//! The one sequence that makes a secondary the primary.
//!
//! | Step | After a failure in this step |
//! | --- | --- |
//! | survey the members, fetch their records, and plan | no other site has changed |
//! | reserve the generation: win the election, if there is one | the group elects again |
//! | fence, and fetch the last records | the old primary may reject writes until a promotion succeeds |
//! | plan again, and store the role in the same transaction | the same |
//! | publish the position of the promotion | the next active node publishes it |

use super::Controller;
use super::role_change::{RoleChange, RoleChanged};
use crate::base::keys;
use crate::set::peers::{Backlog, SurveyResult, inherit};
use crate::set::protocol::Handoff;
use crate::set::record::{Promotion, RoleRecord, members};
use coffer_barrier::Txn;
use coffer_failover::Group;
use coffer_health::TakeoverCause;
use coffer_rules::{
    Fencing, GroupState, LogTip, Mandate, PromotionError, PromotionPlan, PromotionWarning, Survey, SyncStatus, plan_promotion,
};
use coffer_sdk::EngineError;
use coffer_types::{Generation, Position, WalIndex};

const UNCHANGED: &str = "Nothing was changed.";
const FENCED: &str = "The old primary may reject writes from now on.";

/// The cause of a promotion.
#[derive(Clone, Copy)]
pub enum Cause<'a> {
    Operator {
        force: bool,
    },
    /// The failover group has lost its primary in `state`.
    Election {
        group: &'a Group,
        state: &'a GroupState,
    },
    Handoff {
        sender: &'a str,
        handoff: &'a Handoff,
    },
}

/// The result of a promotion, or of its dry run.
pub struct PromotionOutcome {
    pub mandate: Mandate,
    pub status: SyncStatus,
    pub surveyed: SurveyResult,
    pub warnings: Vec<PromotionWarning>,
    /// Whether the old primary has not acknowledged its notice.
    pub may_split_brain: bool,
}

/// The result of fencing.
#[derive(Default)]
pub(super) struct Fence {
    /// Later than the planned one, if another candidate has notified the old primary first.
    pub generation: Generation,
    pub surveyed: SurveyResult,
    /// The end of the old primary's log, if no other primary has written since.
    pub last_position: Option<Position>,
    pub may_split_brain: bool,
}

impl Controller {
    /// Makes this secondary the primary. A DR secondary also inherits the role in performance replication.
    pub async fn promote(&self, cause: Cause<'_>, own_addrs: &str) -> Result<PromotionOutcome, EngineError> {
        let mandate = self.mandate(cause);
        let surveyed = self.survey(cause, mandate).await?;
        self.catch_up(&surveyed.backlogs, mandate).await?;
        self.check_fetched(&surveyed.backlogs, mandate)?;
        let plan = self.plan_before_fencing(&surveyed.survey, mandate).await?;

        let generation = reserve_generation(cause, plan.generation).await?;
        let fence = self.fence_sites(mandate, generation, &surveyed.survey).await?;
        self.catch_up(&fence.surveyed.backlogs, mandate).await?;
        if self.site.is_dr() {
            self.inherit_diverged_writes().await?;
        }

        let status = self.link_status(mandate);
        let mut warnings = Vec::new();
        let event = mandate.event(fence.generation);
        let promoted = self.change_role(&event, |change| {
            warnings = self.plan_again(change.txn, cause, mandate, &fence)?;
            // The cluster may have joined this set before it had finished leaving another one.
            change.txn.delete(keys::left_set());
            self.record_manual_promotion(change.txn, matches!(cause, Cause::Operator { .. }))?;
            self.begin_generation(change, &status, mandate, own_addrs)
        });
        let promoted = promoted.await?;
        self.publish_position(&promoted, mandate).await;
        let generation = promoted.role.generation().0;
        tracing::warn!(generation, behind = status.records_behind, connected = status.is_connected, "this cluster was promoted");
        Ok(PromotionOutcome { mandate, status, surveyed, warnings, may_split_brain: fence.may_split_brain })
    }

    /// The dry run of [`Self::promote`].
    pub async fn preview_promotion(&self, cause: Cause<'_>) -> Result<PromotionOutcome, EngineError> {
        let mandate = self.mandate(cause);
        let mut surveyed = self.survey(cause, mandate).await?;
        if self.site.is_dr() && mandate.is_lossless() {
            // A DR secondary only waits for its stream, which changes nothing.
            self.catch_up(&surveyed.backlogs, mandate).await?;
        } else {
            // The real call fetches these records.
            surveyed.survey.tips.values_mut().flatten().for_each(|tip| *tip = LogTip::default());
        }
        let plan = self.plan_before_fencing(&surveyed.survey, mandate).await?;
        Ok(PromotionOutcome { mandate, status: self.link_status(mandate), surveyed, warnings: plan.warnings, may_split_brain: false })
    }

    fn mandate(&self, cause: Cause<'_>) -> Mandate {
        let config = &self.gate.policy().config;
        match cause {
            Cause::Operator { force: true } => Mandate::Forced,
            Cause::Operator { force: false } => Mandate::Operator { is_strict: config.is_strict() },
            Cause::Election { state, .. } => Mandate::Election { is_synchronous: state.is_synchronous },
            Cause::Handoff { handoff, .. } => {
                Mandate::Handoff { generation: Generation(handoff.generation), has_in_sync_list: config.has_in_sync_list() }
            }
        }
    }

    async fn survey(&self, cause: Cause<'_>, mandate: Mandate) -> Result<SurveyResult, EngineError> {
        let mut txn = self.site.begin()?;
        let in_sync = self.site.in_sync_list(&mut txn)?;
        let mut members = members(&mut txn, self.log)?;
        match cause {
            // The commit of a handoff is itself a record of the DR log, and may still be on its way.
            Cause::Handoff { handoff, .. } => {
                return Ok(SurveyResult { backlogs: vec![Backlog::Stream(WalIndex(handoff.wal))], ..SurveyResult::default() });
            }
            Cause::Election { group, .. } => members.retain(|_, member| !group.misses(&member.site.cluster_id)),
            // A filtered site is refused for its filter.
            Cause::Operator { force: false } if !self.link_status(mandate).is_filtered => self.check_quorum_site()?,
            Cause::Operator { .. } => {}
        }
        if mandate.fencing() == Fencing::InSyncMembers {
            members.retain(|id, _| in_sync.contains(id));
            return Ok(self.peers.request_tips(members, None).await);
        }
        // The primary is probably lost, so the survey doesn't wait for it.
        if let Some(primary) = RoleRecord::read(&mut txn, self.log)?.primary {
            members.retain(|_, member| !primary.is_at(self.log, &member.site));
        }
        if matches!(cause, Cause::Election { .. }) {
            // The group doesn't know which of the other sites are lost, and the survey would wait for them.
            let directory = self.site.directory()?;
            members.retain(|id, _| !directory.is_outside_quorum(id));
        }
        let surveyed = self.peers.send_candidacy(members).await?;
        // Catching up may change this cluster's primary, which a refused promotion must not do.
        self.plan_before_fencing(&surveyed.survey, mandate).await?;
        Ok(surveyed)
    }

    async fn plan_before_fencing(&self, survey: &Survey, mandate: Mandate) -> Result<PromotionPlan, EngineError> {
        let plan = || Ok::<_, EngineError>(plan_promotion(&self.site.as_candidate(&mut self.site.begin()?)?, survey, mandate));
        let mut planned = plan()?;
        if matches!(planned, Err(PromotionError::Behind)) {
            self.catch_up(&[Backlog::Announced], mandate).await?;
            planned = plan()?;
        }
        planned.map_err(|error| self.explain_refusal(&error, UNCHANGED))
    }

    async fn fence_sites(&self, mandate: Mandate, generation: Generation, survey: &Survey) -> Result<Fence, EngineError> {
        match mandate.fencing() {
            Fencing::InSyncMembers => {
                let mut members = members(&mut self.site.begin()?, self.log)?;
                members.retain(|id, _| survey.tips.get(id).is_some_and(Result::is_ok));
                let surveyed = self.peers.request_tips(members, Some(generation)).await;
                Ok(Fence { generation, surveyed, ..Fence::default() })
            }
            Fencing::Primary => self.announce_promotion(generation).await,
            Fencing::NotNeeded => Ok(Fence { generation, ..Fence::default() }),
        }
    }

    /// Checks the promotion against the rows that it commits on. Returns its warnings.
    fn plan_again(&self, txn: &mut Txn, cause: Cause<'_>, mandate: Mandate, fence: &Fence) -> Result<Vec<PromotionWarning>, EngineError> {
        if let Cause::Handoff { sender, handoff } = cause {
            self.check_handoff(txn, sender, handoff)?;
        }
        let plan = plan_promotion(&self.site.as_candidate(txn)?, &fence.surveyed.survey, mandate.after_fencing());
        let mut warnings = plan.map_err(|error| self.explain_refusal(&error, FENCED))?.warnings;
        if fence.last_position == Some(txn.reader().positions().of(self.log)) {
            warnings.retain(|warning| *warning != PromotionWarning::MayLoseWrites);
        }
        Ok(warnings)
    }

    fn link_status(&self, mandate: Mandate) -> SyncStatus {
        match mandate {
            Mandate::Handoff { .. } => SyncStatus { is_connected: true, behind_ms: Some(0), ..SyncStatus::default() },
            _ => self.streams.sync_status(),
        }
    }

    /// Completes the entry that makes this cluster the primary.
    fn begin_generation(
        &self,
        change: &mut RoleChange<'_>,
        status: &SyncStatus,
        mandate: Mandate,
        own_addrs: &str,
    ) -> Result<(), EngineError> {
        let promotion = Promotion {
            generation: change.role.generation().0,
            at_ms: self.ctx.now().0,
            wal: change.txn.reader().positions().of(self.log).wal.0,
            is_connected: status.is_connected,
            records_behind: status.records_behind,
            behind_ms: status.behind_ms,
            is_filtered: status.is_filtered,
            is_lossless: mandate.is_lossless(),
            revision: None,
            cause: match mandate {
                Mandate::Election { .. } => TakeoverCause::Election,
                Mandate::Handoff { .. } => TakeoverCause::Switchover,
                Mandate::Operator { .. } | Mandate::Forced => TakeoverCause::Operator,
            },
            former_primary: self.site.primary_member(change.txn)?.map(|(id, _)| id),
        };
        if let Some(set) = change.role.set() {
            inherit(change.txn, self.log, set, self.ctx.now())?;
        }
        let before = std::mem::take(&mut change.record);
        change.record = RoleRecord { primary_cluster_addr: own_addrs.to_owned(), promotion: Some(promotion), ..before.without_primary() };
        if self.site.is_dr() { self.inherit_copied_role(change, mandate) } else { Ok(()) }
    }

    /// Stores whether an operator has promoted this cluster, and the failover group has not recorded it.
    pub fn record_manual_promotion(&self, txn: &mut Txn, is_manual: bool) -> Result<(), EngineError> {
        if is_manual && self.gate.has_auto_failover() {
            txn.put_json(keys::manual_promotion(), &true);
        } else if txn.exists(&keys::manual_promotion())? {
            txn.delete(keys::manual_promotion());
        }
        Ok(())
    }

    async fn publish_position(&self, promoted: &RoleChanged, mandate: Mandate) {
        if self.site.is_dr() {
            self.publish_dr_promotion(promoted).await;
        }
        let performance = self.performance.as_deref().unwrap_or(self);
        // A lossless DR promotion continues the generation of the copied cluster, which began at an earlier position.
        let is_inherited = self.site.is_dr() && mandate.is_lossless();
        let position = if is_inherited { None } else { Some(promoted.positions.performance.wal) };
        if let Err(error) = performance.publish_promotion(position).await {
            tracing::warn!(%error, "failed to store the promotion, the next active node retries");
        }
    }
}

/// Returns the generation to begin. An election grants `planned` or a later one.
async fn reserve_generation(cause: Cause<'_>, planned: Generation) -> Result<Generation, EngineError> {
    let Cause::Election { group, state } = cause else { return Ok(planned) };
    let next = state.elect(group.id(), planned.0).ok_or_else(|| EngineError::Unavailable("this cluster is no candidate".to_owned()))?;
    let generation = next.election.as_ref().map_or(planned, |election| Generation(election.generation));
    group.propose(next).await.map_err(EngineError::Unavailable)?;
    tracing::warn!(%generation, lossless = state.is_synchronous, "the primary has failed, and the failover group has elected this cluster");
    Ok(generation)
}
