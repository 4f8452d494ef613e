//! Shared state of a simulation: the hosts with their disks and clocks, the network, and commands for the next step.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use coffer::core::Core;
use coffer::raft::Raft;
use coffer::sdk::external::TestConnector;
use coffer::state_machine::AppliedEntry;
use coffer::storage::{MemStore, StateStore};
use coffer::types::{Clock, Timestamp};

use crate::disk::{CrashLoss, Faults, LogFiles, SimDisk};
use crate::failpoints::FailpointPlan;
use crate::invariants::Invariants;
use crate::net::{HostId, Net, now};
use crate::plan::Plan;
use crate::rng::Rng;
use crate::seal::SealSecrets;
use crate::trace;
use jepsen::operators::script::Action;
use jepsen::operators::testbed::SealConfig;

/// Start time of every simulation: 2026-01-01.
const EPOCH_MS: u64 = 1_767_225_600_000;
/// Time after which no stale active node can exist that doesn't know of a revocation.
const REVOKED_WITHIN: Duration = Duration::from_secs(5);

/// The wall clock of a host.
#[derive(Debug, Default)]
pub struct SimClock {
    /// Difference from the correct time, in milliseconds.
    pub offset: AtomicI64,
}

impl Clock for SimClock {
    fn now(&self) -> Timestamp {
        let right = EPOCH_MS + u64::try_from(now().as_millis()).unwrap_or(u64::MAX);
        Timestamp(right.saturating_add_signed(self.offset.load(Ordering::Relaxed)))
    }
}

/// A running node.
#[derive(Clone)]
pub struct Running {
    pub core: Arc<Core>,
    pub raft: Arc<Raft>,
}

/// Everything on the disks of a host at one point in time.
pub struct DiskSnapshot {
    store: MemStore,
    log: LogFiles,
    /// Real files, by their path in the host's folder.
    files: Vec<(PathBuf, Vec<u8>)>,
}

/// A host, whether or not its node runs.
pub struct Slot {
    pub id: HostId,
    pub cluster: usize,
    /// Folder for real files: snapshots and the node's identity.
    pub folder: PathBuf,
    pub disk: SimDisk,
    pub clock: Arc<SimClock>,
    /// The log has lost synced data, so the node must not start.
    pub has_lost_log: AtomicBool,
    /// The next start recovers the node as the only member of its cluster, as `operator raft recover` does.
    pub recovers: AtomicBool,
    /// The seals in the configuration of the next start.
    pub seals: Mutex<SealConfig>,
    /// A fault was injected, so the process may end by itself.
    pub is_doomed: AtomicBool,
    /// The process is suspended.
    pub is_held: AtomicBool,
    /// Additional delay of applying entries, in milliseconds.
    pub apply_delay_ms: AtomicU64,
    state: Mutex<SlotState>,
}

struct SlotState {
    store: Arc<MemStore>,
    running: Option<Running>,
    starts: u64,
    should_run: bool,
    rng: Rng,
}

impl Slot {
    /// Reports whether the host should run.
    pub fn should_run(&self) -> bool {
        self.state().should_run
    }
    /// Sets whether the host should run.
    pub fn set_should_run(&self, should_run: bool) {
        self.state().should_run = should_run;
    }
    fn state(&self) -> MutexGuard<'_, SlotState> {
        self.state.lock().expect("no holder of this lock panics")
    }
    /// The replicated state.
    pub fn store(&self) -> Arc<MemStore> {
        self.state().store.clone()
    }
    /// The running node.
    pub fn running(&self) -> Option<Running> {
        self.state().running.clone()
    }
    /// Sets the running node.
    pub fn set_running(&self, running: Running) {
        self.state().running = Some(running);
    }
    /// Returns the number of the next start, which selects its random numbers.
    pub fn next_start(&self) -> u64 {
        let mut state = self.state();
        state.starts += 1;
        state.starts
    }
    /// Number of starts.
    pub fn start_count(&self) -> u64 {
        self.state().starts
    }
    /// Records that the node has ended, and applies the loss to its disks.
    pub fn ended(&self, loss: CrashLoss) {
        self.is_doomed.store(false, Ordering::Relaxed);
        self.is_held.store(false, Ordering::Relaxed);
        let mut state = self.state();
        state.running = None;
        let pending = state.store.pending() as u64;
        // The state machine has no log of its own: a process crash also loses commits that were not flushed.
        let durable = usize::try_from(state.rng.between(0, pending)).expect("at most the number of pending commits");
        state.store = Arc::new(state.store.crash(durable));
        drop(state);
        self.disk.end(loss);
    }
    /// Copies the disks, as a snapshot of a virtual machine does.
    pub fn snapshot(&self) -> DiskSnapshot {
        let files = files_below(&self.folder).into_iter().map(|file| {
            let bytes = std::fs::read(&file).expect("the simulation's files are readable");
            (file, bytes)
        });
        DiskSnapshot { store: self.store().crash(usize::MAX), log: self.disk.snapshot(), files: files.collect() }
    }
    /// Rolls the disks of a stopped host back.
    pub fn restore(&self, snapshot: &DiskSnapshot) {
        self.wipe();
        self.state().store = Arc::new(snapshot.store.crash(usize::MAX));
        self.disk.restore(&snapshot.log);
        for (file, bytes) in &snapshot.files {
            let folder = file.parent().expect("a file is in a folder");
            std::fs::create_dir_all(folder).and_then(|()| std::fs::write(file, bytes)).expect("the simulation's files are writable");
        }
    }
    /// Deletes all data of the host.
    pub fn wipe(&self) {
        self.has_lost_log.store(false, Ordering::Relaxed);
        self.is_held.store(false, Ordering::Relaxed);
        let mut state = self.state();
        state.running = None;
        state.store = Arc::new(MemStore::new());
        drop(state);
        self.disk.wipe();
        if self.folder.exists() {
            std::fs::remove_dir_all(&self.folder).expect("the simulation's folders can be removed");
        }
    }
}

fn files_below(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    entries.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

/// A command for the next step.
#[derive(Clone, Copy, Debug)]
pub enum HostCommand {
    /// The process crashes and is restarted.
    End(HostId, CrashLoss),
    /// The process is stopped and stays down.
    Down(HostId, CrashLoss),
    Start(HostId),
    /// Starts a host that should not run: it is not a member of its cluster.
    Invite(HostId),
    /// Stops the process and deletes all data.
    Wipe(HostId),
    /// Suspends or resumes the process.
    Hold(HostId, bool),
}

/// A simulation, shared by all hosts.
pub struct Simulation {
    pub plan: Plan,
    pub net: Net,
    pub slots: Vec<Slot>,
    pub names: Arc<Vec<String>>,
    pub invariants: Mutex<Invariants>,
    /// Audit file of all nodes, if the plan enables auditing.
    pub audit_file: PathBuf,
    /// All faults were undone, and no new ones may start.
    pub is_healed: AtomicBool,
    /// A replication role is being changed.
    pub is_changing_roles: AtomicBool,
    /// Position of the last WAL record that any node committed, by cluster.
    pub highest_wal: Vec<AtomicU64>,
    /// Members or disks are being changed, by cluster.
    pub is_changing: Vec<AtomicBool>,
    /// The single forced promotion of a run has begun.
    pub has_forced_promotion: AtomicBool,
    /// Unseal keys and root tokens of all clusters.
    pub seal_secrets: Mutex<SealSecrets>,
    /// For each cluster: how often response checks were suspended, and whether they are enabled.
    trust_epoch: Mutex<Vec<(u64, bool)>>,
    /// Clusters with a local mount at a path where the primary has a shared one, and their `trust_epoch` at creation.
    pub shadowed_mounts: Mutex<Vec<(usize, u64)>>,
    /// Revoked secondaries, and when they were revoked.
    revoked: Mutex<BTreeMap<String, Duration>>,
    commands: Mutex<VecDeque<HostCommand>>,
    /// Random delays of applying entries.
    applying: Mutex<Rng>,
    /// Armed failpoints, see `failpoints`.
    pub failpoint_plans: Mutex<Vec<FailpointPlan>>,
    failures: Mutex<Vec<String>>,
    /// Number of injected faults, by kind.
    pub fault_counts: Mutex<BTreeMap<&'static str, u64>>,
    /// Actions of random operators that took effect, in order.
    pub actions: Mutex<Vec<Action>>,
    /// External systems, which all hosts reach.
    pub connector: Arc<TestConnector>,
    /// Receives the cluster, the store and the entries of each commit.
    pub commit_observer: OnceLock<Box<dyn Fn(usize, &MemStore, &[AppliedEntry]) + Send + Sync>>,
}

impl Simulation {
    /// Creates the simulation of `plan`. Real files are stored in `folder`.
    pub fn new(plan: Plan, folder: &std::path::Path) -> Arc<Self> {
        let net = Net::new(plan.conditions.clone(), Rng::new(plan.seed, "net"));
        let faults = Faults {
            sync_micros: plan.sync_micros,
            stall_permille: 2,
            fails_next: false,
            is_full: false,
            hangs_until: Duration::ZERO,
            sync_delay: Duration::ZERO,
        };
        let slots = plan.hosts.iter().enumerate().map(|(at, host)| Slot {
            id: HostId(at),
            cluster: host.cluster,
            folder: folder.join(&host.name),
            disk: SimDisk::new(faults.clone(), Rng::new(plan.seed, &format!("disk {}", host.name))),
            clock: Arc::new(SimClock { offset: plan.conditions.location(host.cluster).skew_ms.into() }),
            has_lost_log: AtomicBool::new(false),
            recovers: AtomicBool::new(false),
            seals: Mutex::default(),
            is_doomed: AtomicBool::new(false),
            is_held: AtomicBool::new(false),
            apply_delay_ms: AtomicU64::new(0),
            state: Mutex::new(SlotState {
                store: Arc::new(MemStore::new()),
                running: None,
                starts: 0,
                should_run: plan.first_members(host.cluster).contains(&HostId(at)),
                rng: Rng::new(plan.seed, &format!("state {}", host.name)),
            }),
        });
        let slots = slots.collect();
        let names = Arc::new(plan.names());
        let applying = Mutex::new(Rng::new(plan.seed, "applying"));
        let highest_wal = (0..plan.clusters()).map(|_| AtomicU64::new(0)).collect();
        let is_changing = (0..plan.clusters()).map(|_| AtomicBool::new(false)).collect();
        let trust_epoch = vec![(0, true); plan.clusters()].into();
        let invariants = Mutex::new(Invariants::new(&plan));
        Arc::new(Self {
            net,
            slots,
            names,
            invariants,
            audit_file: folder.join("audit.log"),
            plan,
            is_healed: AtomicBool::new(false),
            is_changing_roles: AtomicBool::new(false),
            highest_wal,
            is_changing,
            has_forced_promotion: AtomicBool::new(false),
            seal_secrets: Mutex::default(),
            trust_epoch,
            shadowed_mounts: Mutex::default(),
            revoked: Mutex::default(),
            commands: Mutex::default(),
            applying,
            failpoint_plans: Mutex::default(),
            failures: Mutex::default(),
            fault_counts: Mutex::default(),
            actions: Mutex::default(),
            connector: Arc::default(),
            commit_observer: OnceLock::new(),
        })
    }

    /// Returns a host.
    pub fn slot(&self, host: HostId) -> &Slot {
        &self.slots[host.0]
    }

    /// Returns the hosts of a cluster that should run.
    pub fn expected_hosts(&self, cluster: usize) -> Vec<HostId> {
        self.plan.all_of(cluster).into_iter().filter(|host| self.slot(*host).should_run()).collect()
    }

    /// Returns the API address of a host.
    pub fn api_addr(&self, host: HostId) -> String {
        format!("http://{}:8200", self.names[host.0])
    }

    /// Crashes a host, and restarts it after `down` if it should run.
    pub async fn restart_host(&self, host: HostId, loss: CrashLoss, down: Duration) {
        self.send_command(HostCommand::Down(host, loss));
        tokio::time::sleep(down).await;
        if self.slot(host).should_run() {
            self.send_command(HostCommand::Start(host));
        }
    }

    /// Returns the delay of applying the next entries.
    pub fn apply_delay(&self) -> Duration {
        let late = trace::host().map_or(0, |host| self.slot(host).apply_delay_ms.load(Ordering::Relaxed));
        let late = Duration::from_millis(late);
        let (least, most) = self.plan.apply_micros;
        let mut rng = self.applying.lock().expect("no holder of this lock panics");
        if most == 0 {
            return late;
        }
        // Some applies are slower.
        let stall = if rng.permille(20) { self.plan.apply_stall_times } else { 1 };
        late + Duration::from_micros(rng.between(least, most) * stall)
    }

    /// Reports whether the host's node has stopped within this step.
    pub fn is_ending(&self, host: HostId) -> bool {
        self.slot(host).running().is_some() && !self.net.listens(host)
    }

    /// Queues a command for the next step.
    pub fn send_command(&self, command: HostCommand) {
        self.commands.lock().expect("no holder of this lock panics").push_back(command);
    }

    /// Takes the commands for the next step.
    pub fn take_commands(&self) -> Vec<HostCommand> {
        self.commands.lock().expect("no holder of this lock panics").drain(..).collect()
    }

    /// Records that the nodes of a cluster continue from an earlier state and write a different history.
    pub fn rolled_back(&self, cluster: usize) {
        let hosts = self.plan.all_of(cluster);
        let highest_wal = hosts.iter().map(|host| self.slot(*host).store().positions().performance.wal.0).max().unwrap_or(0);
        self.highest_wal[cluster].store(highest_wal, Ordering::Relaxed);
        self.invariants.lock().expect("no holder of this lock panics").rolled_back(cluster, &hosts);
    }

    /// Records a failure.
    pub fn fail(&self, reason: String) {
        trace::line(format_args!("FAILED {reason}"));
        self.failures.lock().expect("no holder of this lock panics").push(reason);
    }

    /// Returns all failures.
    pub fn failures(&self) -> Vec<String> {
        self.failures.lock().expect("no holder of this lock panics").clone()
    }

    /// Stops checking a cluster's responses: from now on, it may lose acknowledged writes.
    pub fn suspend_checks(&self, cluster: usize) {
        let mut trust_epoch = self.trust_epoch.lock().expect("no holder of this lock panics");
        trust_epoch[cluster] = (trust_epoch[cluster].0 + 1, false);
    }

    /// Resumes checking a cluster's responses.
    pub fn resume_checks(&self, cluster: usize) {
        self.trust_epoch.lock().expect("no holder of this lock panics")[cluster].1 = true;
    }

    /// Returns a number that stays the same while a cluster's responses are checked, or `None` while they aren't.
    pub fn trust_epoch(&self, cluster: usize) -> Option<u64> {
        let (number, is_trusted) = self.trust_epoch.lock().expect("no holder of this lock panics")[cluster];
        is_trusted.then_some(number)
    }

    /// Reports whether a cluster's responses have been checked since `belief` was returned.
    pub fn is_still_trusted(&self, cluster: usize, trust_epoch: Option<u64>) -> bool {
        trust_epoch.is_some() && trust_epoch == self.trust_epoch(cluster)
    }

    /// Records a successful revocation.
    pub fn record_revocation(&self, id: String) {
        self.revoked.lock().expect("no holder of this lock panics").entry(id).or_insert_with(now);
    }

    /// Fails if a secondary is admitted although its revocation must be known to every active node.
    pub fn check_admission(&self, id: &str) {
        let revoked = self.revoked.lock().expect("no holder of this lock panics").get(id).copied();
        if let Some(at) = revoked.filter(|at| now() > *at + REVOKED_WITHIN) {
            self.fail(format!("secondary {id} was admitted, although it was revoked at {} ms", at.as_millis()));
        }
    }

    /// Sets the observer of commits, once.
    pub fn observe_commits(&self, observer: impl Fn(usize, &MemStore, &[AppliedEntry]) + Send + Sync + 'static) {
        assert!(self.commit_observer.set(Box::new(observer)).is_ok(), "a simulation has one observer");
    }

    /// Counts an injected fault.
    pub fn count_fault(&self, what: &'static str) {
        *self.fault_counts.lock().expect("no holder of this lock panics").entry(what).or_default() += 1;
    }

    /// Waits until `holds` returns true.
    ///
    /// # Errors
    /// With `what`, if `timeout` expires.
    pub async fn wait(&self, what: &str, timeout: Duration, mut holds: impl FnMut() -> bool) -> Result<(), String> {
        let end = now() + timeout;
        while !holds() {
            if now() > end {
                return Err(format!("timed out after {} s, waiting until {what}", timeout.as_secs()));
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }
}
