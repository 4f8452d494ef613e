//! Selects the secondaries that have enough of the primary's log to succeed it.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::base::LogMark;
use crate::set::controller::Controller;
use crate::set::gate::SyncPolicy;
use crate::set::site::LocalSite;
use coffer_rules::{Candidates, Durability, GroupState, VoterId};
use coffer_sdk::EngineError;
use coffer_state_machine::WalLog;
use coffer_types::WalIndex;

/// Member ids, by cluster id.
pub(super) type Secondaries = BTreeMap<VoterId, String>;

/// Log positions that secondaries must acknowledge to be candidates.
#[derive(Default)]
pub(super) struct CandidateTracker {
    /// The oldest sample that each secondary lacks.
    samples: BTreeMap<VoterId, Sample>,
    /// At `sync` and `sync-strict`, by log: its end when writes began to wait for its secondaries.
    barriers: [Option<LogMark>; 2],
}

/// The end of the log at one time.
#[derive(Clone, Copy)]
struct Sample {
    at: Instant,
    end: WalIndex,
}

impl CandidateTracker {
    pub fn select(&mut self, controller: &Controller, state: &GroupState, policy: &SyncPolicy, mut secondaries: Secondaries) -> Candidates {
        let site = &controller.site;
        let settings = &policy.config.failover;
        if policy.config.durability == Durability::Async || secondaries.is_empty() {
            self.reset_barrier(site.log);
            secondaries.retain(|id, name| self.keeps_up(site, state, id, name, settings.max_lag));
        } else if self.has_confirmed_all(controller, state) {
            // A promoted DR secondary of a member may lack what that member has confirmed.
            secondaries.retain(|id, name| state.candidates.contains_key(id) || self.keeps_up(site, state, id, name, settings.timeout));
        } else {
            secondaries.clear();
        }
        secondaries.into_keys().map(|id| (id, site.kind())).collect()
    }

    /// Records that writes no longer wait for the secondaries of `log`.
    pub fn reset_barrier(&mut self, log: WalLog) {
        self.barriers[log as usize] = None;
    }

    /// Reports whether the secondaries have confirmed every acknowledged write.
    fn has_confirmed_all(&mut self, controller: &Controller, state: &GroupState) -> bool {
        let barrier = &mut self.barriers[controller.log as usize];
        if barrier.is_none() {
            *barrier = LogMark::end_of(&*controller.ctx.store.reader(), controller.log);
        }
        if state.is_synchronous && state.lists(controller.site.kind()) {
            return true;
        }
        let progress = controller.gate.progress(controller.log);
        progress.is_in_sync() && barrier.is_some_and(|end| progress.has(end))
    }

    /// Reports whether the secondary `name` lags less than `max_lag`.
    fn keeps_up(&mut self, site: &LocalSite, state: &GroupState, id: &VoterId, name: &str, max_lag: Duration) -> bool {
        let current = Sample { at: Instant::now(), end: site.ctx.store.positions().of(site.log).wal };
        let sample = self.samples.entry(id.clone()).or_insert(current);
        let is_recent = sample.at.elapsed() < max_lag;
        if site.streams.acknowledgement(name).is_some_and(|ack| ack.is_streaming && ack.wal >= sample.end) {
            *sample = current;
            return is_recent;
        }
        is_recent && state.candidates.contains_key(id)
    }
}

/// The secondaries that confirm writes.
pub(super) fn confirming_secondaries(site: &LocalSite, policy: &SyncPolicy) -> Result<Secondaries, EngineError> {
    let directory = site.directory()?;
    let confirming = directory.members.iter().filter(|(id, _)| policy.log(site.log).in_sync_members.contains(*id));
    Ok(confirming.map(|(id, member)| (member.site.cluster_id.clone(), id.clone())).collect())
}
