//! Log compaction: takes snapshots and purges the entries that they cover.
//!
//! A snapshot is taken after a number of entries or bytes, not on all nodes at once. Purging stops at the durable state and leaves a
//! margin, so that a follower that was away receives entries and not a whole snapshot. Entries that a slow follower needs next are kept
//! too, up to a limit. Otherwise the log would have moved on whenever that follower has installed a snapshot, and it would receive
//! snapshots indefinitely.
//!
//! All sizes are limited by that of the disk. A node that is short of space keeps no entries behind its snapshot.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;

use super::adapter::StateMachine;
use crate::RaftConfig;
use crate::fatal::stop_process;
use crate::log::LogControl;
use crate::network::contact::followers;
use crate::types::{Types, index_of};
use coffer_pool::run_blocking;
use coffer_storage::StateStore;

/// Timeout of a snapshot. It is retried later.
const SNAPSHOT_WAIT: Duration = Duration::from_secs(60);

/// Entries are kept for a follower that has responded within this number of heartbeats.
const RESPONSE_BEATS_MAX: u32 = 20;
/// Maximum number of entries that are kept for slow followers, as a multiple of the entries between two snapshots.
const HELD_SNAPSHOTS: u64 = 8;
/// Maximum size of all entries that are kept, as a multiple of the bytes that are kept anyway.
const HELD_BYTES: u64 = 2;

/// Tracks how much was applied since the last snapshot.
pub struct Compaction {
    pub raft: openraft::Raft<Types, StateMachine>,
    pub store: Arc<dyn StateStore>,
    pub log: LogControl,
    pub options: RaftConfig,
}

impl Compaction {
    /// Runs until Raft stops.
    pub async fn run(self) {
        // Staggered, because nodes that take snapshots at the same time slow down each other's commits.
        let entries_max = self.options.snapshot_entries + self.options.node_id.0 % (self.options.snapshot_entries / 4).max(1);
        let mut bytes_at_last = 0;
        let mut ticks = tokio::time::interval(self.options.heartbeat_interval * 10);
        loop {
            ticks.tick().await;
            let (applied, snapshot) = {
                let metrics = self.raft.metrics();
                let now = metrics.borrow_watched();
                (index_of(now.last_applied), index_of(now.snapshot))
            };
            let bytes = self.log.counts.bytes.load(Ordering::Relaxed);
            let is_due =
                applied >= snapshot.saturating_add(entries_max) || bytes - bytes_at_last >= self.log.space.fit(self.options.snapshot_bytes);
            let can_free_space = self.log.space.is_low() && self.log.purge_point(u64::MAX, self.log.space.segment_bytes()).is_some();
            if !can_free_space && (!is_due || applied == snapshot) {
                continue;
            }
            bytes_at_last = bytes;
            // Most of the work happens here, concurrently with applying, so that the snapshot itself blocks only shortly. Twice, because
            // much is written during the first flush.
            let store = self.store.clone();
            match run_blocking(move || store.flush().and_then(|()| store.flush())).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) if error.is_out_of_space() => {
                    self.log.space.report_full("flush the state", &error);
                    continue;
                }
                Ok(Err(error)) => stop_process("flush the state", &error),
                Err(_) => return,
            }
            if self.raft.trigger().snapshot().await.is_err() {
                return;
            }
            let is_taken = move |now: &openraft::RaftMetrics<Types>| now.snapshot.is_some_and(|id| id.index >= applied);
            if self.raft.wait(Some(SNAPSHOT_WAIT)).metrics(is_taken, "a triggered snapshot").await.is_err() {
                tracing::warn!(applied, "failed to take a snapshot, keeping the log");
                continue;
            }
            // All entries up to `applied` were applied before the flush.
            if let Some(upto) = self.purge_point()
                && self.raft.trigger().purge_log(upto.min(applied)).await.is_err()
            {
                return;
            }
            tracing::info!(applied, "took a snapshot");
        }
    }
}

impl Compaction {
    /// Returns the highest index that can be purged: no follower needs it, or the limit is reached.
    fn purge_point(&self) -> Option<u64> {
        if self.log.space.is_low() {
            return self.log.purge_point(0, 0);
        }
        let RaftConfig { log_keep_entries, log_keep_bytes, snapshot_entries, .. } = self.options;
        let log_keep_bytes = self.log.space.fit(log_keep_bytes);
        let slowest = {
            let metrics = self.raft.metrics();
            let now = metrics.borrow_watched();
            slowest(&now, self.options.heartbeat_interval * RESPONSE_BEATS_MAX)
        };
        let held = log_keep_entries.saturating_add(snapshot_entries.saturating_mul(HELD_SNAPSHOTS));
        let usual = self.log.purge_point(log_keep_entries, log_keep_bytes);
        let limit = self.log.purge_point(held, log_keep_bytes.saturating_mul(HELD_BYTES));
        spared(usual, limit, slowest)
    }
}

/// Returns the last entry that all followers have which responded within `patience`. `None` on a node that doesn't lead, or if none
/// responded.
fn slowest(now: &openraft::RaftMetrics<Types>, patience: Duration) -> Option<u64> {
    let alive = followers(now).filter(|(_, answered, _)| answered.is_some_and(|ago| ago < patience));
    alive.map(|(_, _, matched)| index_of(matched)).min()
}

/// Returns `usual`, lowered to `slowest`, but at least `limit`.
fn spared(usual: Option<u64>, limit: Option<u64>, slowest: Option<u64>) -> Option<u64> {
    let spared = usual.map(|upto| slowest.map_or(upto, |last| upto.min(last)));
    spared.max(limit)
}

#[cfg(test)]
mod tests {
    use openraft::Instant as _;
    use openraft::alias::InstantOf;
    use openraft::metrics::SerdeInstant;

    use super::*;
    use crate::types::log_id;

    #[test]
    fn entries_for_a_slow_follower_are_kept_up_to_a_limit() {
        assert_eq!(spared(None, None, Some(3)), None);
        assert_eq!(spared(Some(90), None, None), Some(90), "nobody is behind");
        assert_eq!(spared(Some(90), None, Some(95)), Some(90));
        assert_eq!(spared(Some(90), None, Some(40)), Some(40));
        assert_eq!(spared(Some(90), Some(50), Some(40)), Some(50), "too far behind");
        assert_eq!(spared(Some(90), Some(50), Some(0)), Some(50));
    }

    #[test]
    fn followers_without_responses_delay_no_purge() {
        let mut now = openraft::RaftMetrics::<Types>::new_initial(1);
        let answered = |secs: u64| Some(SerdeInstant::new(InstantOf::<Types>::now() - Duration::from_secs(secs)));
        now.heartbeat = Some([(1, answered(0)), (2, answered(0)), (3, answered(9)), (4, None)].into());
        now.replication = Some([(2, Some(log_id(1, 40))), (3, Some(log_id(1, 7)))].into());
        assert_eq!(slowest(&now, Duration::from_secs(1)), Some(40));
        assert_eq!(slowest(&now, Duration::from_secs(60)), Some(7));
    }
}
