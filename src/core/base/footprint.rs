//! The footprint of a request: what all its transactions have read and committed. The response waits until secondaries have those rows.
//!
//! The footprint is task-local, so that it also covers the transactions that a handler begins itself.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use tokio::task::futures::TaskLocalFuture;

use super::durability::Durability;
use coffer_barrier::Txn;
use coffer_state_machine::{KeyUses, PageId, PageSum, ReplicationRole, StoredRow, WalLog, WalPositions};
use coffer_storage::{ReadView, StorageError};
use coffer_types::{Generation, KeyPrefix, RowKey, Scope, WalIndex};

/// A request with more reads depends on all rows.
const READS_MAX: usize = 4096;

tokio::task_local! {
    static CURRENT: Option<Footprint>;
}

/// A record in the history of one primary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogMark {
    /// The generation of the primary.
    pub generation: Generation,
    /// The record.
    pub wal: WalIndex,
}

impl LogMark {
    /// The end of `log` in `view`; `None` unless the cluster is its primary.
    pub fn end_of(view: &dyn ReadView, log: WalLog) -> Option<Self> {
        let role = view.role_in(log);
        role.is_primary().then(|| Self { generation: role.generation(), wal: view.positions().of(log).wal })
    }
}

/// Rows that were read or found absent.
#[derive(Debug, Default)]
pub struct ReadSet {
    /// Single rows.
    pub rows: Vec<RowKey>,
    /// Listings.
    pub prefixes: Vec<KeyPrefix>,
}

impl ReadSet {
    /// Reports whether further reads are not recorded.
    pub fn is_truncated(&self) -> bool {
        self.rows.len() + self.prefixes.len() >= READS_MAX
    }
}

/// The secondaries that lack a record, as their primary reports them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingSites {
    /// Secondaries that are disconnected, or seconds behind.
    #[serde(rename = "sites")]
    pub late: Vec<String>,
    /// Secondaries that have not confirmed the record. `None` from a primary that doesn't report them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unconfirmed: Option<Vec<String>>,
}

/// Contents of a [`Footprint`]. Arrays are indexed by [`WalLog`].
#[derive(Debug, Default)]
pub struct FootprintState {
    /// The strongest level that the set, the mount or the request demands.
    pub level: Durability,
    /// Whether the request must work without a secondary.
    pub is_exempt: bool,
    /// Whether the request stores key material, or revokes something.
    pub is_critical: bool,
    /// Whether the request removes or revokes something, so that its response names the sites that lack the change.
    pub is_removal: bool,
    /// Of a removal at a secondary: the primary's report, which has travelled beside the request.
    pub missing_sites: Option<MissingSites>,
    /// Whether the request asks for more than the set's level.
    pub is_raised: bool,
    /// Whether a secondary will change an external system once the write is confirmed.
    pub is_lease_change: bool,
    /// Whether the secondary that has forwarded the request confirms the shared log.
    pub is_delegated: bool,
    /// The widest scope of the committed writes.
    pub scope: Option<Scope>,
    /// The last committed write.
    pub written: [Option<LogMark>; 2],
    /// The latest read view.
    pub views: [Option<LogMark>; 2],
    /// `None` if reads wait for nothing.
    pub reads: Option<ReadSet>,
    /// The reads of the caller's token and of its ancestors.
    pub caller_tokens: Vec<RowKey>,
}

impl FootprintState {
    /// Reports whether the response waits for secondaries.
    pub fn needs_confirmation(&self) -> bool {
        !self.is_exempt && (self.level > Durability::Async || self.is_critical)
    }
}

/// Handle of a request's footprint. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Footprint(Arc<Mutex<FootprintState>>);

impl Footprint {
    /// Creates the footprint of a request in a set with the durability `level`.
    pub fn new(level: Durability) -> Self {
        let reads = (level > Durability::Async).then(ReadSet::default);
        Self(Arc::new(Mutex::new(FootprintState { level, reads, ..FootprintState::default() })))
    }

    /// Runs `request` with `footprint` as the current one.
    pub fn scope<F: Future>(footprint: Option<Self>, request: F) -> TaskLocalFuture<Option<Self>, F> {
        CURRENT.scope(footprint, request)
    }

    /// Returns the footprint of the running request; `None` in background work, and without replication.
    pub fn current() -> Option<Self> {
        CURRENT.try_with(Clone::clone).ok().flatten()
    }

    /// Exempts the running request: see [`FootprintState::is_exempt`].
    pub fn exempt_current() {
        Self::current().iter().for_each(|footprint| footprint.state().is_exempt = true);
    }

    /// Locks the contents.
    pub fn state(&self) -> MutexGuard<'_, FootprintState> {
        self.0.lock()
    }

    /// Demands at least `level` for the writes.
    pub fn raise(&self, level: Durability) {
        let mut state = self.state();
        state.is_raised |= level > state.level;
        state.level = state.level.max(level);
    }

    /// Records reads.
    pub fn record(&self, add: impl FnOnce(&mut ReadSet)) {
        if let Some(reads) = self.state().reads.as_mut().filter(|reads| !reads.is_truncated()) {
            add(reads);
        }
    }

    /// Records accesses of other tasks for this request, up to `view`: reads of `rows`, and writes up to the scope `written`.
    pub fn record_untracked(self, view: Arc<dyn ReadView>, rows: impl IntoIterator<Item = KeyPrefix>, written: Option<Scope>) {
        self.record(|reads| reads.prefixes.extend(rows));
        if let Some(scope) = written {
            TrackedWrite { footprint: self.clone(), scope, is_critical: false, view: view.clone() }.committed(&view.positions(), &*view);
        }
        self.observe(view);
    }

    /// Returns `view`, recording the reads from it.
    pub(super) fn observe(self, view: Arc<dyn ReadView>) -> Arc<dyn ReadView> {
        let mut state = self.state();
        if state.reads.is_none() {
            return view;
        }
        state.views = WalLog::ALL.map(|log| LogMark::end_of(&*view, log).or(state.views[log as usize]));
        drop(state);
        Arc::new(RecordingView { view, footprint: self })
    }
}

/// A write of the running request, before its commit.
pub(super) struct TrackedWrite {
    footprint: Footprint,
    pub scope: Scope,
    is_critical: bool,
    view: Arc<dyn ReadView>,
}

impl TrackedWrite {
    /// Returns `None` if no response depends on the write.
    pub fn of(txn: &Txn) -> Option<Self> {
        let footprint = Footprint::current().filter(|footprint| !footprint.state().is_exempt)?;
        let scope = [Scope::Shared, Scope::Local].into_iter().find(|scope| txn.writes(*scope))?;
        Some(Self { footprint, scope, is_critical: txn.is_critical(), view: txn.reader().clone() })
    }

    pub fn is_strict(&self) -> bool {
        self.footprint.state().level == Durability::SyncStrict
    }

    /// Records the commit. `now` is a later view, for a cluster that was promoted since the transaction began.
    pub fn committed(&self, positions: &WalPositions, now: &dyn ReadView) {
        let mut state = self.footprint.state();
        state.is_critical |= self.is_critical;
        state.scope = state.scope.filter(|scope| *scope == Scope::Shared).or(Some(self.scope));
        for &log in WalLog::of_scope(self.scope) {
            if let Some(mark) = LogMark::end_of(&*self.view, log).or_else(|| LogMark::end_of(now, log)) {
                state.written[log as usize] = Some(LogMark { wal: positions.of(log).wal, ..mark });
            }
        }
    }
}

struct RecordingView {
    view: Arc<dyn ReadView>,
    footprint: Footprint,
}

impl RecordingView {
    fn scan(&self, prefix: KeyPrefix) -> &dyn ReadView {
        self.footprint.record(|reads| reads.prefixes.push(prefix));
        &*self.view
    }
}

impl ReadView for RecordingView {
    fn get(&self, key: &RowKey) -> Result<Option<StoredRow>, StorageError> {
        self.footprint.record(|reads| reads.rows.push(key.clone()));
        self.view.get(key)
    }
    fn list(&self, under: &KeyPrefix, after: Option<&str>, limit: usize) -> Result<Vec<Arc<str>>, StorageError> {
        self.scan(under.clone()).list(under, after, limit)
    }
    fn children(&self, under: &KeyPrefix, after: Option<&str>, limit: usize) -> Result<Vec<String>, StorageError> {
        self.scan(under.clone()).children(under, after, limit)
    }
    fn page_rows(&self, scope: Scope, page: PageId) -> Result<Vec<(Arc<str>, StoredRow)>, StorageError> {
        self.scan(KeyPrefix::new(scope, "")).page_rows(scope, page)
    }
    fn rows(&self, scope: Scope, after: Option<&str>, bytes_max: usize) -> Result<Vec<(Arc<str>, StoredRow)>, StorageError> {
        self.scan(KeyPrefix::new(scope, "")).rows(scope, after, bytes_max)
    }
    fn meta(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError> {
        self.view.meta(name)
    }
    fn pages(&self, scope: Scope) -> Arc<[PageSum]> {
        self.view.pages(scope)
    }
    fn positions(&self) -> WalPositions {
        self.view.positions()
    }
    fn key_uses(&self) -> KeyUses {
        self.view.key_uses()
    }
    fn role(&self) -> ReplicationRole {
        self.view.role()
    }
    fn dr_role(&self) -> ReplicationRole {
        self.view.dr_role()
    }
}
