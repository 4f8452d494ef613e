//! Reads the expiration queue incrementally: each entry once, when it is due.
//!
//! A scan from the start would step over the tombstones of all processed entries, and over the backlog of slow mounts. So a cursor only
//! moves forward, and the apply loop reports the entries that are written behind it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::base::{DerivedState, NodeContext, keys};
use coffer_barrier::BarrierError;
use coffer_storage::ReadView;
use coffer_types::{Clock, KeyPrefix, RowKey, Scope};

const PAGE_ROWS: usize = 256;
/// How far a scan looks for the next entry. Each lease that was revoked early has left a tombstone at its former expiration.
const LOOKAHEAD_MS: u64 = 1000;
/// Longest pause between reads, which bounds the delay after a jump of the clock.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(1);

#[derive(Default)]
struct State {
    /// The next scan continues after this path.
    cursor: Option<Arc<str>>,
    /// The cursor may have passed all entries up to this time; `None` before the first scan.
    horizon_ms: Option<u64>,
    /// No entry after the horizon is due before this time.
    next_ms: u64,
    /// Entries up to the horizon that were written or deleted since the last read.
    changed: BTreeSet<RowKey>,
}

/// Position in the expiration queue. For one task only.
pub(crate) struct QueueReader {
    scope: Scope,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
    due_soon: Notify,
}

/// Result of one read.
pub(crate) struct DueEntries {
    pub rows: Vec<RowKey>,
    /// Time until the next entry, at most [`PAUSE_MAX`]. Zero if more are due.
    pub pause: Duration,
}

fn due_ms(path: &str) -> u64 {
    keys::split_expiration(path).map_or(0, |(due_ms, _)| due_ms)
}

/// Returns the longest prefix of all entries from `cursor` to `end_ms`.
fn prefix_between(scope: Scope, cursor: Option<&str>, end_ms: u64) -> KeyPrefix {
    let Some(cursor) = cursor else { return keys::expirations(scope) };
    let end = keys::expiration(end_ms, "").path;
    let common: String = end.chars().zip(cursor.chars()).map_while(|(a, b)| (a == b).then_some(a)).collect();
    KeyPrefix::new(scope, common)
}

impl DerivedState for QueueReader {
    fn invalidate(&self, changed: &[&RowKey]) {
        let mut state = self.state.lock();
        let Some(horizon_ms) = state.horizon_ms else { return };
        let now_ms = self.clock.now().0;
        for &key in changed {
            let due_ms = due_ms(&key.path);
            if due_ms <= horizon_ms {
                state.changed.insert(key.clone());
            } else {
                state.next_ms = state.next_ms.min(due_ms);
            }
            if Duration::from_millis(due_ms.saturating_sub(now_ms)) <= PAUSE_MAX {
                self.due_soon.notify_one();
            }
        }
    }

    fn invalidate_all(&self) {
        *self.state.lock() = State::default();
        self.due_soon.notify_one();
    }
}

impl QueueReader {
    pub(super) fn new(ctx: &NodeContext, scope: Scope) -> Arc<Self> {
        let reader = Arc::new(Self { scope, clock: ctx.clock.clone(), state: Mutex::default(), due_soon: Notify::new() });
        ctx.caches.watch("expiration queue", [keys::expirations(scope).into()], &reader);
        reader
    }

    /// Returns entries that have become due since the last call.
    ///
    /// # Errors
    /// If storage cannot be read. The caller must then start again, with [`DerivedState::invalidate_all`].
    pub(crate) fn read_due(&self, ctx: &NodeContext) -> Result<DueEntries, BarrierError> {
        let now_ms = ctx.now().0;
        // The state changes before the read view is taken, so each entry is in the view or is reported.
        let mut state = self.state.lock();
        state.horizon_ms = state.horizon_ms.max(Some(now_ms));
        let changed: Vec<RowKey> = state.changed.extract_if(.., |key| due_ms(&key.path) <= now_ms).collect();
        let must_scan = state.next_ms <= now_ms;
        if must_scan {
            state.next_ms = u64::MAX;
        }
        drop(state);
        let view = ctx.store.reader();
        let mut rows = if must_scan { self.scan(&*view, now_ms)? } else { Vec::new() };
        for key in changed {
            if view.get(&key)?.is_some() {
                rows.push(key);
            }
        }
        let pause = Duration::from_millis(self.state.lock().next_ms.saturating_sub(now_ms));
        Ok(DueEntries { rows, pause: pause.min(PAUSE_MAX) })
    }

    /// Returns a page of due entries after the cursor, and moves the cursor.
    fn scan(&self, view: &dyn ReadView, now_ms: u64) -> Result<Vec<RowKey>, BarrierError> {
        let cursor = self.state.lock().cursor.clone();
        let end_ms = now_ms + LOOKAHEAD_MS;
        let page = view.list(&prefix_between(self.scope, cursor.as_deref(), end_ms), cursor.as_deref(), PAGE_ROWS)?;
        let (due, later) = page.split_at(page.partition_point(|path| due_ms(path) <= now_ms));
        let (cursor, next_ms) = match due.last() {
            Some(last) if due.len() == PAGE_ROWS => (last.clone(), now_ms),
            _ => (keys::expiration(now_ms + 1, "").path, later.first().map_or(end_ms, |path| due_ms(path))),
        };
        let mut state = self.state.lock();
        // Without a horizon, the state was replaced during the scan.
        if state.horizon_ms.is_some() {
            state.cursor = state.cursor.take().max(Some(cursor));
            state.next_ms = state.next_ms.min(next_ms);
        }
        Ok(due.iter().map(|path| RowKey::new(self.scope, path.clone())).collect())
    }

    /// Waits until an entry that is due soon has changed, or returns at once if one has since the last call.
    pub(super) async fn due_soon(&self) {
        self.due_soon.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_covers_its_time_and_rarely_the_entries_of_the_next_hour() {
        let entry = |ms| keys::expiration(ms, "token/a");
        let mut wide_scans = 0;
        for now_ms in (1_799_999_000_000..).step_by(997).take(10_000) {
            let prefix = prefix_between(Scope::Local, Some(&entry(now_ms).path), now_ms + LOOKAHEAD_MS);
            assert!([0, 1, LOOKAHEAD_MS].iter().all(|ms| prefix.contains(&entry(now_ms + ms))), "{now_ms}");
            wide_scans += usize::from(prefix.contains(&entry(now_ms + 3_600_000)));
        }
        assert!(wide_scans < 20, "{wide_scans}");
    }
}
