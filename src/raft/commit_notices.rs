//! Piggybacks the commit index on the next entries under load.
//!
//! openraft sends an append message without entries whenever the commit index advances. That costs each follower a message, a response, a
//! write to the log and their context switches, although the next entries would carry the index soon. So under load, such a notice waits
//! for them. Writers don't wait for notices; a read on a follower does, so it releases them.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use openraft::raft::AppendEntriesRequest;
use tokio::sync::Notify;

use super::types::Types;

/// After fewer entries since the previous notice, a notice doesn't wait: the node has processor time to spare.
const ENTRIES_MIN: usize = 8;
/// Longest wait of a notice.
const DELAY_MAX: Duration = Duration::from_millis(5);

/// Delays the commit notices of all streams of a leader.
#[derive(Clone)]
pub struct CommitNotices {
    delay_max: Duration,
    released: Arc<Notify>,
}

impl Default for CommitNotices {
    fn default() -> Self {
        Self { delay_max: DELAY_MAX, released: Arc::default() }
    }
}

impl CommitNotices {
    /// Sends all waiting notices now.
    pub fn release(&self) {
        self.released.notify_waiters();
    }

    /// Returns `requests` without the notices that a later request replaces in time.
    pub fn coalesce<S>(&self, requests: S) -> impl Stream<Item = S::Item> + use<S>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Unpin,
    {
        stream::unfold((self.clone(), requests.fuse(), 0), async |(notices, mut requests, mut entries)| {
            let mut request = requests.next().await?;
            if request.entries.is_empty() && std::mem::take(&mut entries) >= ENTRIES_MIN {
                request = notices.wait_for_entries(request, &mut requests).await;
            }
            entries += request.entries.len();
            Some((request, (notices, requests, entries)))
        })
    }

    /// Returns the next request with entries, or the newest notice if none arrives in time.
    async fn wait_for_entries(
        &self,
        mut request: AppendEntriesRequest<Types>,
        later: &mut (impl Stream<Item = AppendEntriesRequest<Types>> + Unpin),
    ) -> AppendEntriesRequest<Types> {
        let (mut released, mut deadline) = (pin!(self.released.notified()), pin!(tokio::time::sleep(self.delay_max)));
        while request.entries.is_empty() {
            tokio::select! {
                biased;
                next = later.next() => match next {
                    Some(next) => request = next,
                    None => break,
                },
                () = &mut released => break,
                () = &mut deadline => break,
            }
        }
        request
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::channel::mpsc;
    use openraft::EntryPayload;

    use super::super::types::{Entry, Vote, log_id};
    use super::*;

    fn request(entries: usize, commit: u64) -> AppendEntriesRequest<Types> {
        let entries = vec![Entry { log_id: log_id(1, 1), payload: EntryPayload::Blank }; entries];
        AppendEntriesRequest { vote: Vote::new_committed(1, 1), prev_log_id: None, entries, leader_commit: Some(log_id(1, commit)) }
    }

    /// Returns the commit indexes of all requests that are ready.
    fn ready(requests: &mut (impl Stream<Item = AppendEntriesRequest<Types>> + Unpin)) -> Vec<u64> {
        std::iter::from_fn(|| requests.next().now_or_never().flatten()).map(|request| request.leader_commit.unwrap().index).collect()
    }

    #[tokio::test]
    async fn a_notice_after_many_entries_waits_for_entries_a_read_or_the_end_of_the_stream() {
        let notices = CommitNotices { delay_max: Duration::from_secs(3600), ..CommitNotices::default() };
        let (sender, requests) = mpsc::unbounded();
        let mut sent = pin!(notices.coalesce(requests));
        let send = |requests: &[(usize, u64)]| requests.iter().for_each(|(len, at)| sender.unbounded_send(request(*len, *at)).unwrap());

        send(&[(0, 1), (ENTRIES_MIN - 1, 2), (0, 3), (ENTRIES_MIN - 1, 4), (0, 5)]);
        assert_eq!(ready(&mut sent), [1, 2, 3, 4, 5]);
        send(&[(ENTRIES_MIN - 1, 6), (1, 7), (0, 8), (0, 9)]);
        assert_eq!(ready(&mut sent), [6, 7]);
        send(&[(ENTRIES_MIN, 10), (0, 11), (0, 12)]);
        assert_eq!(ready(&mut sent), [10]);
        notices.release();
        assert_eq!(ready(&mut sent), [12]);
        send(&[(0, 13), (ENTRIES_MIN, 14), (0, 15)]);
        assert_eq!(ready(&mut sent), [13, 14]);
        sender.close_channel();
        assert_eq!(ready(&mut sent), [15]);
    }

    #[tokio::test]
    async fn a_notice_is_sent_although_no_entries_follow() {
        let requests = stream::iter([request(ENTRIES_MIN, 1), request(0, 2)]).chain(stream::pending());
        assert_eq!(CommitNotices::default().coalesce(requests).take(2).count().await, 2);
    }
}
