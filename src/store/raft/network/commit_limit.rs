//! Limits the commit index in append messages to the entries that the leader has applied.
//!
//! No follower applies an entry before the leader, so a read on the leader never returns older data than a follower has served. Such reads
//! continue while the leader's state machine is slow or waits for disk space. Entries are never delayed.

use futures::{Stream, StreamExt, stream};
use tokio::sync::watch;

use crate::types::{AppendRequest, LogId, commit_notice_after};

/// Returns `requests` for one follower, with commit indexes up to `applied`. A higher one follows as soon as the leader has applied it.
pub fn limit_commit<S>(requests: S, applied: watch::Receiver<Option<LogId>>) -> impl Stream<Item = AppendRequest> + use<S>
where
    S: Stream<Item = AppendRequest> + Unpin,
{
    let limiter = CommitLimiter { requests, applied, withheld_notice: None, is_first: true };
    stream::unfold(limiter, async |mut limiter| Some((limiter.next().await?, limiter)))
}

struct CommitLimiter<S> {
    requests: S,
    applied: watch::Receiver<Option<LogId>>,
    withheld_notice: Option<AppendRequest>,
    is_first: bool,
}

impl<S: Stream<Item = AppendRequest> + Unpin> CommitLimiter<S> {
    async fn next(&mut self) -> Option<AppendRequest> {
        loop {
            let mut request = match self.withheld_notice.take() {
                None => self.requests.next().await?,
                Some(notice) => self.next_request_or(notice).await?,
            };
            // The first message of a stream may be a heartbeat or a probe, which needs a response.
            let is_urgent = std::mem::take(&mut self.is_first) || !request.entries.is_empty();
            let applied = *self.applied.borrow();
            if request.leader_commit <= applied {
                return Some(request);
            }
            self.withheld_notice = Some(commit_notice_after(&request));
            if is_urgent {
                request.leader_commit = applied;
                return Some(request);
            }
        }
    }

    /// Returns `notice` once it may be sent, unless a request arrives first: its commit index is at least as high.
    async fn next_request_or(&mut self, notice: AppendRequest) -> Option<AppendRequest> {
        let commit = notice.leader_commit;
        let is_applied = async { self.applied.wait_for(|applied| *applied >= commit).await.is_ok() };
        tokio::select! {
            biased;
            request = self.requests.next() => request,
            true = is_applied => Some(notice),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use futures::FutureExt;
    use futures::channel::mpsc;

    use super::*;
    use crate::testing::{append_request, entries_and_commit};
    use crate::types::log_id;

    enum Event {
        /// Entries and commit index.
        Request(Range<u64>, u64),
        Applied(u64),
    }

    #[tokio::test]
    async fn entries_are_sent_at_once_and_a_commit_index_once_it_is_applied() {
        use Event::{Applied, Request};
        let steps = [
            (Request(5..5, 4), Some((5..5, 2))),
            (Applied(3), None),
            (Applied(4), Some((5..5, 4))),
            (Request(5..9, 4), Some((5..9, 4))),
            (Request(9..9, 6), None),
            (Request(9..9, 8), None),
            (Applied(6), None),
            (Request(9..12, 8), Some((9..12, 6))),
            (Applied(11), Some((12..12, 8))),
            (Request(12..12, 11), Some((12..12, 11))),
            (Applied(12), None),
        ];
        let (requests, receiver) = mpsc::unbounded();
        let applied = watch::Sender::new(Some(log_id(1, 2)));
        let mut messages = limit_commit(receiver, applied.subscribe()).boxed();
        for (step, (event, expected)) in steps.into_iter().enumerate() {
            match event {
                Request(entries, commit) => requests.unbounded_send(append_request(entries, commit)).unwrap(),
                Applied(index) => drop(applied.send_replace(Some(log_id(1, index)))),
            }
            let ready: Vec<_> = std::iter::from_fn(|| messages.next().now_or_never().flatten()).map(|it| entries_and_commit(&it)).collect();
            assert_eq!(ready, Vec::from_iter(expected), "step {step}");
        }

        requests.unbounded_send(append_request(12..12, 13)).unwrap();
        requests.close_channel();
        assert!(messages.next().now_or_never().unwrap().is_none(), "a withheld notice doesn't keep the stream open");
    }
}
