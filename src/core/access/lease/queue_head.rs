//! Head of the expiration queue: finds the earliest entry without a scan.
//!
//! Entries are deleted at the start of the queue, and the store keeps their tombstones until a compaction. A search from the start would
//! step over all of them in each run of the worker, so it starts at the earliest entry that the last search found, or that changed since.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use super::expiration::PAUSE_MAX;
use crate::base::{DerivedState, NodeContext, keys};
use coffer_barrier::BarrierError;
use coffer_types::{Clock, RowKey};

/// Tracks where the expiration queue starts.
pub(crate) struct QueueHead {
    clock: Arc<dyn Clock>,
    /// No entry is due before this time.
    start_ms: AtomicU64,
    due_soon: Notify,
}

/// Returns the time of a queue entry; zero for an invalid path, so that no search skips it.
fn due_ms(path: &str) -> u64 {
    keys::split_expiration(path).map_or(0, |(due_ms, _)| due_ms)
}

impl DerivedState for QueueHead {
    fn invalidate(&self, changed: &[&RowKey]) {
        let Some(earliest) = changed.iter().map(|key| due_ms(&key.path)).min() else { return };
        self.lower_start(earliest);
        // The worker finds later entries after its pause.
        if Duration::from_millis(earliest.saturating_sub(self.clock.now().0)) <= PAUSE_MAX {
            self.due_soon.notify_one();
        }
    }

    fn invalidate_all(&self) {
        self.start_ms.store(0, Ordering::SeqCst);
        self.due_soon.notify_one();
    }
}

impl QueueHead {
    pub(super) fn new(ctx: &NodeContext) -> Arc<Self> {
        let head = Arc::new(Self { clock: ctx.clock.clone(), start_ms: AtomicU64::new(0), due_soon: Notify::new() });
        ctx.caches.register("expiration queue", [keys::expirations().into()], &head);
        head
    }

    /// Returns the time of the earliest entry. For one task only.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub(crate) fn earliest_ms(&self, ctx: &NodeContext) -> Result<Option<u64>, BarrierError> {
        // Reset before the read view is taken: an entry that the view lacks lowers the start afterwards.
        let start_ms = self.start_ms.swap(u64::MAX, Ordering::SeqCst);
        let listed = ctx.store.reader().list(&keys::expirations(), Some(&keys::expiration(start_ms, "").path), 1);
        let paths = listed.inspect_err(|_| self.lower_start(start_ms))?;
        Ok(paths.first().map(|path| due_ms(path)).inspect(|earliest| self.lower_start(*earliest)))
    }

    fn lower_start(&self, due_ms: u64) {
        self.start_ms.fetch_min(due_ms, Ordering::SeqCst);
    }

    /// Waits until an entry that is due soon has changed, or returns at once if one has since the last call. For one task only.
    pub(super) async fn due_soon(&self) {
        self.due_soon.notified().await;
    }
}
