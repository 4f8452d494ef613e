//! Coalesces append messages under load. Each message costs its follower a response, an fsync, a write to the store and their context
//! switches, however few entries it has. So everything that no writer waits for is delayed:
//!
//! - The commit index. It travels with later entries instead of in a notice of its own, and followers apply several batches at once.
//! - Entries for a spare follower, without which the leader has committed the previous ones. A commit needs a quorum only, and each commit
//!   shows which followers were the fastest. These receive all entries at once.
//!
//! Neither delays a write while the fastest followers respond. If one of them stops, the commit index stops too, and the waiting entries
//! are sent after [`Delays::without_commit`]. A read on a follower waits for entries and commit index, so it releases all
//! messages. More reads are likely then: for [`Delays::after_read`], only notices wait.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::stream::{self, Peekable};
use futures::{Stream, StreamExt};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::config::LOAD_ENTRIES;
use crate::log::entry::entry_len;
use crate::types::{AppendRequest, LogId, commit_notice_after, index_of, last_log_id};

/// A message of this size doesn't wait for more entries.
const MESSAGE_BYTES: usize = 256 * 1024;

/// Limits for the wait of a message.
#[derive(Clone, Copy)]
struct Delays {
    total: Duration,
    without_commit: Duration,
    after_read: Duration,
}

/// Coalesces the messages of all streams of a leader.
#[derive(Clone)]
pub struct AppendCoalescer {
    delays: Delays,
    reads: watch::Sender<ReadsOnFollowers>,
}

#[derive(Default)]
struct ReadsOnFollowers {
    highest_index: u64,
    last_at: Option<Instant>,
}

/// The last entry that a follower has acknowledged on one stream.
#[derive(Clone)]
pub struct AcknowledgedIndex(Arc<AtomicU64>);

impl Default for AcknowledgedIndex {
    /// A follower isn't spare before its first response.
    fn default() -> Self {
        Self(Arc::new(AtomicU64::new(u64::MAX)))
    }
}

impl AcknowledgedIndex {
    /// Must precede the delivery of the response to openraft: otherwise the follower looks spare for a commit that it caused.
    pub fn set(&self, matched: Option<LogId>) {
        self.0.store(index_of(matched), Ordering::Release);
    }
}

impl Default for AppendCoalescer {
    fn default() -> Self {
        let delays =
            Delays { total: Duration::from_millis(30), without_commit: Duration::from_millis(10), after_read: Duration::from_secs(1) };
        Self { delays, reads: watch::Sender::default() }
    }
}

impl AppendCoalescer {
    /// Sends messages without delay until the followers have received the commit index `index`.
    pub fn release(&self, index: u64) {
        self.reads.send_if_modified(|reads| {
            reads.last_at = Some(Instant::now());
            let is_higher = index > reads.highest_index;
            reads.highest_index = reads.highest_index.max(index);
            is_higher
        });
    }

    fn has_recent_reads(&self) -> bool {
        self.reads.borrow().last_at.is_some_and(|at| at.elapsed() < self.delays.after_read)
    }

    /// Returns the messages for one follower: `requests`, of which consecutive ones may be merged.
    pub fn coalesce<S>(&self, requests: S, acknowledged: AcknowledgedIndex) -> impl Stream<Item = AppendRequest> + use<S>
    where
        S: Stream<Item = AppendRequest> + Unpin,
    {
        let follower = FollowerStream {
            requests: requests.peekable(),
            acknowledged,
            coalescer: self.clone(),
            commit: 0,
            sent_commit: None,
            sent_commit_at: Instant::now(),
            deferred_notice: None,
            sent_entries: 0,
            is_spare: false,
        };
        stream::unfold(follower, async |mut follower| Some((follower.next().await?, follower)))
    }
}

struct FollowerStream<S: Stream> {
    requests: Peekable<S>,
    acknowledged: AcknowledgedIndex,
    coalescer: AppendCoalescer,
    /// Commit index of the newest request.
    commit: u64,
    sent_commit: Option<LogId>,
    sent_commit_at: Instant,
    /// The commit index that was removed from the last message.
    deferred_notice: Option<AppendRequest>,
    /// Number of entries since the last commit notice.
    sent_entries: usize,
    is_spare: bool,
}

impl<S: Stream<Item = AppendRequest> + Unpin> FollowerStream<S> {
    async fn next(&mut self) -> Option<AppendRequest> {
        let mut message = match self.deferred_notice.take() {
            Some(notice) => notice,
            None => self.requests.next().await?,
        };
        self.track_commit(&message);
        let is_notice_under_load = message.entries.is_empty() && std::mem::take(&mut self.sent_entries) >= LOAD_ENTRIES;
        if is_notice_under_load || self.is_spare {
            self.merge_later_requests(&mut message).await;
        }
        self.sent_entries += message.entries.len();
        if message.leader_commit != self.sent_commit {
            if self.may_defer_commit(&message) {
                self.deferred_notice = Some(commit_notice_after(&message));
                message.leader_commit = self.sent_commit;
            } else {
                (self.sent_commit, self.sent_commit_at) = (message.leader_commit, Instant::now());
            }
        }
        Some(message)
    }

    fn may_defer_commit(&self, message: &AppendRequest) -> bool {
        // A spare follower has waited already. A new stream begins with the current commit index.
        !self.is_spare
            && message.entries.len() >= LOAD_ENTRIES
            && self.sent_commit.is_some()
            && !self.coalescer.has_recent_reads()
            && self.sent_commit_at.elapsed() < self.coalescer.delays.total
    }

    /// Reports whether `request` advances the commit index. Only then does the follower change its role: it may have caught up since.
    fn track_commit(&mut self, request: &AppendRequest) -> bool {
        let commit = index_of(request.leader_commit);
        let has_advanced = std::mem::replace(&mut self.commit, commit) < commit;
        if has_advanced {
            let unacknowledged = commit.saturating_sub(self.acknowledged.0.load(Ordering::Acquire));
            self.is_spare = unacknowledged >= LOAD_ENTRIES as u64 && !self.coalescer.has_recent_reads();
        }
        has_advanced
    }

    async fn merge_later_requests(&mut self, message: &mut AppendRequest) {
        let (began, delays) = (Instant::now(), self.coalescer.delays);
        let (mut reads, sent_commit) = (self.coalescer.reads.subscribe(), index_of(self.sent_commit));
        let mut released = pin!(async move { drop(reads.wait_for(|reads| reads.highest_index > sent_commit).await) });
        let mut deadline = pin!(tokio::time::sleep_until(began + delays.without_commit));
        let mut bytes = entries_len(message);
        while (message.entries.is_empty() || self.is_spare) && bytes < MESSAGE_BYTES {
            let next = tokio::select! {
                biased;
                next = std::pin::Pin::new(&mut self.requests).next_if(|next| continues(message, next)) => next,
                () = &mut released => None,
                () = &mut deadline => None,
            };
            let Some(mut next) = next else { return };
            if self.track_commit(&next) {
                deadline.as_mut().reset((Instant::now() + delays.without_commit).min(began + delays.total));
            }
            bytes += entries_len(&next);
            message.leader_commit = next.leader_commit;
            message.entries.append(&mut next.entries);
        }
    }
}

fn continues(message: &AppendRequest, next: &AppendRequest) -> bool {
    next.vote == message.vote && next.prev_log_id == last_log_id(message)
}

fn entries_len(request: &AppendRequest) -> usize {
    request.entries.iter().map(entry_len).sum()
}

#[cfg(test)]
mod tests;
