//! Fault injection: starts faults, several at a time, and ends each after a while; then repairs everything.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use coffer::state_machine::{PrimaryState, ReplicationRole};
use coffer::storage::StateStore;
use serde_json::{Value, json};

use crate::clients::Clients;
use crate::disk::CrashLoss;
use crate::net::{HostId, now};
use crate::operator::{active, role, send_request};
use crate::plan::{Fault, NetworkConditions};
use crate::rng::Rng;
use crate::world::{HostCommand, Simulation};
use crate::{revoked_secondaries, roles, seal, trace};

/// Injects faults for as long as the plan specifies.
pub async fn run(world: &Arc<Simulation>, clients: &Arc<Clients>) {
    let plan = &world.plan;
    let mut rng = Rng::new(plan.seed, "nemesis");
    let end = now() + plan.fault_duration;
    let faults: Vec<Fault> = plan.faults.iter().copied().collect();
    let interval = u64::try_from(plan.fault_interval.as_millis()).unwrap_or(1000);
    while now() < end {
        tokio::time::sleep(Duration::from_millis(rng.between(interval / 4, interval * 7 / 4))).await;
        if faults.is_empty() {
            continue;
        }
        let fault = *rng.pick(&faults);
        trace::line(format_args!("nemesis: {fault:?}"));
        let fault_run = FaultRun { world: world.clone(), clients: clients.clone(), rng: Rng::new(rng.number(), "act") };
        // Concurrent, so that a long fault doesn't delay the others.
        tokio::spawn(fault_run.run(fault));
    }
}

/// Ends all faults and starts all nodes.
pub async fn heal(world: &Arc<Simulation>) {
    world.is_healed.store(true, Ordering::Relaxed);
    world.net.heal();
    world.net.change(NetworkConditions { loss_permille: 0, ..world.plan.conditions.clone() });
    for slot in &world.slots {
        slot.disk.set_faults(|faults| {
            (faults.fails_next, faults.is_full, faults.stall_permille) = (false, false, 0);
            faults.sync_micros = world.plan.sync_micros;
        });
        slot.clock.offset.store(0, Ordering::Relaxed);
        slot.apply_delay_ms.store(0, Ordering::Relaxed);
        world.send_command(HostCommand::Hold(slot.id, false));
        if slot.should_run() {
            world.send_command(HostCommand::Start(slot.id));
        }
    }
}

/// A fault that is being injected.
pub struct FaultRun {
    pub world: Arc<Simulation>,
    pub clients: Arc<Clients>,
    pub rng: Rng,
}

impl FaultRun {
    /// Sleeps for a random time between the limits.
    pub async fn pause(&mut self, least_ms: u64, most_ms: u64) {
        tokio::time::sleep(Duration::from_millis(self.rng.between(least_ms, most_ms))).await;
    }

    fn cluster(&mut self) -> usize {
        self.rng.index(self.world.plan.sizes.len())
    }

    /// Selects a host to break: the active node half of the time, else any node.
    pub fn victim(&mut self, cluster: usize) -> HostId {
        let wanted = self.world.expected_hosts(cluster);
        match active(&self.world, cluster) {
            Some(active) if self.rng.permille(500) => active,
            _ => *self.rng.pick(&wanted),
        }
    }

    /// Reports whether a cluster can lose another host and still have a majority.
    pub fn can_spare(&self, cluster: usize) -> bool {
        let wanted = self.world.expected_hosts(cluster);
        let up =
            wanted.iter().filter(|host| self.world.net.listens(**host) && !self.world.slot(**host).is_held.load(Ordering::Relaxed)).count();
        up > wanted.len() / 2 + 1
    }

    /// Like `run`, but boxed, for faults that trigger other faults.
    pub fn run_boxed(self, fault: Fault) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(self.run(fault))
    }

    async fn run(mut self, fault: Fault) {
        let cluster = self.cluster();
        self.run_in(cluster, fault).await;
    }

    /// Injects a fault into `cluster`, and ends it after a while.
    pub async fn run_in(mut self, cluster: usize, fault: Fault) {
        // The last fault may be spawned just when everything is repaired.
        if self.world.is_healed.load(Ordering::Relaxed) {
            return;
        }
        let world = self.world.clone();
        match fault {
            Fault::Kill | Fault::PowerLoss => {
                let (host, loss) = (self.victim(cluster), if fault == Fault::Kill { CrashLoss::Process } else { CrashLoss::Power });
                // Rarely break the majority: without one, nothing else can be tested.
                if !self.can_spare(cluster) && !self.rng.permille(100) {
                    return;
                }
                world.count_fault(if fault == Fault::Kill { "kill" } else { "power" });
                world.restart_host(host, loss, Duration::from_millis(self.rng.between(200, 5000))).await;
            }
            Fault::ClusterPowerLoss => {
                if !self.rng.permille(300) {
                    return;
                }
                world.count_fault("blackout");
                let hosts = self.world.expected_hosts(cluster);
                for host in &hosts {
                    world.send_command(HostCommand::Down(*host, CrashLoss::Power));
                }
                self.pause(500, 3000).await;
                for host in hosts.into_iter().filter(|host| world.slot(*host).should_run()) {
                    world.send_command(HostCommand::Start(host));
                    self.pause(0, 400).await;
                }
            }
            Fault::Partition => {
                let mut hosts = world.plan.all_of(cluster);
                self.rng.shuffle(&mut hosts);
                if let Some(active) = active(&world, cluster).filter(|_| self.rng.permille(500)) {
                    hosts.retain(|host| *host != active);
                    hosts.insert(0, active);
                }
                let (left, right) = hosts.split_at(self.rng.index(hosts.len() - 1) + 1);
                let pairs: Vec<(HostId, HostId)> = left.iter().flat_map(|a| right.iter().flat_map(move |b| [(*a, *b), (*b, *a)])).collect();
                self.cut_temporarily("split", pairs).await;
            }
            Fault::OneWayPartition => {
                let victim = self.victim(cluster);
                let others = world.plan.all_of(cluster).into_iter().filter(|host| *host != victim);
                let is_incoming = self.rng.permille(500);
                let pairs = others.map(|other| if is_incoming { (other, victim) } else { (victim, other) }).collect();
                self.cut_temporarily("one way", pairs).await;
            }
            Fault::ClusterLinks => {
                if world.plan.sizes.len() < 2 {
                    return;
                }
                let first = self.cluster();
                let second = *self.rng.pick(&world.plan.clusters_but(&[first]));
                let (first_hosts, second_hosts) = (world.plan.all_of(first), world.plan.all_of(second));
                let way = self.rng.below(3);
                let pairs = first_hosts.iter().flat_map(|a| {
                    second_hosts.iter().flat_map(move |b| match way {
                        0 => vec![(*a, *b), (*b, *a)],
                        1 => vec![(*a, *b)],
                        _ => vec![(*b, *a)],
                    })
                });
                let pairs = pairs.collect();
                self.cut_temporarily("between", pairs).await;
            }
            Fault::BadNetwork => {
                world.count_fault("storm");
                let calm = &world.plan.conditions;
                let storm = NetworkConditions {
                    near: (calm.near.0, calm.near.1 * self.rng.between(3, 15)),
                    far: (calm.far.0, calm.far.1 * self.rng.between(2, 6)),
                    loss_permille: self.rng.between(10, 150),
                    ..calm.clone()
                };
                world.net.change(storm);
                self.pause(500, 5000).await;
                world.net.change(world.plan.conditions.clone());
            }
            Fault::SlowDisk => {
                world.count_fault("slow disk");
                let slot = world.slot(self.victim(cluster));
                let (low, high) = world.plan.sync_micros;
                let times = self.rng.between(5, 60);
                slot.disk.set_faults(|faults| faults.sync_micros = (low * times, high * times));
                self.pause(500, 6000).await;
                slot.disk.set_faults(|faults| faults.sync_micros = (low, high));
            }
            Fault::DiskError => {
                if self.can_spare(cluster) {
                    world.count_fault("disk error");
                    let host = self.victim(cluster);
                    world.slot(host).disk.set_faults(|faults| faults.fails_next = true);
                }
            }
            Fault::DiskFull => {
                if self.can_spare(cluster) {
                    world.count_fault("disk full");
                    let slot = world.slot(self.victim(cluster));
                    slot.disk.set_faults(|faults| faults.is_full = true);
                    self.pause(500, 6000).await;
                    slot.disk.set_faults(|faults| faults.is_full = false);
                }
            }
            Fault::TruncatedLog | Fault::NewDisk => self.replace_disk(cluster, fault == Fault::TruncatedLog).await,
            Fault::Clock => {
                world.count_fault("clock");
                let slot = world.slot(self.victim(cluster));
                let far = if self.rng.permille(200) { 600_000 } else { 30_000 };
                let off = i64::try_from(self.rng.between(0, 2 * far)).unwrap_or(0) - i64::try_from(far).unwrap_or(0);
                slot.clock.offset.store(off, Ordering::Relaxed);
                self.pause(1000, 15_000).await;
                slot.clock.offset.store(0, Ordering::Relaxed);
            }
            Fault::Transfer => self.send_to_active(cluster, "transfer", "sys/step-down", json!({})).await,
            Fault::Seal => self.send_to_active(cluster, "seal", "sys/seal", json!({})).await,
            Fault::Rotate => {
                let primary = writable_cluster(&world).unwrap_or(0);
                // Two concurrent requests: at most one may rotate the key first.
                let rotate = || self.send_to_active(primary, "rotate", "sys/rotate", json!({}));
                tokio::join!(rotate(), rotate());
            }
            Fault::Members => self.change_members(cluster).await,
            Fault::Failpoint => self.inject_failpoint(cluster).await,
            Fault::LeaderReturns => self.isolate_active_node(cluster).await,
            Fault::SlowApply => self.delay_apply(cluster).await,
            Fault::Pause => self.pause_process(cluster).await,
            Fault::Roles | Fault::Force | Fault::Revoke | Fault::Refill => {
                // One change at a time.
                if world.plan.sizes.len() < 2 || world.is_changing_roles.swap(true, Ordering::Relaxed) {
                    return;
                }
                let primary = (0..world.plan.sizes.len())
                    .find(|cluster| matches!(role(&world, *cluster), Some(ReplicationRole::Primary { state: PrimaryState::Active, .. })));
                if let Some(primary) = primary {
                    let secondary = *self.rng.pick(&world.plan.clusters_but(&[primary]));
                    self.change_roles(fault, primary, secondary).await;
                }
                world.is_changing_roles.store(false, Ordering::Relaxed);
            }
            Fault::Rekey => {
                if let Some(primary) = writable_cluster(&world)
                    && self.can_spare(primary)
                {
                    seal::rekey(&world, primary, &mut self.rng).await;
                }
            }
        }
    }

    async fn change_roles(&mut self, fault: Fault, primary: usize, secondary: usize) {
        let (world, clients) = (&self.world, &self.clients);
        match fault {
            Fault::Roles => roles::swap(world, primary, secondary).await,
            Fault::Force if primary == 0 && secondary == 1 && !world.has_forced_promotion.swap(true, Ordering::Relaxed) => {
                roles::force_failover(world, clients, primary, secondary, &mut self.rng).await;
            }
            Fault::Revoke => revoked_secondaries::revoke_and_readmit(world, primary, &mut self.rng).await,
            Fault::Refill => roles::refill(world, clients, primary, secondary, &mut self.rng).await,
            _ => {}
        }
    }

    /// Cuts the links from the first to the second host of each pair, for a random time.
    pub async fn cut_temporarily(&mut self, what: &'static str, pairs: Vec<(HostId, HostId)>) {
        self.world.count_fault(what);
        trace::line(format_args!("cut {pairs:?}"));
        cut(&self.world, &pairs, true);
        self.pause(300, 8000).await;
        cut(&self.world, &pairs, false);
        trace::line(format_args!("restored {pairs:?}"));
    }

    pub async fn send_to_active(&self, cluster: usize, what: &'static str, path: &str, body: Value) {
        // A fault with several steps may still be running when everything is repaired.
        if self.world.is_healed.load(Ordering::Relaxed) {
            return;
        }
        let Some(host) = active(&self.world, cluster) else { return };
        // Errors are expected here: later checks inspect the cluster's state.
        if matches!(send_request(&self.world, host, "PUT", path, &self.world.root(cluster), &body).await, Ok((200..300, _))) {
            self.world.count_fault(what);
        }
    }
}

/// Returns all links between a host and the others of its cluster, in both directions.
pub fn links_of(world: &Simulation, host: HostId) -> Vec<(HostId, HostId)> {
    let others = world.plan.all_of(world.slot(host).cluster).into_iter().filter(|other| *other != host);
    others.flat_map(|other| [(host, other), (other, host)]).collect()
}

/// Cuts the links from the first to the second host of each pair, or restores them if `is_cut` is false.
pub fn cut(world: &Simulation, pairs: &[(HostId, HostId)], is_cut: bool) {
    pairs.iter().for_each(|(from, to)| world.net.cut(*from, *to, is_cut));
}

/// Returns the first cluster that accepts shared writes.
pub fn writable_cluster(world: &Simulation) -> Option<usize> {
    (0..world.plan.sizes.len()).find(|cluster| accepts_shared_writes(world, *cluster))
}

/// Reports whether the cluster accepts shared writes: it is a primary that was not replaced, or has no replication.
pub fn accepts_shared_writes(world: &Simulation, cluster: usize) -> bool {
    !matches!(
        role(world, cluster),
        Some(ReplicationRole::Secondary { .. } | ReplicationRole::Primary { state: PrimaryState::Demoting | PrimaryState::Fenced(_), .. })
            | None
    ) && active(world, cluster).is_some_and(|host| world.slot(host).store().role().may_write(coffer::types::Scope::Shared))
}
