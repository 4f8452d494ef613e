//! Failpoint faults: a node that reaches a chosen failpoint crashes there, crashes shortly afterwards, or gets an error. Besides the
//! product's failpoints, the first commit of a new leader is such a point.

use std::sync::MutexGuard;
use std::sync::atomic::Ordering;
use std::time::Duration;

use coffer::chaos::{FailpointOutcome, POINTS};
use coffer::raft::Consensus;
use coffer::raft::simulated::HostStopped;
use serde_json::json;

use crate::disk::CrashLoss;
use crate::nemesis::{FaultRun, accepts_shared_writes};
use crate::net::{HostId, now};
use crate::plan::Fault;
use crate::rng::Rng;
use crate::trace;
use crate::world::{HostCommand, Simulation, Slot};

/// Failpoints that are never reached in a simulation, or only during the setup.
const UNREACHABLE_POINTS: [&str; 5] = ["page-flush", "pointer-rename", "init-commit", "segment-begin", "test"];
/// Failpoints in Raft itself, where a panic must stop the process.
const RAFT_POINTS: [&str; 4] = ["vote-save.before", "vote-save.after", "apply-batch.before", "apply-batch.after"];
/// Time limit for a node to reach the failpoint.
const HIT_TIMEOUT: Duration = Duration::from_secs(8);
/// Time limit for a process to end after a panic.
const EXIT_TIMEOUT: Duration = Duration::from_millis(100);

/// Payload of a planned panic.
pub struct PlannedCrash;

/// Effect of a failpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FailpointEffect {
    /// The process crashes at the failpoint.
    Crash(CrashLoss),
    /// The node continues, and loses power shortly afterwards, alone or with its whole cluster.
    PowerLossLater,
    /// The operation returns an error.
    Error,
    /// The code panics.
    Panic,
}

/// An armed failpoint.
pub struct FailpointPlan {
    number: u64,
    cluster: usize,
    point: &'static str,
    /// Number of hits that pass first.
    skip: u64,
    effect: FailpointEffect,
    /// The host that reached the failpoint.
    hit_by: Option<HostId>,
}

impl FailpointPlan {
    /// Reports whether the fault stays active after the first hit: an audit file on a full disk fails for all requests.
    fn is_persistent(&self) -> bool {
        self.effect == FailpointEffect::Error && self.point.starts_with("audit-write")
    }
}

impl Simulation {
    /// Called when the product reaches a failpoint.
    pub fn on_failpoint(&self, point: &'static str) -> FailpointOutcome {
        // Ignore nodes that are still starting. A node that has crashed here must not continue.
        let Some(host) = trace::host().filter(|host| self.slot(*host).running().is_some()) else { return FailpointOutcome::Pass };
        if self.is_ending(host) {
            std::panic::panic_any(HostStopped);
        }
        if self.is_healed.load(Ordering::Relaxed) {
            return FailpointOutcome::Pass;
        }
        let effect = {
            let mut failpoint_plans = self.failpoint_plans();
            let cluster = self.slot(host).cluster;
            let armed = failpoint_plans
                .iter_mut()
                .find(|plan| (plan.hit_by.is_none() || plan.is_persistent()) && plan.cluster == cluster && plan.point == point);
            let Some(armed) = armed else { return FailpointOutcome::Pass };
            if armed.skip > 0 {
                armed.skip -= 1;
                return FailpointOutcome::Pass;
            }
            armed.hit_by = Some(host);
            armed.effect
        };
        trace::line(format_args!("failpoint {point}: {effect:?}"));
        match effect {
            FailpointEffect::PowerLossLater => FailpointOutcome::Pass,
            FailpointEffect::Error => {
                self.slot(host).is_doomed.store(true, Ordering::Relaxed);
                FailpointOutcome::Fail
            }
            FailpointEffect::Panic => {
                self.slot(host).is_doomed.store(true, Ordering::Relaxed);
                std::panic::panic_any(PlannedCrash)
            }
            FailpointEffect::Crash(loss) => {
                self.net.end(host, loss);
                self.send_command(HostCommand::Down(host, loss));
                std::panic::panic_any(HostStopped)
            }
        }
    }

    fn failpoint_plans(&self) -> MutexGuard<'_, Vec<FailpointPlan>> {
        self.failpoint_plans.lock().expect("no holder of this lock panics")
    }

    fn arm(&self, inject_failpoint: FailpointPlan) {
        self.failpoint_plans().push(inject_failpoint);
    }

    fn hit_by(&self, number: u64) -> Option<HostId> {
        self.failpoint_plans().iter().find(|plan| plan.number == number).and_then(|plan| plan.hit_by)
    }

    fn disarm(&self, number: u64) {
        self.failpoint_plans().retain(|plan| plan.number != number);
    }

    /// Returns the highest term that a node of the cluster knows.
    fn term(&self, cluster: usize) -> u64 {
        let running = self.slots.iter().filter(|slot| slot.cluster == cluster).filter_map(Slot::running);
        running.map(|running| running.raft.status().borrow().term.0).max().unwrap_or(0)
    }

    /// Reports whether a cluster has a leader of a term after `term`, and another node has an entry of that leader.
    fn has_follower_since(&self, cluster: usize, term: u64) -> bool {
        self.slots.iter().filter(|slot| slot.cluster == cluster).filter_map(Slot::running).any(|running| {
            let status = running.raft.status().borrow().clone();
            let mut peers = running.raft.contacts().peers.into_values();
            status.is_leader && status.term.0 > term && peers.any(|peer| peer.matched_term == status.term)
        })
    }
}

impl FaultRun {
    /// Arms a failpoint in a cluster, triggers it, and restarts the nodes that crashed.
    pub async fn inject_failpoint(mut self, cluster: usize) {
        let world = self.world.clone();
        if !self.can_spare(cluster) && !self.rng.permille(100) {
            return;
        }
        let crashed =
            if self.rng.permille(120) { self.cut_power_after_election(cluster).await } else { self.inject_at_failpoint(cluster).await };
        if !crashed.is_empty() {
            self.pause(200, 4000).await;
        }
        for host in crashed.into_iter().filter(|host| world.slot(*host).should_run()) {
            world.send_command(HostCommand::Start(host));
        }
    }

    /// Waits for a node to reach a failpoint. Returns the hosts to restart.
    async fn inject_at_failpoint(&mut self, cluster: usize) -> Vec<HostId> {
        let world = self.world.clone();
        let ((point, effect), number, skip) = (self.draw(), self.rng.number(), self.rng.below(4));
        world.arm(FailpointPlan { number, cluster, point, skip, effect, hit_by: None });
        self.trigger(cluster, point);
        let is_hit = || world.hit_by(number).is_some() || world.is_healed.load(Ordering::Relaxed);
        let result = world.wait("a node reaches the failpoint", HIT_TIMEOUT, is_hit).await;
        let hit_by = world.hit_by(number).filter(|_| result.is_ok() && !world.is_healed.load(Ordering::Relaxed));
        let crashed = match hit_by {
            Some(host) => self.apply_effect(host, cluster, point, effect).await,
            None => Vec::new(),
        };
        world.disarm(number);
        crashed
    }

    /// Applies the effect of a failpoint to `host`. Returns the hosts to restart.
    async fn apply_effect(&mut self, host: HostId, cluster: usize, point: &str, effect: FailpointEffect) -> Vec<HostId> {
        self.world.count_fault("failpoint");
        match effect {
            FailpointEffect::Crash(_) => return vec![host],
            FailpointEffect::PowerLossLater => {
                let hosts = if self.rng.permille(300) { self.world.expected_hosts(cluster) } else { vec![host] };
                self.pause(0, 25).await;
                return self.cut_power(hosts);
            }
            FailpointEffect::Error => {
                // If the node has not stopped by now, it tolerates the error.
                self.pause(2000, 3000).await;
                self.world.slot(host).is_doomed.store(false, Ordering::Relaxed);
            }
            FailpointEffect::Panic => self.check_process_ends(host, point).await,
        }
        Vec::new()
    }

    /// Starts an election, and cuts the power of the whole cluster as soon as the new leader knows that a follower has its first entry.
    async fn cut_power_after_election(&mut self, cluster: usize) -> Vec<HostId> {
        let world = self.world.clone();
        let (before, end) = (world.term(cluster), now() + HIT_TIMEOUT);
        self.send_to_active(cluster, "transfer", "sys/step-down", json!({})).await;
        while !world.has_follower_since(cluster, before) {
            if now() > end || world.is_healed.load(Ordering::Relaxed) {
                return Vec::new();
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        world.count_fault("failpoint");
        self.pause(0, 2).await;
        self.cut_power(self.world.expected_hosts(cluster))
    }

    fn cut_power(&self, hosts: Vec<HostId>) -> Vec<HostId> {
        if self.world.is_healed.load(Ordering::Relaxed) {
            return Vec::new();
        }
        hosts.iter().for_each(|host| self.world.send_command(HostCommand::Down(*host, CrashLoss::Power)));
        hosts
    }

    fn draw(&mut self) -> (&'static str, FailpointEffect) {
        if self.rng.permille(100) {
            return (*self.rng.pick(&RAFT_POINTS), FailpointEffect::Panic);
        }
        if self.world.plan.audits && self.rng.permille(150) {
            return ("audit-write.before", FailpointEffect::Error);
        }
        let reachable: Vec<_> =
            POINTS.iter().filter(|point| !UNREACHABLE_POINTS.iter().any(|prefix| point.name.starts_with(prefix))).collect();
        let point = *self.rng.pick(&reachable);
        let effect = match self.rng.below(10) {
            0..3 => FailpointEffect::Crash(CrashLoss::Process),
            3..6 => FailpointEffect::Crash(CrashLoss::Power),
            6..8 if point.can_fail => FailpointEffect::Error,
            _ => FailpointEffect::PowerLossLater,
        };
        (point.name, effect)
    }

    /// Injects a fault that leads to the failpoint, if the plan enables one.
    fn trigger(&mut self, cluster: usize, point: &str) {
        let plan = &self.world.plan;
        let triggers: &[Fault] = match point.split_once('.').map_or(point, |(prefix, _)| prefix) {
            "vote-save" => &[Fault::Transfer],
            "keyring-write" => &[Fault::Rotate],
            "seal-config-write" | "root-key-prepare" => &[Fault::Rekey],
            "generation-write" | "bootstrap-commit" | "wipe" => &[Fault::Roles, Fault::Refill, Fault::Revoke],
            _ => &[],
        };
        let enabled: Vec<Fault> = triggers.iter().copied().filter(|fault| plan.may(*fault)).collect();
        if enabled.is_empty() || (point.starts_with("seal-config") && !accepts_shared_writes(&self.world, cluster)) {
            return;
        }
        let fault = *self.rng.pick(&enabled);
        let fault_run = Self { world: self.world.clone(), clients: self.clients.clone(), rng: Rng::new(self.rng.number(), "lure") };
        tokio::spawn(fault_run.run_boxed(fault));
    }

    /// Requires that the process ends after a panic in Raft.
    async fn check_process_ends(&mut self, host: HostId, point: &str) {
        let (world, starts) = (self.world.clone(), self.world.slot(host).start_count());
        let has_ended = || world.slot(host).start_count() != starts || world.slot(host).running().is_none();
        if world.wait("the process exits", EXIT_TIMEOUT, has_ended).await.is_err() {
            world.fail(format!("{} keeps running after Raft panicked at {point}", trace::name(host)));
        }
    }
}
