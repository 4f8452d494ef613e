//! A candidate's side of a failover: check that a promotion is possible, win the election, then begin exactly the elected generation.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::replication::Replication;
use crate::replication::record::RoleRecord;
use coffer_failover::{Group, GroupState, Preference, SiteReport};
use coffer_replication::{RoleEvent, SyncStatus};
use coffer_sdk::EngineError;
use coffer_types::Generation;

const FAILOVERS: &str = "coffer_replication_auto_failovers_total";
const RETRY_DELAY: Duration = Duration::from_millis(300);

impl Replication {
    /// This cluster's role in this type of replication, unless it is a primary that accepts writes.
    pub(super) fn report_role(&self) -> Result<Option<SiteReport>, EngineError> {
        let mut txn = self.begin()?;
        let (role, record) = (txn.reader().role_in(self.log), RoleRecord::read(&mut txn, self.log)?);
        if role.is_demoting() {
            // After the commit of a handoff, this cluster never resumes.
            return Ok(record.switchover.is_none_or(|pending| !pending.is_committed).then_some(SiteReport::Demoted));
        }
        if !role.is_secondary() || !self.is_in_service() {
            return Ok(None);
        }
        let Some(primary) = record.primary else { return Ok(Some(SiteReport::Demoted)) };
        let (positions, policy) = (txn.reader().positions(), self.gate.policy());
        let priority = policy.config.failover.priority.iter().rev().position(|id| *id == primary.secondary_id).map_or(0, |at| at + 1);
        let dr_wal = if self.is_dr() { positions.dr.wal.0 } else { 0 };
        let preference = Preference { kind: self.kind(), dr_wal, priority, wal: positions.performance.wal.0 };
        Ok(self.log_tip(&mut txn).is_ok().then_some(SiteReport::Secondary(preference)))
    }

    pub(super) async fn run_for_election(self: &Arc<Self>, group: &Arc<Group>, cooldown: Duration) -> Result<(), EngineError> {
        let Some(state) = group.vacancy(cooldown) else { return Ok(()) };
        let of_type = self.types().into_iter().find(|of_type| state.candidates.get(group.id()) == Some(&of_type.kind()));
        let (Some(of_type), group) = (of_type, group.clone()) else { return Ok(()) };
        // A task of its own: a DR promotion restarts the services of the active node, this one too.
        let promoted = tokio::spawn(async move { of_type.fail_over(&group, &state).await }).await;
        let promoted = promoted.map_err(|error| EngineError::Internal(error.to_string()))?;
        if promoted.is_err() {
            tokio::time::sleep(RETRY_DELAY).await;
        }
        promoted
    }

    /// Promotes this cluster in this type of replication.
    async fn fail_over(&self, group: &Group, state: &GroupState) -> Result<(), EngineError> {
        let status = SyncStatus { is_lossless: state.is_synchronous, ..self.streams.sync_status() };
        if state.is_synchronous {
            let unreachable = BTreeSet::from_iter(group.voters().into_keys().filter(|id| !group.reaches(id)));
            let mut quorum = self.survey_quorum(false, &unreachable).await?;
            quorum.generation = win_election(group, state, quorum.generation).await?;
            let quorum = self.fence_quorum(quorum).await?;
            self.become_primary(&RoleEvent::AcceptHandoff(quorum.generation), &status, "", |txn| self.check_fenced_quorum(txn, &quorum))
                .await?;
        } else {
            let survey = self.survey().await?;
            let latest = survey.generation.max(self.role().latest()).max(status.generation);
            let generation = win_election(group, state, Generation(latest.0.saturating_add(1))).await?;
            self.catch_up(&survey).await?;
            self.become_primary(&RoleEvent::AcceptHandoff(generation), &status, "", |txn| self.log_tip(txn).map(drop)).await?;
        }
        metrics::counter!(FAILOVERS).increment(1);
        Ok(())
    }
}

async fn win_election(group: &Group, state: &GroupState, at_least: Generation) -> Result<Generation, EngineError> {
    let next = state.elect(group.id(), at_least.0).ok_or_else(|| EngineError::Unavailable("this cluster is no candidate".to_owned()))?;
    let generation = next.election.as_ref().map_or(at_least, |election| Generation(election.generation));
    group.propose(next).await.map_err(EngineError::Unavailable)?;
    tracing::warn!(%generation, lossless = state.is_synchronous, "the primary has failed, and the failover group has elected this cluster");
    Ok(generation)
}
