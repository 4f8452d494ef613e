//! Starts this node's part of the Raft group.
//!
//! A node may start before the group exists. Then it serves its [`super::network::transport::Receiver`], and waits for a leader to add it or for
//! [`super::Consensus::bootstrap`]. Not here: the running group (`handle`).

use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, Notify, RwLock, watch};
use tokio::time::Instant;

use super::apply::adapter::{StateMachine, stored_state};
use super::apply::compaction::Compaction;
use super::apply::snapshot::SnapshotStore;
use super::clocks::{ClockComparison, ClockReport};
use super::config::{config, heartbeat_timeout};
use super::handle::Raft;
use super::leader::fast_election::{FastElection, campaign_until_led};
use super::leader::latency::LatencyMonitor;
use super::leader::lease::LeaderLease;
use super::leader::quorum::Quorum;
use super::leader::quorum_rounds::QuorumRounds;
use super::leader::read_index::{FollowerReads, LeaderReads};
use super::log::disk::{LogFileSystem, SystemDisk};
use super::log::file::{FORMAT, unsupported_format};
use super::log::{self, LOG, LogStore};
use super::membership::announce::Announcer;
use super::membership::catch_up::CatchUp;
use super::membership::watcher;
use super::network::Network;
use super::network::addresses::Addresses;
use super::network::coalescing::AppendCoalescer;
use super::network::contact::{LeaderLastSeen, RoundTrips};
use super::network::receiver::GatedReceiver;
use super::network::transport::Transport;
use super::recovery::apply_peers_file;
use super::recovery::fence::Fence;
use super::recovery::unrecovered_writes::{UnrecoveredWrites, recovery_points};
use super::release::ReleaseGate;
use super::types::Types;
use super::{ApplyObserver, Member, RaftStatus};
use coffer_pool::run_blocking;
use coffer_storage::StateStore;
use coffer_telemetry::LogRateLimit;
use coffer_types::{Clock, NodeId, SystemClock};

/// Configuration of this node's part in the group.
#[derive(Clone)]
pub struct RaftConfig {
    /// This node.
    pub node_id: NodeId,
    /// Addresses of this node, announced if the membership has others. `None` where they never change.
    pub member: Option<Member>,
    /// Hosts and API ports of `retry_join`, where a node that has moved searches for members that have moved too.
    pub api_hosts: Vec<(String, u16)>,
    /// Folder of the log, the vote and snapshots; created if missing. The state is stored elsewhere (`storage`).
    pub folder: PathBuf,
    /// File system of the log.
    pub disk: Arc<dyn LogFileSystem>,
    /// The wall clock, which is only compared with those of the others.
    pub clock: Arc<dyn Clock>,
    /// Interval of heartbeats.
    pub heartbeat_interval: Duration,
    /// Shortest and longest election timeout. The longest is also the length of the leader lease.
    pub election_timeout: (Duration, Duration),
    /// Whether the leader serves reads under its lease, without a message. Then a stopped clock, as in a paused virtual machine, can make
    /// reads stale.
    pub lease_reads: bool,
    /// A snapshot is taken after this number of entries,
    pub snapshot_entries: u64,
    /// or after this number of bytes.
    pub snapshot_bytes: u64,
    /// Number of entries kept behind the last snapshot, so that a node that was away needs no snapshot.
    pub log_keep_entries: u64,
    /// Maximum size of these entries, in bytes.
    pub log_keep_bytes: u64,
}

impl RaftConfig {
    /// Returns the configuration of a server.
    pub fn new(node_id: NodeId, folder: impl Into<PathBuf>) -> Self {
        Self {
            node_id,
            member: None,
            api_hosts: Vec::new(),
            folder: folder.into(),
            disk: Arc::new(SystemDisk),
            clock: Arc::new(SystemClock),
            heartbeat_interval: Duration::from_millis(100),
            election_timeout: (Duration::from_millis(300), Duration::from_millis(500)),
            lease_reads: false,
            snapshot_entries: 100_000,
            snapshot_bytes: 256 * 1024 * 1024,
            log_keep_entries: 100_000,
            log_keep_bytes: 512 * 1024 * 1024,
        }
    }
}

/// Error of starting this node's part of the group.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The log or the state cannot be read.
    #[error("{action}")]
    Io {
        /// The action that failed.
        action: &'static str,
        /// The system's error.
        #[source]
        source: std::io::Error,
    },
    /// Another version of Coffer wrote the log.
    #[error(
        "the raft log has format {found} and this build reads format {FORMAT}: another version of Coffer wrote this data folder; \
         start that version, or remove this node from the cluster, clear its data folder and join it again"
    )]
    Format {
        /// Format of the log.
        found: u8,
    },
    /// The log lost entries or votes that this node had acknowledged: the node must not vote again under this name.
    #[error(
        "the raft log ends at entry {found} and has lost entries or votes that this node acknowledged (its state is at entry {applied}): \
         remove this node from the cluster, clear its data folder and join it again"
    )]
    LogTooShort {
        /// Last entry of the log.
        found: u64,
        /// Last applied entry of the state.
        applied: u64,
    },
    /// The group can't continue with the members in `peers.json`, or there is no group.
    #[error("{0}")]
    Members(String),
    /// An error of openraft.
    #[error("start raft: {0}")]
    Raft(String),
}

struct OpenStorage {
    log: LogStore,
    snapshot_store: Arc<SnapshotStore>,
    catch_up: Arc<CatchUp>,
    state_machine: StateMachine,
}

/// Recovers the log and the snapshots.
async fn open_storage(
    options: &RaftConfig,
    store: &Arc<dyn StateStore>,
    observer: Arc<dyn ApplyObserver>,
) -> Result<OpenStorage, StartError> {
    let io = |action: &'static str| move |source: std::io::Error| StartError::Io { action, source };
    let foreign = unsupported_format(&*options.disk, &options.folder.join(LOG)).map_err(io("open the raft log"))?;
    if let Some(found) = foreign {
        return Err(StartError::Format { found });
    }
    if let Some(peers) = apply_peers_file(options, &**store).await? {
        let peers: Vec<&str> = peers.iter().map(|peer| peer.member.name.as_str()).collect();
        tracing::warn!(?peers, "applied and removed peers.json: the cluster now consists of these members");
    }
    let (applied, _) = stored_state(&**store).map_err(io("read the last applied entry"))?;
    let (folder, disk) = (options.folder.clone(), options.disk.clone());
    let opened = run_blocking(move || -> Result<(LogStore, SnapshotStore), StartError> {
        std::fs::create_dir_all(&folder).map_err(io("create the raft folder"))?;
        Ok((log::open(&disk, &folder, applied)?, SnapshotStore::open(&folder).map_err(io("open the snapshots"))?))
    });
    let (log, snapshot_store) = opened.await.map_err(|error| StartError::Raft(error.to_string()))??;
    let (log_control, snapshot_store) = (log.control(), Arc::new(snapshot_store));
    let catch_up = CatchUp::load(&options.folder, log_control.clone()).map_err(io("read the progress of joining"))?;
    let catch_up = Arc::new(catch_up);
    let state_machine = StateMachine::open(store.clone(), observer, snapshot_store.clone(), log_control.space.clone());
    let state_machine = state_machine.map_err(io("read the state"))?;
    // The process may have died between installing a snapshot of its leader and taking one of its own. The log doesn't connect an older
    // snapshot to the state, so a node that received that one would request entries that are missing.
    if let (Some(applied), Some(shelved)) = (applied, snapshot_store.current())
        && !log_control.contains_range(shelved.meta.last_log_id, applied)
    {
        state_machine.take().await.map_err(io("take a snapshot"))?;
        tracing::info!(%applied, "took a snapshot, because the log does not reach back to the last one");
    }
    Ok(OpenStorage { log, snapshot_store, catch_up, state_machine })
}

/// Recovers the log, applies all entries that are known to be committed, and starts Raft.
///
/// # Errors
/// See [`StartError`].
pub async fn start(
    options: RaftConfig,
    store: Arc<dyn StateStore>,
    transport: Arc<dyn Transport>,
    observer: Arc<dyn ApplyObserver>,
) -> Result<Raft, StartError> {
    let config = Arc::new(config(&options)?);
    let OpenStorage { log, snapshot_store, catch_up, state_machine } = open_storage(&options, &store, observer).await?;
    let (log_control, last_applied) = (log.control(), state_machine.watch_applied());
    let me = options.node_id.0;
    let removal_notice = Arc::new(tokio::sync::watch::Sender::new(false));
    let (round_trips, stall) = (RoundTrips::default(), options.heartbeat_interval * 10);
    let (leader_lease, addresses) = (LeaderLease::new(options.election_timeout.1), Addresses::default());
    let coalescer = AppendCoalescer::default();
    let release_gate = ReleaseGate::new(transport.clone(), store.clone(), stall);
    let network = Network {
        transport: transport.clone(),
        me,
        removal_notice: removal_notice.clone(),
        stall,
        heartbeat_timeout: heartbeat_timeout(&config),
        round_trips: round_trips.clone(),
        leader_lease: leader_lease.clone(),
        addresses: addresses.clone(),
        coalescer: coalescer.clone(),
        release_gate: release_gate.clone(),
        applied: last_applied.clone(),
    };

    let has_led = log_control.vote().is_some_and(|vote| vote.committed && vote.leader_id.voted_for == me);

    let raft = openraft::Raft::build(me, config, network.clone(), log, state_machine).await;
    let raft = raft.map_err(|error| StartError::Raft(error.to_string()))?;
    raft.run();
    let (leader_last_seen, leader_disconnected) = (Arc::new(LeaderLastSeen::default()), Arc::new(Notify::new()));
    let latency_monitor = Arc::new(LatencyMonitor {
        raft: raft.clone(),
        transport: transport.clone(),
        space: log_control.space.clone(),
        beat: options.heartbeat_interval,
        missed: stall,
        measuring: AsyncMutex::new(()),
        handed: Mutex::default(),
    });
    let (transfer_target, named) = tokio::sync::watch::channel(None);
    let receiver = GatedReceiver {
        raft: raft.clone(),
        log: log_control.clone(),
        applied: last_applied.clone(),
        addresses: addresses.clone(),
        clock: options.clock.clone(),
        fence: Arc::new(Fence { raft: raft.clone(), log: log_control.clone(), said: LogRateLimit::default() }),
        release_gate: release_gate.clone(),
        catch_up: catch_up.clone(),
        snapshot_store,
        gate: Arc::new(RwLock::new(())),
        installing: Arc::default(),
        leader_last_seen: leader_last_seen.clone(),
        leader_disconnected: leader_disconnected.clone(),
        latency_monitor: latency_monitor.clone(),
        is_sealed: AtomicBool::new(true),
        reads: LeaderReads {
            raft: raft.clone(),
            lease_reads: options.lease_reads,
            rounds: QuorumRounds::new(raft.clone(), network),
            leader_lease,
            applied: last_applied.clone(),
            log: log_control.clone(),
            coalescer,
        },
        recovery_points: recovery_points(&options.folder),
    };
    let closing = Arc::new(AtomicBool::new(false));
    let elections = {
        let (raft, again, give_up) = (raft.clone(), options.heartbeat_interval, Instant::now() + options.election_timeout.1 * 2);
        let catch_up = catch_up.clone();
        tokio::spawn(async move {
            catch_up.completed(&raft).await;
            raft.runtime_config().elect(true);
            if has_led {
                campaign_until_led(&raft, again, give_up).await;
            }
        })
    };
    let succession = FastElection {
        raft: raft.clone(),
        catch_up: catch_up.clone(),
        leader_disconnected,
        leader_last_seen: leader_last_seen.clone(),
        lease: options.election_timeout.1,
        step: options.heartbeat_interval / 2,
    };
    let voter_settings = Arc::new(OnceLock::new());
    let (status, watching) = watcher::spawn(
        raft.clone(),
        options.node_id,
        options.folder.clone(),
        catch_up,
        removal_notice.subscribe(),
        named,
        closing.clone(),
        options.election_timeout.1,
        round_trips.clone(),
        leader_last_seen,
        addresses.clone(),
        voter_settings.clone(),
    );
    let (member, api_hosts, folder) = (options.member.clone(), options.api_hosts.clone(), options.folder.clone());
    let guard = tokio::spawn(release_gate.clone().raise_guard(options.disk.clone(), folder.clone(), last_applied.clone()));
    let (report, clock_report) = watch::channel(ClockReport::default());
    let clocks = ClockComparison {
        clock: options.clock.clone(),
        transport: transport.clone(),
        status: status.clone(),
        round_trips: round_trips.clone(),
        patience: stall,
        report,
        transfer_target: transfer_target.clone(),
    };
    let compaction = Compaction { raft: raft.clone(), store: store.clone(), log: log_control.clone(), options };
    let removal = tokio::spawn(pause_while_removed(raft.clone(), status.clone(), compaction.options.heartbeat_interval));
    let latency_task = tokio::spawn(latency_monitor.watch(round_trips.clone(), transfer_target));
    let quorum = tokio::spawn(Quorum { transport: transport.clone(), status: status.clone(), patience: stall }.run());
    let space = tokio::spawn(log_control.space.clone().watch());
    let mut tasks =
        vec![elections, watching, removal, latency_task, quorum, space, tokio::spawn(compaction.run()), tokio::spawn(succession.run())];
    let (counter, unrecovered_writes) = UnrecoveredWrites::new(transport.clone(), status.clone(), log_control.clone(), folder);
    tasks.extend([
        guard,
        tokio::spawn(release_gate.check_leaders(status.clone())),
        tokio::spawn(counter.run()),
        tokio::spawn(clocks.run()),
    ]);
    let follower_reads = FollowerReads::new(raft.clone(), transport.clone(), last_applied);
    if let Some(me) = member {
        let announcer = Announcer {
            raft: raft.clone(),
            log: log_control.clone(),
            transport: transport.clone(),
            status: status.clone(),
            me,
            addresses,
            api_hosts,
        };
        tasks.push(tokio::spawn(announcer.run()));
    }
    Ok(Raft::new(
        raft,
        log_control,
        store,
        Arc::new(receiver),
        transport,
        round_trips,
        follower_reads,
        status,
        unrecovered_writes,
        clock_report,
        voter_settings,
        closing,
        tasks,
    ))
}

/// A node that was notified of its removal may still have followers that were left out with it. It stops sending heartbeats and starts no
/// more elections, so that they start elections themselves and are notified too.
async fn pause_while_removed(raft: openraft::Raft<Types, StateMachine>, mut status: watch::Receiver<RaftStatus>, interval: Duration) {
    while status.wait_for(|status| status.is_removed).await.is_ok() {
        raft.runtime_config().heartbeat(false);
        // Repeated, because a node enables its elections some time after its start.
        while status.borrow().is_removed {
            raft.runtime_config().elect(false);
            tokio::time::sleep(interval).await;
        }
        raft.runtime_config().elect(true);
        raft.runtime_config().heartbeat(true);
    }
}
