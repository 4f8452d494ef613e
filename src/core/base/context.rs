//! Node context, shared by all parts of the core: store, log, clock, entropy, row locks, and the keys while unsealed.

mod commit;
mod node_checks;
mod permits;
mod portable;
mod recorder;
mod release;
mod site_set;
mod task_audit;

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use tokio::sync::{RwLock, watch};
use tokio::time::Instant;

pub use commit::{Cause, Commit};
pub use node_checks::NodeCheck;
pub use recorder::ChangeRecorder;
pub use release::put_upgraded;
pub use site_set::{RemoteCommit, SiteSet};
pub use task_audit::TaskAuditor;

use self::recorder::RunningWrites;
use super::combining::Combiner;
use super::durability::DurabilityGate;
use super::namespaces::NamespaceTable;
use super::prove_sync;
use super::root_key::UnsealedKeys;
use super::row_cache::CacheRegistry;
use super::row_locks::RowLocks;
use coffer_barrier::BarrierError;
use coffer_crypto::Entropy;
use coffer_raft as raft;
use coffer_raft::CommitError;
use coffer_rules::PermitError;
use coffer_sdk::EngineError;
use coffer_sdk::external::Connector;
use coffer_state_machine::{RejectReason, WalLog};
use coffer_storage::StateStore;
use coffer_types::limits::FAILOVER_WAIT_MAX;
use coffer_types::{Clock, Scope, Timestamp};

/// Longest rest of a pause that a write waits for. Clients time out after a minute.
const PAUSE_WAIT_MAX: Duration = Duration::from_secs(30);

/// This node is sealed: it has no keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Vault is sealed")]
pub struct SealedError;

/// Error of a write that failed, or whose outcome is unknown.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// This node is sealed.
    #[error(transparent)]
    Sealed(#[from] SealedError),
    /// Rows that the write depends on changed during every attempt.
    #[error("other requests kept changing the same data, try again")]
    Conflict,
    /// The state machine rejected the write.
    #[error(transparent)]
    Refused(RejectReason),
    /// The write was not committed, or its outcome is unknown.
    #[error(transparent)]
    Commit(#[from] CommitError),
    /// Storage could not be read.
    #[error("read storage")]
    Barrier(#[from] BarrierError),
    /// The change rejected the request.
    #[error(transparent)]
    Engine(#[from] EngineError),
}

impl From<WriteError> for EngineError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Engine(error) => error,
            WriteError::Barrier(error) => Self::Barrier(error),
            other => Self::Unavailable(other.to_string()),
        }
    }
}

/// Context of a node, shared by all parts of the core.
pub struct NodeContext {
    /// The replicated state of this node.
    pub store: Arc<dyn StateStore>,
    /// The replicated log.
    pub raft: raft::ConsensusHandle,
    /// Wall time.
    pub clock: Arc<dyn Clock>,
    /// Randomness.
    pub entropy: Arc<dyn Entropy>,
    /// Connections to external systems.
    pub connector: Arc<dyn Connector>,
    /// Libraries and cloud identity of the machine.
    pub host_access: super::HostAccess,
    /// Version in `sys/health` and `sys/seal-status`.
    pub api_version: &'static str,
    /// Whether a listener has `redact_cluster_name`.
    pub redacts_cluster_name: bool,
    /// Row caches, which the apply loop invalidates.
    pub caches: Arc<CacheRegistry>,
    pub(super) namespaces: NamespaceTable,
    keys: ArcSwapOption<UnsealedKeys>,
    row_locks: RowLocks,
    combiner: Combiner,
    /// Which writes wait, because this primary does not know yet whether it was replaced.
    paused: watch::Sender<PausedWrites>,
    /// Whether all writes are rejected: see [`WriteBlockGuard`].
    is_closed: Arc<AtomicBool>,
    gate: OnceLock<Weak<dyn DurabilityGate>>,
    sites: OnceLock<Weak<dyn SiteSet>>,
    auditor: OnceLock<Weak<dyn TaskAuditor>>,
    recorder: OnceLock<Weak<dyn ChangeRecorder>>,
    marker: OnceLock<Weak<dyn ChangeRecorder>>,
    running_writes: RunningWrites,
    /// Commits of portable rows hold it for reading, and a restore for writing.
    portable_writes: RwLock<()>,
    /// A rotation holds it for reading while it changes an external system, and a restore for writing.
    pub(crate) rotations: RwLock<()>,
}

prove_sync!(
    NodeContext: store, raft, clock, entropy, connector, host_access, api_version, redacts_cluster_name, caches, namespaces, keys,
    row_locks, combiner, paused, is_closed, gate, sites, auditor, recorder, marker, running_writes, portable_writes, rotations
);

/// Writes that wait: shared ones for performance replication, all for disaster recovery replication.
#[derive(Clone, Copy, Debug, Default)]
struct PausedWrites {
    performance: bool,
    dr: bool,
    /// When the pause is expected to end at the latest.
    ends: Option<Instant>,
}

impl PausedWrites {
    fn has(self, scope: Scope) -> bool {
        match scope {
            Scope::Shared => self.performance || self.dr,
            Scope::Local => self.dr,
            Scope::Node => false,
        }
    }
}

/// Rejects writes until dropped.
pub struct WriteBlockGuard(Arc<AtomicBool>);

impl Drop for WriteBlockGuard {
    fn drop(&mut self) {
        self.0.store(false, Ordering::SeqCst);
    }
}

impl fmt::Debug for NodeContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NodeContext")
    }
}

impl NodeContext {
    /// Creates the context of a sealed node.
    pub fn new(
        store: Arc<dyn StateStore>,
        raft: raft::ConsensusHandle,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
        connector: Arc<dyn Connector>,
    ) -> Self {
        let caches = Arc::<CacheRegistry>::default();
        Self {
            store,
            raft,
            clock,
            entropy,
            connector,
            host_access: Default::default(),
            api_version: coffer_types::ENTERPRISE_API_VERSION,
            redacts_cluster_name: false,
            namespaces: NamespaceTable::new(&caches),
            caches,
            keys: ArcSwapOption::empty(),
            row_locks: RowLocks::default(),
            combiner: Combiner::default(),
            paused: watch::Sender::default(),
            is_closed: Arc::default(),
            gate: OnceLock::new(),
            sites: OnceLock::new(),
            auditor: OnceLock::new(),
            recorder: OnceLock::new(),
            marker: OnceLock::new(),
            running_writes: RunningWrites::default(),
            portable_writes: RwLock::default(),
            rotations: RwLock::default(),
        }
    }

    /// Returns the keys.
    ///
    /// # Errors
    /// While sealed.
    pub fn keys(&self) -> Result<Arc<UnsealedKeys>, SealedError> {
        self.keys.load_full().ok_or(SealedError)
    }
    /// Unseals the node, or replaces a rotated keyring.
    pub fn set_keys(&self, keys: UnsealedKeys) {
        self.keys.store(Some(Arc::new(keys)));
        self.raft.set_sealed(false);
    }
    /// Seals the node.
    pub fn drop_keys(&self) {
        self.keys.store(None);
        self.caches.clear_secrets();
        self.raft.set_sealed(true);
    }
    /// Reports whether the node is sealed.
    pub fn is_sealed(&self) -> bool {
        self.keys.load().is_none()
    }
    /// Returns the current time.
    pub fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// Rejects writes while the state of the cluster is replaced.
    pub fn block_writes(&self) -> WriteBlockGuard {
        self.is_closed.store(true, Ordering::SeqCst);
        WriteBlockGuard(self.is_closed.clone())
    }

    /// Pauses or resumes the writes that the secondaries of `log` would lack: shared ones, or all for DR replication.
    pub fn pause_writes(&self, log: WalLog, is_paused: bool) {
        self.paused.send_modify(|paused| match log {
            WalLog::Performance => paused.performance = is_paused,
            WalLog::Dr => paused.dr = is_paused,
        });
    }

    /// Pauses the writes of `log`, as [`Self::pause_writes`], for a check that takes at most `limit`. Writes wait for its result.
    pub fn pause_writes_for(&self, log: WalLog, limit: Duration) {
        self.paused.send_modify(|paused| paused.ends = Instant::now().checked_add(limit));
        self.pause_writes(log, true);
    }

    /// Reports whether writes of `scope` are paused, so that optional ones can be postponed.
    pub fn are_writes_paused(&self, scope: Scope) -> bool {
        self.paused.borrow().has(scope)
    }

    /// Waits until the writes that `must_wait` resume: until the expected end of the pause if that is near, and for the duration of
    /// a failover.
    async fn until_resumed(&self, must_wait: impl Fn(PausedWrites) -> bool + Send + Sync) -> Result<(), EngineError> {
        let mut paused = self.paused.subscribe();
        let rest = paused.borrow().ends.map(|ends| ends.saturating_duration_since(Instant::now()));
        let limit = rest.filter(|rest| *rest <= PAUSE_WAIT_MAX).unwrap_or_default() + FAILOVER_WAIT_MAX;
        let resumed = paused.wait_for(|paused| !must_wait(*paused));
        match tokio::time::timeout(limit, resumed).await {
            Ok(_) => Ok(()),
            Err(_) => Err(EngineError::Unavailable(PermitError::Returning.to_string())),
        }
    }

    /// Connects the gate of synchronous replication, once.
    pub fn set_gate(&self, gate: &Arc<dyn DurabilityGate>) {
        self.gate.get_or_init(|| Arc::downgrade(gate));
    }

    pub(crate) fn gate(&self) -> Option<Arc<dyn DurabilityGate>> {
        self.gate.get()?.upgrade()
    }

    /// Waits until secondaries have a stored external task.
    ///
    /// # Errors
    /// See [`DurabilityGate::confirm_task`].
    pub async fn confirm_task(&self, scope: Scope, is_critical: bool) -> Result<(), EngineError> {
        let Some(gate) = self.gate() else { return Ok(()) };
        gate.confirm_task(scope, is_critical).await
    }

    /// Returns the name of this node in its Raft group.
    pub fn own_name(&self) -> String {
        let status = self.raft.status();
        let raft = status.borrow();
        raft.peers.iter().find(|peer| peer.id == raft.id).map(|peer| peer.member.name.clone()).unwrap_or_default()
    }

    /// Returns the API address of this node in its Raft group.
    pub fn own_api_addr(&self) -> String {
        let status = self.raft.status();
        let raft = status.borrow();
        raft.peers.iter().find(|peer| peer.id == raft.id).map(|peer| peer.member.api_addr.clone()).unwrap_or_default()
    }
}
