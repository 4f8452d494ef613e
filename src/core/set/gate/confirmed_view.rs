//! The last confirmed state of a primary whose secondaries are away. Endpoints that must stay available read it in place of the present.

use std::collections::VecDeque;
use std::sync::Arc;

use super::SyncGate;
use crate::base::LogMark;
use coffer_rules::{Confirmation, Durability};
use coffer_state_machine::{KeyUses, PageId, PageSum, ReplicationRole, StoredRow, WalLog, WalPositions};
use coffer_storage::{ReadView, StorageError};
use coffer_types::{KeyPrefix, RowKey, Scope};

const LOG: WalLog = WalLog::Performance;
/// With more unconfirmed commits, the state at some confirmations is not retained.
const VIEWS_MAX: usize = 1024;

/// The read views after each commit, from the last confirmed one on.
#[derive(Default)]
pub(super) struct RecentViews(VecDeque<(LogMark, Arc<dyn ReadView>)>);

impl RecentViews {
    fn push(&mut self, end: LogMark, view: Arc<dyn ReadView>) {
        if self.0.len() < VIEWS_MAX && self.0.back().is_none_or(|(last, _)| *last != end) {
            self.0.push_back((end, view));
        }
    }

    pub fn release_before(&mut self, confirmed: LogMark) {
        while self.0.front().is_some_and(|(end, _)| *end < confirmed) {
            self.0.pop_front();
        }
    }

    pub fn clear(&mut self) {
        self.0.clear();
    }

    fn at(&self, confirmed: LogMark) -> Option<Arc<dyn ReadView>> {
        self.0.front().filter(|(end, _)| *end == confirmed).map(|(_, view)| view.clone())
    }
}

impl SyncGate {
    /// Retains the present state, if this node waits for confirmations.
    pub(crate) fn retain_view(&self) {
        let view = self.ctx.store.reader();
        let awaits_confirmations = || self.ctx.raft.leading_term().is_some() && self.policy().config.durability > Durability::Async;
        match LogMark::end_of(&*view, LOG).filter(|_| awaits_confirmations()) {
            Some(end) => self.recent_views.lock().push(end, view),
            None => self.release_views(),
        }
    }

    /// Runs periodically. A node that has just become active has applied no write yet, and a waived confirmation may not arrive for days.
    pub(super) fn maintain_views(&self) {
        match self.confirmation(LOG, self.policy().config.durability) {
            Confirmation::NotNeeded | Confirmation::Waived => self.release_views(),
            Confirmation::Awaited(_) | Confirmation::Required(_) => self.retain_view(),
        }
    }

    /// A view keeps its database open, also after another one has replaced it.
    pub(crate) fn release_views(&self) {
        self.recent_views.lock().clear();
    }

    /// Returns `present` without its unconfirmed shared writes; `None` unless it has some that can't be disclosed for now.
    pub fn confirmed_view(&self, present: &Arc<dyn ReadView>) -> Option<Arc<dyn ReadView>> {
        let end = LogMark::end_of(&**present, LOG)?;
        if !self.confirmation(LOG, self.policy().config.durability).is_required() {
            return None;
        }
        let progress = self.progress(LOG);
        if !progress.is_stalled() || progress.has(end) {
            return None;
        }
        let confirmed = self.recent_views.lock().at(progress.confirmed)?;
        let is_of_this_log = self.has_record(confirmed.positions().performance);
        is_of_this_log.then(|| Arc::new(ConfirmedView { confirmed, present: present.clone() }) as _)
    }
}

/// Confirmed shared rows, and the present rows of the other scopes.
struct ConfirmedView {
    confirmed: Arc<dyn ReadView>,
    present: Arc<dyn ReadView>,
}

impl ConfirmedView {
    fn of(&self, scope: Scope) -> &dyn ReadView {
        if scope == Scope::Shared { &*self.confirmed } else { &*self.present }
    }
}

impl ReadView for ConfirmedView {
    fn get(&self, key: &RowKey) -> Result<Option<StoredRow>, StorageError> {
        self.of(key.scope).get(key)
    }
    fn list(&self, under: &KeyPrefix, after: Option<&str>, limit: usize) -> Result<Vec<Arc<str>>, StorageError> {
        self.of(under.scope).list(under, after, limit)
    }
    fn children(&self, under: &KeyPrefix, after: Option<&str>, limit: usize) -> Result<Vec<String>, StorageError> {
        self.of(under.scope).children(under, after, limit)
    }
    fn page_rows(&self, scope: Scope, page: PageId) -> Result<Vec<(Arc<str>, StoredRow)>, StorageError> {
        self.of(scope).page_rows(scope, page)
    }
    fn rows(&self, scope: Scope, after: Option<&str>, bytes_max: usize) -> Result<Vec<(Arc<str>, StoredRow)>, StorageError> {
        self.of(scope).rows(scope, after, bytes_max)
    }
    fn meta(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError> {
        self.present.meta(name)
    }
    fn pages(&self, scope: Scope) -> Arc<[PageSum]> {
        self.of(scope).pages(scope)
    }
    fn positions(&self) -> WalPositions {
        self.present.positions()
    }
    fn key_uses(&self) -> KeyUses {
        self.present.key_uses()
    }
    fn role(&self) -> ReplicationRole {
        self.present.role()
    }
    fn dr_role(&self) -> ReplicationRole {
        self.present.dr_role()
    }
}
