//! Log shipping between clusters, in one direction: the primary ships its shared writes, the secondary applies them.
//!
//! # Overview
//!
//! The active node of a secondary opens one stream to the active node of its primary and reports its position: the number of a record *and*
//! a hash of all records up to it. If the primary still keeps the records after exactly that position, it ships them unchanged. The
//! secondary proposes them in its own Raft group and acknowledges what is committed there. If not, the secondary compares page hashes with
//! a read view that the primary holds for this stream, fetches the rows of differing pages, and continues with the records after that view.
//! The first synchronization works in the same way, and so does the recovery from a diverged history.
//!
//! Nothing is decrypted here: records and rows are shipped as stored. The pure parts (`shipper`, `applier`, `resync`) take events and
//! return actions. A `session` on each side drives them over a [`link::Link`], which `cluster` implements with gRPC.
//!
//! # Failure model
//!
//! | failure | effect |
//! | --- | --- |
//! | the link breaks, or an active node fails | reconnect with back-off, and resume at the stored positions |
//! | the primary no longer keeps the records | compare pages, fetch those that differ |
//! | a comparison is interrupted | compare again; repaired pages no longer differ |
//! | records are lost, duplicated or late | the state machine rejects them, and the secondary reports its position again |
//! | the outcome of a proposal is unknown | close the link; the next one commits an entry of its own before it reads the position |
//! | the secondary has writes that its primary lacks | the layer above sets them aside before a comparison changes anything |
//! | the primary was replaced during an outage | the promoted cluster notifies it (`core::set`), or a secondary of a later generation connects: it accepts no more shared writes |
//! | the primary is demoted before a secondary has caught up | it ships the remaining records until it follows another cluster |
//! | the secondary is slow | the primary reads no more than the link accepts |
//!
//! Not here: authorization (`core::api`), certificates (`cluster`), what `apply` rejects (`state_machine`).

pub mod link;

mod audit;
mod control_plane;
mod freshness;
mod gauges;
pub mod metrics;
pub mod page_hashes;
mod primary;
mod rows;
mod secondary;
mod status;

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use serde_json::{Map, Value};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

pub use audit::{AuditProbe, AuditReport, AuditTrial, AuditTrialResult};
pub use control_plane::{ActiveServices, ControlPlane};
pub use freshness::LagTracker;
pub use primary::feed::Feed;
pub use primary::filter::RowFilter;
pub use primary::hold::Shipment;
pub use primary::retention::RetentionPolicy;
pub use status::{Acknowledgement, SecondaryLink};

use audit::AuditTrialBroadcast;
use coffer_pool::run_blocking;
use coffer_raft as raft;
use coffer_rules::SyncStatus;
use coffer_state_machine::{ApplyOutcome, Command, ReplicationRole, SyncState, WalLog};
use coffer_storage::StateStore;
use coffer_types::url_of;
use coffer_types::{Clock, Generation, Position, RowKey, WalIndex};
use link::Link;
use primary::retention::Pins;
use status::Status;

/// Interval of record trimming.
const TRIM_EVERY: Duration = Duration::from_secs(5);

/// Dependencies of the streams.
pub struct StreamDeps {
    /// The log that is shipped: of performance or DR replication.
    pub log: WalLog,
    /// The state of this node.
    pub store: Arc<dyn StateStore>,
    /// The Raft log of this node.
    pub raft: raft::ConsensusHandle,
    /// Connects a secondary to its primary.
    pub link: Arc<dyn Link>,
    /// Wall time.
    pub clock: Arc<dyn Clock>,
    /// This node's description for others.
    pub me: raft::Member,
    /// The row that every role change writes. It is the precondition when a primary fences itself.
    pub role_key: RowKey,
    /// Limits for kept records.
    pub keep: RetentionPolicy,
}

/// Time limit for the stream from the primary to close.
const STREAM_CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

struct Shared {
    parts: StreamDeps,
    feed: Arc<Feed>,
    /// The task of the active node keeps them alive.
    services: Mutex<Weak<ActiveServices>>,
    status: Status,
    pins: Pins,
    fan_out: primary::fan_out::FanOut,
    /// Counter that increases when the link must be reopened.
    again: watch::Sender<u64>,
    /// Notifies of each new [`Acknowledgement`].
    acknowledgements: watch::Sender<()>,
    /// Sends tests of audit devices to secondaries.
    audit_trials: AuditTrialBroadcast,
    /// Held while records of another cluster are applied. A comparison must not miss records from another source.
    applying: tokio::sync::Mutex<()>,
    /// Streams to secondaries while this node is active.
    sessions: Mutex<HashMap<String, (u64, CancellationToken)>>,
}

impl Shared {
    fn sessions(&self) -> MutexGuard<'_, HashMap<String, (u64, CancellationToken)>> {
        self.sessions.lock()
    }

    fn services(&self) -> Option<Arc<ActiveServices>> {
        self.services.lock().upgrade()
    }

    /// Role in the type of replication that the streams serve.
    fn role(&self) -> ReplicationRole {
        self.parts.store.role_in(self.parts.log)
    }

    /// Current position of the log.
    fn position(&self) -> Position {
        self.parts.store.positions().of(self.parts.log)
    }

    fn cut_all(&self) {
        for (_, (_, stop)) in self.sessions().drain() {
            stop.cancel();
        }
    }

    /// Reports whether this is a secondary with a primary. A demoted cluster has none, and may still serve secondaries.
    fn follows_another(&self) -> bool {
        self.role().is_secondary() && self.services().is_some_and(|services| !services.control.primary_addrs().is_empty())
    }

    /// Reports whether a DR secondary has this cluster's id in performance replication, or is about to. The primary serves one stream for
    /// each id.
    fn is_replaced(&self) -> bool {
        let dr = self.parts.store.role_in(WalLog::Dr);
        self.parts.log == WalLog::Performance && dr.is_primary() && !dr.is_active_primary()
    }

    /// Addresses for secondaries: the configured ones, or `https://host:port` of each node of this cluster.
    fn cluster_addrs(&self) -> Vec<String> {
        if let Some(configured) = self.services().and_then(|services| services.control.configured_addrs()) {
            return configured;
        }
        self.parts.raft.status().borrow().peers.iter().map(|peer| url_of(&peer.member.cluster_addr)).collect()
    }
}

/// Handle of the streams on this node. Cheap to clone.
#[derive(Clone)]
pub struct ReplicationHandle {
    shared: Arc<Shared>,
    running: Arc<Mutex<Option<Running>>>,
}

struct Running {
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl fmt::Debug for ReplicationHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Replication")
    }
}

impl ReplicationHandle {
    /// Creates the handle. Nothing runs before [`Self::start`]. `feed` must be one of the log's observers.
    pub fn new(parts: StreamDeps, feed: Arc<Feed>) -> Self {
        let shared = Shared {
            parts,
            feed,
            services: Mutex::default(),
            status: Status::default(),
            pins: Pins::default(),
            again: watch::Sender::new(0),
            fan_out: primary::fan_out::FanOut::default(),
            acknowledgements: watch::Sender::default(),
            audit_trials: AuditTrialBroadcast::default(),
            applying: tokio::sync::Mutex::default(),
            sessions: Mutex::default(),
        };
        Self { shared: Arc::new(shared), running: Arc::default() }
    }

    /// Starts the streams when this node becomes active. Idempotent.
    pub fn start(&self, services: ActiveServices) {
        let mut running = self.running();
        if running.is_none() {
            let stop = CancellationToken::new();
            let services = Arc::new(services);
            *self.shared.services.lock() = Arc::downgrade(&services);
            let task = tokio::spawn(run(self.shared.clone(), services, stop.clone()));
            *running = Some(Running { stop, task });
        }
    }

    /// Stops the streams when this node is no longer active, and waits until they have stopped.
    pub async fn stop(&self) {
        let running = self.running().take();
        if let Some(Running { stop, task }) = running {
            stop.cancel();
            if let Err(error) = task.await {
                tracing::error!(%error, "replication task failed");
            }
        }
        self.shared.cut_all();
        self.shared.status.clear();
    }

    /// Reopens the link after the primary or its addresses have changed.
    pub fn reconnect(&self) {
        self.shared.again.send_modify(|count| *count += 1);
    }

    /// Of a performance secondary: applies records that another member of `generation` has sent. Reports whether they were committed.
    pub async fn apply_fetched(&self, generation: Generation, after: Position, records: Vec<bytes::Bytes>) -> bool {
        let Some(services) = self.shared.services() else { return false };
        // Closes a stream whose primary is gone. The lock is fair, so the next stream waits.
        self.reconnect();
        let Ok(_applying) = tokio::time::timeout(STREAM_CLOSE_TIMEOUT, self.shared.applying.lock()).await else { return false };
        let command = Command::Ship { generation, after, records };
        if self.shared.role().sync() != Some(SyncState::Streaming) {
            return false;
        }
        if let Err(reason) = services.control.prepare_apply(&command).await {
            tracing::warn!(reason, "failed to apply the records of another member");
            return false;
        }
        let Ok(ApplyOutcome::Committed(now)) = self.shared.parts.raft.propose(&command).await else { return false };
        let (wal, at) = (now.performance.wal, now.committed_at(WalLog::Performance));
        self.shared.status.of_primary(|primary| primary.freshness.set_local_position_at(wal, at));
        true
    }

    /// Closes the stream of a revoked secondary.
    pub fn cut(&self, secondary_id: &str) {
        if let Some((_, stop)) = self.shared.sessions().remove(secondary_id) {
            stop.cancel();
        }
        self.shared.status.forget_secondary(secondary_id);
    }

    /// State of the links for the status.
    pub fn describe(&self) -> Map<String, Value> {
        let (reader_at, now) = (self.shared.position(), self.shared.parts.clock.now());
        match self.shared.role() {
            ReplicationRole::Alone => Map::new(),
            ReplicationRole::Primary { .. } => {
                self.shared.status.set_primary_position(reader_at.wal, now);
                self.shared.status.describe_primary(now)
            }
            ReplicationRole::Secondary { .. } => {
                let mut status = self.shared.status.describe_secondary(reader_at, now);
                if !self.shared.follows_another() {
                    self.shared.status.set_primary_position(reader_at.wal, now);
                    status.insert("secondaries".to_owned(), Value::from(self.shared.status.describe_secondaries(now)));
                }
                status
            }
        }
    }

    /// Of a secondary: its distance from the primary.
    pub fn sync_status(&self) -> SyncStatus {
        SyncStatus { is_filtered: self.shared.position().is_filtered(), ..self.shared.status.sync_status(self.shared.parts.clock.now()) }
    }

    /// Of a secondary: the difference between its clock and the primary's, in either direction.
    pub fn clock_skew(&self) -> std::time::Duration {
        std::time::Duration::from_millis(self.shared.status.primary_skew_ms())
    }

    /// Of a primary: the secondaries that have connected since this node became active.
    pub fn secondaries(&self) -> Vec<SecondaryLink> {
        let now = self.shared.parts.clock.now();
        self.shared.status.set_primary_position(self.shared.position().wal, now);
        self.shared.status.secondaries(now)
    }

    /// Of a secondary: time since the link to its primary was lost; `None` while there is one, or none is wanted.
    pub fn disconnected_for(&self) -> Option<Duration> {
        self.shared.status.disconnected_for()
    }

    /// Of a secondary: number of links to its primary since this node became active.
    pub fn link_count(&self) -> u64 {
        self.shared.status.link_count()
    }

    /// Of a primary: whether all connected secondaries have all records.
    pub fn is_drained(&self) -> bool {
        self.shared.status.is_drained(self.shared.position().wal)
    }

    /// Of a primary: the last record that a secondary has acknowledged since this node became active.
    pub fn acknowledged(&self, secondary_id: &str) -> Option<WalIndex> {
        self.shared.status.acknowledged(secondary_id)
    }

    /// Of a primary: the last acknowledgement of a secondary while it streamed.
    pub fn acknowledgement(&self, secondary_id: &str) -> Option<Acknowledgement> {
        self.shared.status.acknowledgement(secondary_id, self.shared.parts.clock.now())
    }

    /// Of a primary: whether the secondary receives records.
    pub fn is_streaming(&self, secondary_id: &str) -> bool {
        self.acknowledgement(secondary_id).is_some_and(|acknowledgement| acknowledgement.is_streaming)
    }

    /// Of a primary: whether the secondary is away, or its copy is seconds behind.
    pub fn is_late(&self, secondary_id: &str) -> bool {
        self.shared.status.is_late(secondary_id, self.shared.parts.clock.now())
    }

    /// Of a primary: notifies of each new acknowledgement.
    pub fn watch_acknowledgements(&self) -> watch::Receiver<()> {
        self.shared.acknowledgements.subscribe()
    }

    /// Of a primary: has its secondaries test an audit device. Returns the results of connected ones, by name.
    pub async fn try_audit(&self, kind: &str, options: &BTreeMap<String, String>) -> BTreeMap<String, AuditTrialResult> {
        self.shared.audit_trials.run(kind, options).await
    }

    /// Trims records and updates gauges on every node, active or not, until `stop` is cancelled.
    pub async fn upkeep(&self, stop: CancellationToken) {
        // Trimming may take long, and must not delay the gauges.
        tokio::join!(self.keep_trimming(&stop), self.keep_measuring(&stop));
    }

    async fn keep_trimming(&self, stop: &CancellationToken) {
        let mut tick = tokio::time::interval(TRIM_EVERY);
        while stop.run_until_cancelled(tick.tick()).await.is_some() {
            let shared = self.shared.clone();
            let records = run_blocking(move || {
                let parts = &shared.parts;
                let began = std::time::Instant::now();
                let trimmed = primary::retention::trim(parts.store.as_ref(), parts.log, parts.keep, &shared.pins);
                ::metrics::histogram!(metrics::WAL_GC).record(began.elapsed().as_secs_f64() * 1000.0);
                trimmed
            });
            match records.await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::error!(%error, "failed to trim the records kept for secondaries"),
                Err(error) => tracing::error!(%error, "trimming task failed"),
            }
        }
    }

    fn running(&self) -> MutexGuard<'_, Option<Running>> {
        self.running.lock()
    }
}

/// Runs the streams for the current role: a secondary follows its primary. Streams of a primary are served by [`link::StreamAcceptor`].
async fn run(shared: Arc<Shared>, services: Arc<ActiveServices>, stop: CancellationToken) {
    let mut roles = shared.feed.roles();
    let mut again = shared.again.subscribe();
    while !stop.is_cancelled() {
        roles.borrow_and_update();
        again.borrow_and_update();
        let role = shared.role();
        let cut = stop.child_token();
        if shared.follows_another() {
            shared.cut_all();
        }
        let link = async {
            if role.is_secondary() {
                secondary::follower::follow(&shared, &services, &cut).await;
            } else {
                cut.cancelled().await;
            }
        };
        // The end of the first synchronization, or a later generation, does not interrupt the stream.
        let changed = async {
            while roles.changed().await.is_ok() {
                let now = shared.role();
                if (now.is_primary(), now.is_secondary(), now.set()) != (role.is_primary(), role.is_secondary(), role.set()) {
                    shared.cut_all();
                    shared.status.clear();
                    return;
                }
            }
        };
        tokio::select! {
            () = stop.cancelled() => {}
            () = link => {}
            () = changed => {}
            _ = again.changed() => {}
        }
    }
}
