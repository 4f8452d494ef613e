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
//! | the primary was replaced during an outage | the promoted cluster notifies it (`core::replication`), or a secondary of a later generation connects: it accepts no more shared writes |
//! | the primary is demoted before a secondary has caught up | it ships the remaining records until it follows another cluster |
//! | the secondary is slow | the primary reads no more than the link accepts |
//!
//! Not here: authorization (`core::api`), certificates (`cluster`), what `apply` rejects (`state_machine`).

pub mod link;

mod audit;
mod freshness;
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

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use serde_json::{Map, Value};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

pub use audit::{AuditReport, AuditTrial, AuditTrialResult};
pub use freshness::LagTracker;
pub use primary::feed::Feed;
pub use primary::filter::RowFilter;
pub use primary::retention::RetentionPolicy;

use audit::AuditTrialBroadcast;
use coffer_pool::run_blocking;
use coffer_raft as raft;
use coffer_state_machine::{ReplicationRole, WalLog};
use coffer_storage::StateStore;
use coffer_types::{Clock, Generation, Position, RowKey, Timestamp, WalIndex};
use link::Link;
use primary::retention::Pins;
use status::Status;

/// Interval of record trimming.
const TRIM_EVERY: Duration = Duration::from_secs(5);

/// Interval of gauge updates. Short, so that a lag is visible early.
const MEASURE_EVERY: Duration = Duration::from_secs(1);

/// The layer above, as seen by the streams: a secondary's stored primary, a primary's configuration for secondaries, and audit devices.
#[async_trait]
pub trait ControlPlane: Send + Sync + 'static {
    /// Addresses of the primary; empty if an operator disconnected the secondary.
    fn addrs(&self) -> Vec<String>;
    /// Stores new addresses that the primary has sent.
    async fn learned(&self, addrs: Vec<String>);
    /// Of a primary: configured addresses for secondaries; `None` if they get those of the nodes.
    fn configured_addrs(&self) -> Option<Vec<String>>;
    /// Of a primary: selects the rows of the secondary `id`; `None` if it gets all shared rows.
    ///
    /// # Errors
    /// With a text for the log. The secondary is served once the filter can be read.
    fn filter(&self, id: &str) -> Result<Option<Arc<dyn RowFilter>>, String>;
    /// Of a secondary: stores its filter, as encoded by the primary; empty if it gets all shared rows.
    async fn learned_filter(&self, filter: Bytes);
    /// Of a primary: its promotions, encoded for secondaries, which find with them where their history diverged.
    fn promotions(&self) -> Bytes;
    /// Sets aside the writes of this secondary that its primary lacks, before its rows are made equal to the primary's. The arguments are
    /// fields of [`link::FromPrimary::Resync`].
    ///
    /// # Errors
    /// With a text for the status. Then nothing may be changed.
    async fn set_aside(&self, promotions: Bytes, history_start: WalIndex) -> Result<(), String>;
    /// Of a secondary: number of writes that its primary lacked and that wait for an operator.
    fn diverged_writes(&self) -> u64;
    /// Of a secondary: state of its audit devices.
    fn audit_report(&self) -> AuditReport;
    /// Of a secondary: checks whether an audit device could be enabled here.
    ///
    /// # Errors
    /// The reason, for the primary's operator.
    async fn try_audit(&self, trial: &AuditTrial) -> Result<(), String>;
}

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
    /// The layer above.
    pub primary: Arc<dyn ControlPlane>,
    /// This node's description for others.
    pub me: raft::Member,
    /// The row that every role change writes. It is the precondition when a primary fences itself.
    pub role_key: RowKey,
    /// Rows with keys for all others. A comparison repairs them first, so that the secondary can read the rows that follow.
    pub keys_first: Vec<RowKey>,
    /// Limits for kept records.
    pub keep: RetentionPolicy,
}

struct Shared {
    parts: StreamDeps,
    feed: Arc<Feed>,
    status: Status,
    pins: Pins,
    /// Counter that increases when the link must be reopened.
    again: watch::Sender<u64>,
    /// Sends tests of audit devices to secondaries.
    audit_trials: AuditTrialBroadcast,
    /// Streams to secondaries while this node is active.
    sessions: Mutex<HashMap<String, (u64, CancellationToken)>>,
}

impl Shared {
    fn sessions(&self) -> MutexGuard<'_, HashMap<String, (u64, CancellationToken)>> {
        self.sessions.lock().expect("no holder of this lock panics")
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
        self.role().is_secondary() && !self.parts.primary.addrs().is_empty()
    }

    /// Addresses for secondaries: the configured ones, or `https://host:port` of each node of this cluster.
    fn cluster_addrs(&self) -> Vec<String> {
        if let Some(configured) = self.parts.primary.configured_addrs() {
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

/// Gauges that were set. They are cleared once they no longer apply.
#[derive(Default)]
struct ReportedGauges {
    /// Names of secondaries; an empty name for the link to the primary.
    links: BTreeSet<String>,
    /// This node served secondaries.
    served: bool,
    /// This node followed a primary.
    followed: bool,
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
            status: Status::default(),
            pins: Pins::default(),
            again: watch::Sender::new(0),
            audit_trials: AuditTrialBroadcast::default(),
            sessions: Mutex::default(),
        };
        Self { shared: Arc::new(shared), running: Arc::default() }
    }

    /// Starts the streams when this node becomes active. Idempotent.
    pub fn start(&self) {
        let mut running = self.running();
        if running.is_none() {
            let stop = CancellationToken::new();
            let task = tokio::spawn(run(self.shared.clone(), stop.clone()));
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

    /// Closes the stream of a revoked secondary.
    pub fn cut(&self, secondary_id: &str) {
        if let Some((_, stop)) = self.shared.sessions().remove(secondary_id) {
            stop.cancel();
        }
        self.shared.status.forget_secondary(secondary_id);
    }

    /// State of the links for the status.
    pub fn describe(&self, now: Timestamp) -> Map<String, Value> {
        let reader_at = self.shared.position();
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

    /// Of a secondary: whether it is comparing with its primary, and the number of records that it knows to be missing.
    pub fn catching_up(&self) -> (bool, u64) {
        self.shared.status.catching_up()
    }

    /// Of a secondary: whether it has a link, and the age of its data in milliseconds.
    pub fn last_in_sync(&self, now: Timestamp) -> (bool, Option<u64>) {
        self.shared.status.last_whole(now)
    }

    /// Of a secondary: the latest generation that the primary has reported since this node became active.
    pub fn latest_known_generation(&self) -> Generation {
        self.shared.status.told_generation()
    }

    /// Of a secondary: time since the link to its primary was lost; `None` while there is one, or none is wanted.
    pub fn disconnected_for(&self) -> Option<Duration> {
        self.shared.status.lost_for()
    }

    /// Of a secondary: number of links to its primary since this node became active.
    pub fn link_count(&self) -> u64 {
        self.shared.status.times_linked()
    }

    /// Of a primary: whether all connected secondaries have all records.
    pub fn is_drained(&self) -> bool {
        self.shared.status.is_drained(self.shared.position().wal)
    }

    /// Of a primary: the last record that a secondary has acknowledged since this node became active.
    pub fn acknowledged(&self, secondary_id: &str) -> Option<WalIndex> {
        self.shared.status.acknowledged(secondary_id)
    }

    /// Of a primary: whether a secondary has reported since this node became active that it supports `feature`.
    pub fn has_feature(&self, secondary_id: &str, feature: &str) -> bool {
        self.shared.status.has_feature(secondary_id, feature)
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

    async fn keep_measuring(&self, stop: &CancellationToken) {
        let mut tick = tokio::time::interval(MEASURE_EVERY);
        let mut measured = ReportedGauges::default();
        while stop.run_until_cancelled(tick.tick()).await.is_some() {
            self.measure(&mut measured);
        }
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

    /// Updates the gauges. Those in `measured` that no longer apply are set to NaN.
    fn measure(&self, measured: &mut ReportedGauges) {
        let parts = &self.shared.parts;
        let log = parts.log;
        let (role, wal, now) = (self.shared.role(), self.shared.position().wal, parts.clock.now());
        let labels = |secondary: &str| labels(log, secondary);
        match log {
            WalLog::Performance => self.measure_log(&role),
            WalLog::Dr => {
                ::metrics::gauge!(metrics::IS_DR_PRIMARY).set(truth(role.is_primary()));
                ::metrics::gauge!(metrics::IS_DR_SECONDARY).set(truth(role.is_secondary()));
            }
        }
        if role.is_secondary() {
            ::metrics::gauge!(metrics::LAST_REMOTE_WAL, labels("")).set(to_f64(wal.0));
        }
        let follows = role.is_secondary() && self.running().is_some();
        if follows || measured.followed {
            let state = self.shared.status.state_word(now);
            for word in ["stream-wals", "merkle-diff", "merkle-sync", "idle"] {
                let labels = labels("").into_iter().chain([::metrics::Label::new("state", word)]).collect::<Vec<_>>();
                ::metrics::gauge!(metrics::STATE, labels).set(if follows { truth(word == state) } else { f64::NAN });
            }
        }
        ::metrics::gauge!(metrics::IS_FENCED, labels("")).set(truth(matches!(role, ReplicationRole::Primary { fenced_by: Some(_), .. })));
        let serves = role.is_primary() && self.running().is_some();
        if serves {
            ::metrics::gauge!(metrics::CONNECTED, labels("")).set(to_f64(self.shared.status.linked(now) as u64));
        } else if measured.served {
            ::metrics::gauge!(metrics::CONNECTED, labels("")).set(f64::NAN);
        }
        let mut links = BTreeSet::new();
        if !self.shared.follows_another() {
            self.shared.status.set_primary_position(wal, now);
        }
        for (secondary, lag_ms, records) in self.shared.status.lags(now) {
            if let Some(lag_ms) = lag_ms {
                ::metrics::gauge!(metrics::LAG_SECONDS, labels(&secondary)).set(to_f64(lag_ms) / 1000.0);
            }
            ::metrics::gauge!(metrics::LAG_RECORDS, labels(&secondary)).set(records.map_or(f64::NAN, to_f64));
            links.insert(secondary);
        }
        for (secondary, failing) in self.shared.status.audit_failing(now) {
            ::metrics::gauge!(metrics::AUDIT_FAILING, labels(&secondary)).set(failing);
        }
        let is_active = self.running().is_some();
        let diverged = is_active.then(|| parts.primary.diverged_writes());
        ::metrics::gauge!(metrics::DIVERGED_WRITES, labels("")).set(diverged.map_or(f64::NAN, to_f64));
        for (secondary, writes) in self.shared.status.diverged_writes(now) {
            ::metrics::gauge!(metrics::DIVERGED_WRITES, labels(&secondary)).set(writes);
        }
        for gone in measured.links.difference(&links) {
            ::metrics::gauge!(metrics::DIVERGED_WRITES, labels(gone)).set(f64::NAN);
            ::metrics::gauge!(metrics::AUDIT_FAILING, labels(gone)).set(f64::NAN);
            ::metrics::gauge!(metrics::LAG_SECONDS, labels(gone)).set(f64::NAN);
            ::metrics::gauge!(metrics::LAG_RECORDS, labels(gone)).set(f64::NAN);
        }
        *measured = ReportedGauges { links, served: serves, followed: follows };
    }

    /// Updates the gauges of the shared log, and of the positions of both logs.
    fn measure_log(&self, role: &ReplicationRole) {
        let parts = &self.shared.parts;
        let (positions, kept) = (parts.store.positions(), parts.store.records_kept(WalLog::Performance));
        gauge(metrics::LAST_WAL, positions.dr.wal.0);
        gauge(metrics::LAST_DR_WAL, positions.dr.wal.0);
        gauge(metrics::LAST_PERFORMANCE_WAL, positions.performance.wal.0);
        gauge(metrics::BUFFER_LENGTH, if kept.last.0 == 0 { 0 } else { kept.last.0 - kept.first.0 + 1 });
        gauge(metrics::WAL_TOTAL, if kept.last.0 == 0 { 0 } else { kept.last.0 - kept.first.0 + 1 });
        gauge(metrics::COMMIT_INDEX, positions.performance.wal.0);
        gauge(metrics::BUFFER_SIZE, kept.bytes);
        gauge(metrics::BUFFER_MAX_SIZE, parts.keep.bytes);
        ::metrics::gauge!(metrics::IS_PRIMARY).set(truth(role.is_primary()));
        ::metrics::gauge!(metrics::IS_SECONDARY).set(truth(role.is_secondary()));
    }

    fn running(&self) -> MutexGuard<'_, Option<Running>> {
        self.running.lock().expect("no holder of this lock panics")
    }
}

/// Runs the streams for the current role: a secondary follows its primary. Streams of a primary are served by [`link::StreamAcceptor`].
async fn run(shared: Arc<Shared>, stop: CancellationToken) {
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
                secondary::follower::follow(&shared, &cut).await;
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

/// Formats an address as a URL.
fn url_of(addr: &str) -> String {
    if addr.is_empty() || addr.contains("://") { addr.to_owned() } else { format!("https://{addr}") }
}

/// Labels of a link: the type of replication, and the secondary's name, if this is not the link to the primary.
fn labels(log: WalLog, secondary: &str) -> Vec<::metrics::Label> {
    let name = match log {
        WalLog::Performance => "performance",
        WalLog::Dr => "dr",
    };
    let of_link = (!secondary.is_empty()).then(|| ::metrics::Label::new("secondary", secondary.to_owned()));
    [::metrics::Label::new("type", name)].into_iter().chain(of_link).collect()
}

fn truth(is: bool) -> f64 {
    if is { 1.0 } else { 0.0 }
}

fn gauge(name: &'static str, value: u64) {
    ::metrics::gauge!(name).set(to_f64(value));
}

#[expect(clippy::cast_precision_loss, reason = "gauges are rounded above 2^52")]
fn to_f64(value: u64) -> f64 {
    value as f64
}
