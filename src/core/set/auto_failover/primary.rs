//! The primary's duties in the failover group: it registers, and lists the secondaries that may succeed it.

use futures::future::join_all;

use super::Supervisor;
use super::tracker::{CandidateTracker, Secondaries, confirming_secondaries};
use crate::set::gate::SyncPolicy;
use crate::set::record::members;
use coffer_failover::Group;
use coffer_rules::{Candidates, Durability, Election, GroupState, Rank, Registrant};
use coffer_sdk::EngineError;
use coffer_state_machine::WalLog;
use coffer_types::Scope;

impl Supervisor {
    pub(super) async fn lead(&self, group: &Group, policy: &SyncPolicy, tracker: &mut CandidateTracker) -> Result<(), EngineError> {
        let rank = self.gate.rank();
        self.gate.supervision.expect_primary_lease(rank);
        if !group.state().is_led_by(group.id(), rank) {
            *tracker = CandidateTracker::default();
            self.register_primary(group, policy, rank).await?;
        }
        let state = group.state();
        if !state.is_led_by(group.id(), rank) {
            return Ok(());
        }
        if policy.is_promoted_manually {
            return Ok(self.ctx.write(|txn| self.performance.record_manual_promotion(txn, false)).await?);
        }
        self.list_candidates(group, &state, policy, tracker).await
    }

    async fn list_candidates(
        &self,
        group: &Group,
        state: &GroupState,
        policy: &SyncPolicy,
        tracker: &mut CandidateTracker,
    ) -> Result<(), EngineError> {
        let mut candidates = Candidates::new();
        let mut releases = Vec::new();
        for controller in self.controllers() {
            let log = controller.log;
            let secondaries = confirming_secondaries(&controller.site, policy)?;
            if policy.config.durability == Durability::Sync && self.are_away(log, group, &secondaries) {
                tracker.reset_barrier(log);
                if !secondaries.is_empty() && !self.gate.supervision.is_released(log) {
                    releases.push(log);
                }
            } else {
                // Writes wait for the secondaries again before one of them is listed.
                self.gate.supervision.set_released(log, false);
                candidates.extend(tracker.select(controller, state, policy, secondaries));
            }
        }
        let voters = group.voters();
        candidates.retain(|id, _| voters.contains_key(id));
        let is_synchronous = policy.config.durability > Durability::Async;
        // A release needs a commit of its own: that also voids a listing which an earlier active node has in flight.
        if candidates == state.candidates && is_synchronous == state.is_synchronous && releases.is_empty() {
            return Ok(());
        }
        // If no voter reaches this site, the fault is here, and the candidates are needed.
        let is_firewalled = voters.len() > 1 && !group.is_reachable();
        if is_firewalled || !group.has_quorum() {
            return Ok(());
        }
        let Some(next) = state.list(group.id(), state.rank, candidates, is_synchronous) else { return Ok(()) };
        let names = Vec::from_iter(next.candidates.keys().filter_map(|id| Some(&voters.get(id)?.name)));
        group.propose(next).await.map_err(EngineError::Unavailable)?;
        tracing::info!(candidates = ?names, "listed the candidates of automatic failover");
        for log in releases {
            self.gate.supervision.set_released(log, true);
        }
        Ok(())
    }

    /// Reports whether none of the `secondaries` of `log` is expected to confirm a write.
    fn are_away(&self, log: WalLog, group: &Group, secondaries: &Secondaries) -> bool {
        // After an outage, a secondary that has not connected yet may have records that this primary has lost.
        if self.ctx.are_writes_paused(if log == WalLog::Dr { Scope::Local } else { Scope::Shared }) {
            return false;
        }
        let progress = self.gate.progress(log);
        if progress.is_in_sync() {
            return false;
        }
        let are_unreachable = group.has_quorum() && !secondaries.keys().any(|id| group.reaches(id));
        progress.is_stalled() || are_unreachable
    }

    async fn register_primary(&self, group: &Group, policy: &SyncPolicy, rank: Rank) -> Result<(), EngineError> {
        self.gate.supervision.revoke_permissions();
        let state = group.state();
        for controller in self.controllers() {
            // A handoff has overtaken this cluster's own election.
            let generation = controller.site.role().generation();
            let is_ahead = |election: &Election| election.kind == controller.site.kind() && election.generation > generation.0;
            if state.election.as_ref().is_some_and(|election| election.successor == *group.id() && is_ahead(election)) {
                return controller.raise_generation(generation).await;
            }
        }
        if !group.has_quorum() {
            return Ok(());
        }
        let registrant = self.registrant(group, &state, policy)?;
        let Some(next) = state.register(group.id(), rank, registrant) else { return Ok(()) };
        group.propose(next).await.map_err(EngineError::Unavailable)?;
        tracing::info!(?rank, "registered as the primary in the failover group");
        self.announce_to_members();
        Ok(())
    }

    fn registrant(&self, group: &Group, state: &GroupState, policy: &SyncPolicy) -> Result<Registrant, EngineError> {
        // At `sync-strict`, the in-sync list keeps a successor that has vanished from losing a write.
        let has_vanished = state.election.as_ref().is_some_and(|election| !group.reaches(&election.successor));
        let may_ignore_election = policy.config.is_strict() && has_vanished;
        if policy.is_promoted_manually || may_ignore_election {
            return Ok(Registrant::Overriding);
        }
        if state.primary.is_empty() {
            return Ok(Registrant::Incumbent);
        }
        for controller in [&self.dr, &self.performance] {
            let members = members(&mut controller.site.begin()?, controller.log)?;
            if members.values().any(|member| member.site.cluster_id == state.primary) {
                return Ok(Registrant::Successor(controller.site.kind()));
            }
        }
        Ok(Registrant::Incumbent)
    }

    /// Notifies all members of this primary, before their streams to the former one time out.
    fn announce_to_members(&self) {
        for controller in self.controllers() {
            let members = controller.site.begin().and_then(|mut txn| members(&mut txn, controller.log)).unwrap_or_default();
            let controller = controller.clone();
            tokio::spawn(async move { join_all(members.into_iter().map(|(id, member)| controller.exchange_states(id, member))).await });
        }
    }
}
