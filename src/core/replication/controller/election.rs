//! The promotion of an elected candidate.

use std::collections::BTreeSet;

use super::Controller;
use crate::replication::record::RoleRecord;
use coffer_failover::{Group, GroupState, Preference, SiteReport};
use coffer_replication::{RoleEvent, SyncStatus};
use coffer_sdk::EngineError;
use coffer_types::Generation;

const FAILOVERS: &str = "coffer_replication_auto_failovers_total";

impl Controller {
    /// This cluster's role in this type of replication, unless it is a primary that accepts writes.
    pub fn report_role(&self) -> Result<Option<SiteReport>, EngineError> {
        let mut txn = self.site.begin()?;
        let (role, record) = (txn.reader().role_in(self.log), RoleRecord::read(&mut txn, self.log)?);
        if role.is_demoting() {
            // After the commit of a handoff, this cluster never resumes.
            return Ok(record.switchover.is_none_or(|pending| !pending.is_committed).then_some(SiteReport::Demoted));
        }
        if !role.is_secondary() || !self.site.is_in_service() {
            return Ok(None);
        }
        let Some(primary) = record.primary else { return Ok(Some(SiteReport::Demoted)) };
        let (positions, policy) = (txn.reader().positions(), self.gate.policy());
        let priority = policy.config.failover.priority.iter().rev().position(|id| *id == primary.secondary_id).map_or(0, |at| at + 1);
        let dr_wal = if self.site.is_dr() { positions.dr.wal.0 } else { 0 };
        let preference = Preference { kind: self.site.kind(), dr_wal, priority, wal: positions.performance.wal.0 };
        Ok(self.site.log_tip(&mut txn).is_ok().then_some(SiteReport::Secondary(preference)))
    }

    /// Promotes this cluster in this type of replication.
    pub async fn fail_over(&self, group: &Group, state: &GroupState) -> Result<(), EngineError> {
        let status = SyncStatus { is_lossless: state.is_synchronous, ..self.streams.sync_status() };
        if state.is_synchronous {
            let unreachable = BTreeSet::from_iter(group.voters().into_keys().filter(|id| !group.reaches(id)));
            let mut quorum = self.survey_quorum(false, &unreachable).await?;
            quorum.generation = win_election(group, state, quorum.generation).await?;
            let quorum = self.fence_quorum(quorum).await?;
            self.become_primary(&RoleEvent::AcceptHandoff(quorum.generation), &status, "", |txn| self.check_fenced_quorum(txn, &quorum))
                .await?;
        } else {
            let survey = self.peers.survey().await?;
            let latest = survey.generation.max(self.site.role().latest()).max(status.generation);
            let generation = win_election(group, state, Generation(latest.0.saturating_add(1))).await?;
            self.catch_up(&survey).await?;
            self.become_primary(&RoleEvent::AcceptHandoff(generation), &status, "", |txn| self.site.log_tip(txn).map(drop)).await?;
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
