//! The primary's duties in the failover group: it registers, and lists the secondaries that may succeed it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;

use super::Supervisor;
use crate::base::LogMark;
use crate::replication::controller::Controller;
use crate::replication::gate::SyncPolicy;
use crate::replication::record::members;
use coffer_failover::Group;
use coffer_sdk::EngineError;
use coffer_sites::{Candidates, Durability, Election, GroupState, Rank, VoterId};
use coffer_types::{Scope, WalIndex};

/// Log positions that secondaries must acknowledge to be candidates.
#[derive(Default)]
pub(super) struct CandidateTracker {
    /// The oldest sampled end of the log that each secondary lacks, with its time.
    samples: BTreeMap<VoterId, (Instant, WalIndex)>,
    /// At `sync` and `sync-strict`, by log: its end when writes began to wait for its secondaries.
    barriers: [Option<LogMark>; 2],
}

impl Supervisor {
    pub(super) async fn lead(
        self: &Arc<Self>,
        group: &Group,
        policy: &SyncPolicy,
        tracker: &mut CandidateTracker,
    ) -> Result<(), EngineError> {
        let rank = self.gate.rank();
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
        self.list_candidates(group, &state, rank, policy, tracker).await
    }

    async fn list_candidates(
        self: &Arc<Self>,
        group: &Group,
        state: &GroupState,
        rank: Rank,
        policy: &SyncPolicy,
        tracker: &mut CandidateTracker,
    ) -> Result<(), EngineError> {
        let (level, voters) = (policy.config.durability, group.voters());
        let (mut candidates, mut released) = (Candidates::new(), Vec::new());
        for controller in self.controllers() {
            let (log, mut secondaries) = (controller.log, confirming_secondaries(controller, policy)?);
            // After an outage, a secondary that has not connected yet may have records that this primary has lost.
            let is_returning = self.ctx.are_writes_paused(if controller.site.is_dr() { Scope::Local } else { Scope::Shared });
            let is_alone = level == Durability::Sync && !is_returning && {
                let progress = self.gate.progress(log);
                !progress.is_in_sync() && (progress.is_stalled() || group.has_quorum() && !secondaries.keys().any(|id| group.reaches(id)))
            };
            if !is_alone {
                self.gate.supervision.set_released(log, false);
            } else if !secondaries.is_empty() && !self.gate.supervision.is_released(log) {
                released.push(log);
            }
            if level == Durability::Async || is_alone || secondaries.is_empty() {
                tracker.barriers[log as usize] = None;
                secondaries.retain(|id, name| !is_alone && keeps_up(controller, tracker, state, id, name, policy.config.failover.max_lag));
            } else if has_confirmed_all(controller, tracker, state) {
                // A promoted DR secondary of a member may lack what that member has confirmed.
                secondaries.retain(|id, name| {
                    state.candidates.contains_key(id) || keeps_up(controller, tracker, state, id, name, policy.config.failover.timeout)
                });
            } else {
                secondaries.clear();
            }
            candidates.extend(secondaries.into_keys().filter(|id| voters.contains_key(id)).map(|id| (id, controller.site.kind())));
        }
        // A release needs a commit of its own: that also voids a listing which an earlier active node has in flight.
        let is_synchronous = level > Durability::Async;
        let is_current = (&candidates, is_synchronous) == (&state.candidates, state.is_synchronous) && released.is_empty();
        let Some(next) = state.list(group.id(), rank, candidates, is_synchronous).filter(|_| !is_current && group.has_quorum()) else {
            return Ok(());
        };
        let names = Vec::from_iter(next.candidates.keys().filter_map(|id| Some(&voters.get(id)?.name)));
        group.propose(next).await.map_err(EngineError::Unavailable)?;
        tracing::info!(candidates = ?names, "listed the candidates of automatic failover");
        released.into_iter().for_each(|log| self.gate.supervision.set_released(log, true));
        Ok(())
    }

    async fn register_primary(self: &Arc<Self>, group: &Group, policy: &SyncPolicy, rank: Rank) -> Result<(), EngineError> {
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
        // At `sync-strict`, the in-sync list keeps a successor that has vanished from losing a write.
        let has_vanished = state.election.as_ref().is_some_and(|election| !group.reaches(&election.successor));
        let overrides_election = policy.is_promoted_manually || policy.config.is_strict() && has_vanished;
        let Some(next) = state.register(group.id(), rank, overrides_election).filter(|_| group.has_quorum()) else { return Ok(()) };
        group.propose(next).await.map_err(EngineError::Unavailable)?;
        tracing::info!(?rank, "registered as the primary in the failover group");
        self.announce_to_members();
        Ok(())
    }

    /// Notifies all members of this primary, before their streams to the former one time out.
    fn announce_to_members(self: &Arc<Self>) {
        for controller in self.controllers() {
            let members = controller.site.begin().and_then(|mut txn| members(&mut txn, controller.log)).unwrap_or_default();
            let controller = controller.clone();
            tokio::spawn(async move { join_all(members.into_iter().map(|(id, member)| controller.exchange_states(id, member))).await });
        }
    }
}

/// The member ids of this type's secondaries that confirm writes.
fn confirming_secondaries(controller: &Controller, policy: &SyncPolicy) -> Result<BTreeMap<VoterId, String>, EngineError> {
    let members = members(&mut controller.site.begin()?, controller.log)?.into_iter();
    Ok(members
        .filter(|(id, _)| policy.log(controller.log).in_sync_members.contains(id))
        .map(|(id, member)| (member.site.cluster_id, id))
        .collect())
}

/// Reports whether this type's secondaries have confirmed every acknowledged write.
fn has_confirmed_all(controller: &Controller, tracker: &mut CandidateTracker, state: &GroupState) -> bool {
    let barrier = &mut tracker.barriers[controller.log as usize];
    *barrier = barrier.or_else(|| LogMark::end_of(&*controller.ctx.store.reader(), controller.log));
    let progress = controller.gate.progress(controller.log);
    state.is_synchronous && state.lists(controller.site.kind()) || progress.is_in_sync() && barrier.is_some_and(|end| progress.has(end))
}

/// Reports whether the secondary `name` of this type lags less than `max_lag`.
fn keeps_up(
    controller: &Controller,
    tracker: &mut CandidateTracker,
    state: &GroupState,
    id: &VoterId,
    name: &str,
    max_lag: Duration,
) -> bool {
    let now = (Instant::now(), controller.ctx.store.positions().of(controller.log).wal);
    let sample = tracker.samples.entry(id.clone()).or_insert(now);
    let is_recent = sample.0.elapsed() < max_lag;
    let has_sample = controller.streams.acknowledgement(name).is_some_and(|ack| ack.is_streaming && ack.wal >= sample.1);
    if has_sample {
        *sample = now;
    }
    is_recent && (has_sample || state.candidates.contains_key(id))
}
