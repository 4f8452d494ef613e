//! Invariants that must always hold, one in each file. They are checked before every commit of a node and after every step.

mod acknowledged;
mod apply;
mod completeness;
mod fenced;
mod leaders;
mod nonces;
mod order;
mod prefix;
mod primaries;
mod readable;
mod roots;
mod shipped;
mod terms;
mod voters;

use std::collections::BTreeMap;

use coffer::raft::{Consensus, RaftStatus};
use coffer::state_machine::{AppliedEntry, ReplicationRole};
use coffer::storage::{MemStore, StateStore};

use crate::net::HostId;
use crate::plan::Plan;
use crate::trace;
use crate::world::{Running, Slot};

pub use roots::recount;
pub use shipped::LOCAL_CANARY;

/// Entries that a node is about to commit.
pub struct Commit<'c> {
    pub host: HostId,
    pub cluster: usize,
    /// The state before the commit.
    pub store: &'c MemStore,
    pub applied: &'c [AppliedEntry],
}

impl<'c> Commit<'c> {
    /// Returns the entries, each with the cluster's role before and after it.
    pub fn with_roles(&self) -> impl Iterator<Item = (&'c AppliedEntry, ReplicationRole, ReplicationRole)> {
        let mut role = self.store.role();
        self.applied.iter().map(move |applied| {
            let before = role.clone();
            if let Some(now) = &applied.role {
                role = now.clone();
            }
            (applied, before, role.clone())
        })
    }
}

/// A running node, between two steps.
pub struct Node {
    pub host: HostId,
    pub cluster: usize,
    pub raft: RaftStatus,
    /// The node's state.
    pub store: std::sync::Arc<MemStore>,
    pub running: Running,
}

/// An invariant.
pub trait Invariant: Send {
    /// Name of the invariant in a failure.
    fn name(&self) -> &'static str;
    /// Checks entries that a node is about to commit.
    ///
    /// # Errors
    /// With the violation.
    fn commits(&mut self, _: &Commit<'_>) -> Result<(), String> {
        Ok(())
    }
    /// Checks all running nodes after a step.
    ///
    /// # Errors
    /// With the violation.
    fn after_step(&mut self, _: &[Node]) -> Result<(), String> {
        Ok(())
    }
    /// A host has crashed: the positions that it reports may decrease.
    fn ended(&mut self, _: HostId) {}
    /// All data of a host was deleted.
    fn wiped(&mut self, _: HostId) {}
    /// The nodes of a cluster continue from an earlier point of their history: terms and entries after it occur again, with other contents.
    fn rolled_back(&mut self, _cluster: usize, _hosts: &[HostId]) {}
}

/// All invariants.
pub struct Invariants {
    clusters: Vec<usize>,
    all: Vec<Box<dyn Invariant>>,
    broken: BTreeMap<&'static str, u64>,
}

impl Invariants {
    /// Creates the invariants for the hosts of `plan`.
    pub fn new(plan: &Plan) -> Self {
        let mut all: Vec<Box<dyn Invariant>> = vec![
            Box::<leaders::OneLeaderPerTerm>::default(),
            Box::<apply::SameEntriesSameChanges>::default(),
            Box::<terms::TermsNeverDecrease>::default(),
            Box::<acknowledged::AcknowledgedEntriesAreDurable>::default(),
            Box::<voters::WipedVotersAreRemoved>::default(),
            Box::<completeness::LeadersAreComplete>::default(),
            Box::<order::IndexesAreInOrder>::default(),
            Box::<fenced::FencedPrimariesRejectWrites>::default(),
            Box::<shipped::LocalRowsAreNotShipped>::default(),
            Box::<nonces::NoncesAreUsedOnce>::default(),
            Box::new(readable::ActiveNodesCanRead::new(plan.forces(), plan.step())),
        ];
        // Random operators promote sites that can't reach each other, filter secondaries, and restore snapshots.
        if plan.script.is_none() {
            all.push(Box::<primaries::OnePrimaryPerGeneration>::default());
            all.push(Box::<prefix::SecondariesFollow>::default());
            all.push(Box::<roots::EqualPositionsEqualRoots>::default());
        }
        Self { clusters: plan.hosts.iter().map(|host| host.cluster).collect(), all, broken: BTreeMap::new() }
    }

    /// Checks a commit. Returns violations.
    pub fn committed(&mut self, host: HostId, store: &MemStore, applied: &[AppliedEntry]) -> Vec<String> {
        let commit = Commit { host, cluster: self.clusters[host.0], store, applied };
        let results: Vec<_> = self.all.iter_mut().map(|it| (it.name(), it.commits(&commit))).collect();
        self.violations_of(host, results)
    }

    /// Checks all running nodes. Returns violations.
    pub fn after_step(&mut self, slots: &[Slot]) -> Vec<String> {
        let nodes: Vec<Node> = slots
            .iter()
            .filter_map(|slot| {
                let (running, store) = (slot.running()?, slot.store());
                let raft = running.raft.status().borrow().clone();
                Some(Node { host: slot.id, cluster: slot.cluster, raft, store, running })
            })
            .collect();
        let results: Vec<_> = self.all.iter_mut().map(|it| (it.name(), it.after_step(&nodes))).collect();
        results.into_iter().filter_map(|(name, result)| result.err().map(|reason| format!("{name}: {reason}"))).collect()
    }

    /// A host has crashed.
    pub fn ended(&mut self, host: HostId) {
        self.all.iter_mut().for_each(|it| it.ended(host));
    }

    /// All data of a host was deleted.
    pub fn wiped(&mut self, host: HostId) {
        self.all.iter_mut().for_each(|it| it.wiped(host));
    }

    /// The nodes of a cluster continue from an earlier point of their history.
    pub fn rolled_back(&mut self, cluster: usize, hosts: &[HostId]) {
        self.all.iter_mut().for_each(|it| it.rolled_back(cluster, hosts));
    }

    fn violations_of(&mut self, host: HostId, results: Vec<(&'static str, Result<(), String>)>) -> Vec<String> {
        let mut violations = Vec::new();
        for (name, result) in results {
            if let Err(reason) = result {
                *self.broken.entry(name).or_default() += 1;
                violations.push(format!("{name}: on {}: {reason}", trace::name(host)));
            }
        }
        violations
    }
}
