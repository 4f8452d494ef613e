//! Everything that a seed determines before the run: cluster sizes, timings, and which faults may happen how often.
//!
//! Swarm testing: each seed disables a random subset of faults and features, because frequent faults mask the effects of rare ones.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::bursts;
use crate::net::HostId;
use crate::rng::Rng;
use jepsen::operators::geography::Location;
use jepsen::operators::script::Script;

/// Faults and operations of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// A process crashes and is restarted.
    Kill,
    /// A machine loses power, and its unsynced writes.
    PowerLoss,
    /// All machines of a cluster lose power at the same time.
    ClusterPowerLoss,
    /// A network partition divides a cluster in two.
    Partition,
    /// One node loses all incoming or all outgoing messages.
    OneWayPartition,
    /// The links between two clusters are cut, in one direction or both.
    ClusterLinks,
    /// Messages are lost and delayed more often.
    BadNetwork,
    /// Syncs are slow.
    SlowDisk,
    /// A write or sync returns an I/O error.
    DiskError,
    /// A disk is full for a while.
    DiskFull,
    /// A disk loses synced data, and is replaced.
    TruncatedLog,
    /// A disk is replaced: a node returns under the same name without data.
    NewDisk,
    /// A wall clock is wrong for a while.
    Clock,
    /// The active node steps down.
    Transfer,
    /// A node is sealed.
    Seal,
    /// Nodes join and are removed.
    Members,
    /// A primary and a secondary switch roles.
    Roles,
    /// The secondary is promoted while a primary exists. At most once in a run.
    Force,
    /// The secondaries are revoked, and admitted again.
    Revoke,
    /// The secondary is disabled, and bootstrapped again.
    Refill,
    /// The encryption key is rotated.
    Rotate,
    /// The unseal key shares are replaced.
    Rekey,
    /// A host crashes or gets an error at a failpoint of the product.
    Failpoint,
    /// The active node is isolated for a while, and becomes active again.
    LeaderReturns,
    /// A standby applies entries slowly, and becomes active.
    SlowApply,
    /// A process is suspended for a while, and doesn't notice.
    Pause,
}

impl Fault {
    /// All faults.
    pub const ALL: [Self; 26] = [
        Self::Kill,
        Self::PowerLoss,
        Self::ClusterPowerLoss,
        Self::Partition,
        Self::OneWayPartition,
        Self::ClusterLinks,
        Self::BadNetwork,
        Self::SlowDisk,
        Self::DiskError,
        Self::DiskFull,
        Self::TruncatedLog,
        Self::NewDisk,
        Self::Clock,
        Self::Transfer,
        Self::Seal,
        Self::Members,
        Self::Roles,
        Self::Force,
        Self::Revoke,
        Self::Refill,
        Self::Rotate,
        Self::Rekey,
        Self::Failpoint,
        Self::LeaderReturns,
        Self::SlowApply,
        Self::Pause,
    ];

    /// Parses the name of a fault. Case is ignored.
    ///
    /// # Errors
    /// If the name is unknown; lists the valid names.
    pub fn named(name: &str) -> Result<Self, String> {
        let fault = Self::ALL.into_iter().find(|fault| format!("{fault:?}").eq_ignore_ascii_case(name));
        fault.ok_or_else(|| format!("{name} is unknown, the faults are {:?}", Self::ALL))
    }

    /// Reports whether the fault needs two clusters.
    fn is_across(self) -> bool {
        matches!(self, Self::ClusterLinks | Self::Roles | Self::Force | Self::Revoke | Self::Refill)
    }

    /// Number of seeds per thousand that enable the fault.
    fn permille(self) -> u64 {
        match self {
            // Rare, because fewer guarantees can be checked after a forced promotion.
            Self::Force => 200,
            Self::Pause => 300,
            _ => 550,
        }
    }
}

/// Delays and losses of messages.
#[derive(Clone, Debug)]
pub struct NetworkConditions {
    /// Within a cluster, in microseconds: from, to.
    pub near: (u64, u64),
    /// Between clusters.
    pub far: (u64, u64),
    /// Number of messages per thousand that must be retransmitted.
    pub loss_permille: u64,
    /// The cluster of each host. Clients are near all clusters.
    pub clusters: Arc<Vec<usize>>,
    /// By cluster; empty if all are in one region.
    pub locations: Arc<Vec<Location>>,
}

impl NetworkConditions {
    pub fn location(&self, cluster: usize) -> Location {
        self.locations.get(cluster).cloned().unwrap_or_default()
    }

    /// Returns the clusters of two hosts, if they differ.
    pub fn line(&self, from: HostId, to: HostId) -> Option<(usize, usize)> {
        let cluster = |host: HostId| self.clusters.get(host.0).copied();
        cluster(from).zip(cluster(to)).filter(|(from, to)| from != to)
    }

    /// Returns the delay of a message.
    pub fn delay(&self, rng: &mut Rng, from: HostId, to: HostId) -> Duration {
        let line = self.line(from, to);
        let distance = line.map_or(Duration::ZERO, |(from, to)| self.location(from).delay_to(&self.location(to)));
        let (low, high) = if line.is_some() { self.far } else { self.near };
        let mut micros = rng.between(low, high);
        // Some messages take much longer.
        if rng.permille(10) {
            micros *= 8;
        }
        distance + Duration::from_micros(micros)
    }
}

/// A host that runs a node.
#[derive(Clone, Debug)]
pub struct Host {
    /// Name of the host: `a1`, `a2`, `b1` …
    pub name: String,
    /// Number of the host's cluster.
    pub cluster: usize,
}

/// The parameters that a seed determines.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed.
    pub seed: u64,
    /// Number of nodes in each cluster.
    pub sizes: Vec<usize>,
    /// Number of nodes of the first cluster's DR secondary, if it has one. That cluster is not in `sizes`, because it serves no clients.
    pub dr_nodes: Option<usize>,
    /// The hosts, in order.
    pub hosts: Vec<Host>,
    /// Network conditions without faults.
    pub conditions: NetworkConditions,
    /// Interval of Raft's heartbeats.
    pub heartbeat: Duration,
    /// Shortest and longest election timeout.
    pub election: (Duration, Duration),
    /// Number of entries between snapshots.
    pub snapshot_entries: u64,
    /// Number of log entries kept behind a snapshot.
    pub log_keep_entries: u64,
    /// Size of the WAL records kept for secondaries, in bytes.
    pub keep_bytes: u64,
    /// Time of a sync, in microseconds: from, to.
    pub sync_micros: (u64, u64),
    /// Time that applying a batch of entries takes, in microseconds: from, to.
    pub apply_micros: (u64, u64),
    /// Factor by which some applies are slower.
    pub apply_stall_times: u64,
    /// Enabled faults.
    pub faults: BTreeSet<Fault>,
    /// Mean time between two faults.
    pub fault_interval: Duration,
    /// Duration of the fault injection.
    pub fault_duration: Duration,
    /// Number of clients of each cluster.
    pub clients: u64,
    /// Number of registers that clients write.
    pub keys: u64,
    /// Longest delay between two requests of a client.
    pub client_delay_max: Duration,
    /// Whether requests are audited.
    pub audits: bool,
    /// Whether row locks are enabled. Without them, only the preconditions of a write protect its rows.
    pub has_row_locks: bool,
    /// Steps of random operators, which replace the scripted scenario.
    pub script: Option<Script>,
    /// Whether the round trips of operations are counted in the sites of the script.
    pub counts_round_trips: bool,
}

impl Plan {
    /// Reports whether the clock of a suspended host stops too, as in a paused virtual machine.
    pub fn stops_clocks(&self) -> bool {
        self.seed.is_multiple_of(2)
    }

    /// Reports whether nodes serve reads under the leader lease, which assumes that clocks run.
    pub fn has_lease_reads(&self) -> bool {
        self.seed % 4 == 1
    }

    /// Creates the plan of `seed`.
    pub fn of(seed: u64) -> Self {
        let mut rng = Rng::new(seed, "plan");
        let sizes = match rng.below(100) {
            0..42 => vec![3],
            42..82 => vec![3, 3],
            82..90 => vec![3, 3, 3],
            _ => vec![5],
        };
        let mut is_enabled = |fault: &Fault| rng.permille(fault.permille());
        let mut faults: BTreeSet<Fault> = Fault::ALL.into_iter().filter(|fault| *fault != Fault::Pause && is_enabled(fault)).collect();
        if faults.contains(&Fault::Force) {
            // With role changes, it would be unknown whose acknowledged writes survive the forced promotion.
            faults.remove(&Fault::Roles);
        }
        // Derived from the seed, not drawn, so that the other decisions of a seed stay the same.
        let dr_nodes = seed.is_multiple_of(8).then_some(1);
        if dr_nodes.is_some() {
            // A DR primary can't be filled with the rows of another cluster.
            faults.remove(&Fault::Refill);
        }
        let spares = if faults.contains(&Fault::Members) { 2 } else { 0 };
        let hosts: Vec<Host> = sizes
            .iter()
            .enumerate()
            .flat_map(|(cluster, size)| (1..=size + spares).map(move |number| (cluster, number)))
            .map(|(cluster, number)| Host { name: format!("{}{number}", ["a", "b", "c"][cluster]), cluster })
            .chain((1..=dr_nodes.unwrap_or(0)).map(|number| Host { name: format!("d{number}"), cluster: sizes.len() }))
            .collect();
        let near = *rng.pick(&[(300, 1500), (1000, 5000), (200, 12_000)]);
        let far = *rng.pick(&[(1000, 4000), (10_000, 40_000), (40_000, 120_000)]);
        let shortest = rng.between(150, 500);
        let compacts_often = rng.permille(600);
        let (snapshot_entries, log_keep_entries) =
            if compacts_often { (rng.between(20, 120), rng.between(1, 40)) } else { (100_000, 100_000) };
        let mut plan = Self {
            seed,
            conditions: NetworkConditions {
                near,
                far,
                loss_permille: *rng.pick(&[0, 0, 2, 10]),
                clusters: Arc::new(hosts.iter().map(|host| host.cluster).collect()),
                locations: Arc::default(),
            },
            heartbeat: Duration::from_millis(rng.between(30, 100).min(shortest / 4)),
            election: (Duration::from_millis(shortest), Duration::from_millis(shortest * 2)),
            snapshot_entries,
            log_keep_entries,
            keep_bytes: *rng.pick(&[2_000, 20_000, 64 << 20]),
            sync_micros: *rng.pick(&[(100, 600), (500, 4000), (2000, 15_000)]),
            fault_interval: Duration::from_millis(rng.between(400, 4000)),
            fault_duration: Duration::from_secs(rng.between(20, 50)),
            clients: rng.between(2, 5),
            keys: rng.between(2, 6),
            client_delay_max: Duration::from_millis(rng.between(20, 300)),
            audits: rng.permille(400),
            has_row_locks: true,
            script: None,
            counts_round_trips: false,
            apply_micros: *rng.pick(&[(0, 0), (0, 0), (50, 3000), (1000, 60_000)]),
            apply_stall_times: *rng.pick(&[10, 50]),
            sizes,
            dr_nodes,
            hosts,
            faults,
        };
        // Drawn last, so that the earlier decisions of a seed stay the same.
        if rng.permille(Fault::Pause.permille()) {
            plan.faults.insert(Fault::Pause);
        }
        plan.has_row_locks = rng.permille(600) || bursts::SEEDS.contains(&seed);
        plan
    }

    /// Creates the plan of `seed` for random operators.
    pub fn of_operators(seed: u64, script: Script) -> Self {
        let mut rng = Rng::new(seed, "sites");
        let sizes: Vec<usize> = (0..script.sites.len()).map(|site| script.nodes(site)).collect();
        let hosts: Vec<Host> = (sizes.iter().zip('a'..).enumerate())
            .flat_map(|(cluster, (size, letter))| (1..=*size).map(move |number| Host { name: format!("{letter}{number}"), cluster }))
            .collect();
        let clusters = Arc::new(hosts.iter().map(|host| host.cluster).collect());
        Self {
            conditions: NetworkConditions {
                near: (300, 1500),
                far: if script.is_distant() { (0, 4000) } else { *rng.pick(&[(1000, 4000), (10_000, 40_000)]) },
                loss_permille: 0,
                clusters,
                locations: Arc::new(script.locations.clone()),
            },
            heartbeat: Duration::from_millis(200),
            election: (Duration::from_millis(800), Duration::from_millis(1600)),
            keep_bytes: *rng.pick(&[20_000, 64 << 20, 64 << 20, 64 << 20]),
            sync_micros: (100, 600),
            apply_micros: (0, 0),
            faults: BTreeSet::new(),
            dr_nodes: None,
            audits: false,
            script: Some(script),
            sizes,
            hosts,
            ..Self::of(seed)
        }
    }

    /// The plan of the gate on round trips. Only row locks let writers of one row share a commit.
    pub fn of_round_trips(seed: u64) -> Self {
        Self {
            counts_round_trips: true,
            has_row_locks: true,
            keep_bytes: 64 << 20,
            ..Self::of_operators(seed, Script::for_round_trips(seed))
        }
    }

    /// Returns the time that passes in one step. Order matters between sites, not microseconds, and long steps are cheap.
    pub fn step(&self) -> Duration {
        Duration::from_millis(if self.script.is_some() { 10 } else { 1 })
    }

    /// Number of the first cluster's DR secondary.
    pub fn dr_secondary(&self) -> Option<usize> {
        self.dr_nodes.map(|_| self.sizes.len())
    }

    /// Number of clusters, including the DR secondary.
    pub fn clusters(&self) -> usize {
        self.sizes.len() + usize::from(self.dr_nodes.is_some())
    }

    /// Reports whether a fault is enabled.
    pub fn may(&self, fault: Fault) -> bool {
        self.faults.contains(&fault) && (!fault.is_across() || self.sizes.len() > 1)
    }

    /// Reports whether another cluster may become the primary.
    pub fn changes_roles(&self) -> bool {
        self.may(Fault::Roles) || self.forces()
    }

    /// Reports whether a secondary may be promoted while a primary exists. That is always the second cluster: writes that only the first
    /// cluster has acknowledged may be lost.
    pub fn forces(&self) -> bool {
        self.may(Fault::Force) || self.script.is_some()
    }

    /// Returns all clusters except `excluded`.
    pub fn clusters_but(&self, excluded: &[usize]) -> Vec<usize> {
        (0..self.sizes.len()).filter(|cluster| !excluded.contains(cluster)).collect()
    }

    /// Returns the initial members of a cluster.
    pub fn first_members(&self, cluster: usize) -> Vec<HostId> {
        self.all_of(cluster).into_iter().take(self.sizes.get(cluster).copied().unwrap_or(usize::MAX)).collect()
    }

    /// Returns all hosts of a cluster, including the spares that join later.
    pub fn all_of(&self, cluster: usize) -> Vec<HostId> {
        (0..self.hosts.len()).filter(|at| self.hosts[*at].cluster == cluster).map(HostId).collect()
    }

    /// In a fifth of the seeds, a spare shares its zone with a member. The only member of a cluster has a lower version than its spare.
    pub fn placement(&self, host: HostId) -> coffer::raft::Placement {
        let cluster = self.hosts[host.0].cluster;
        let Some(&size) = self.sizes.get(cluster).filter(|_| self.script.is_none() && self.seed % 5 == 4) else {
            return Default::default();
        };
        let number = self.all_of(cluster).iter().position(|other| *other == host).unwrap_or(0);
        coffer::raft::Placement {
            zone: format!("zone-{}", number % size),
            version: if size == 1 { number.to_string() } else { String::new() },
        }
    }

    /// Returns the host of the clients, which follows all nodes.
    pub fn clients_host(&self) -> HostId {
        HostId(self.hosts.len())
    }

    /// Returns the names of all hosts. The clients' host is the last one.
    pub fn names(&self) -> Vec<String> {
        self.hosts.iter().map(|host| host.name.clone()).chain(["clients".to_owned()]).collect()
    }
}
