//! Tests of coalescing, with a leader whose requests and acknowledgements the test chooses.

use std::ops::Range;

use futures::FutureExt;
use futures::channel::mpsc;
use futures::stream::BoxStream;
use openraft::EntryPayload;

use super::*;
use crate::testing::{append_request, entries_and_commit};
use crate::types::{Entry, Payload, Vote, log_id};

const FOREVER: Duration = Duration::from_secs(3600);
const NO_DEADLINES: Delays = Delays { total: FOREVER, without_commit: FOREVER, after_read: Duration::ZERO };

struct TestStream {
    coalescer: AppendCoalescer,
    acknowledged: AcknowledgedIndex,
    requests: mpsc::UnboundedSender<AppendRequest>,
    messages: BoxStream<'static, AppendRequest>,
}

impl TestStream {
    fn new(delays: Delays) -> Self {
        let (coalescer, acknowledged) = (AppendCoalescer { delays, ..AppendCoalescer::default() }, AcknowledgedIndex::default());
        let (requests, receiver) = mpsc::unbounded();
        Self { messages: coalescer.coalesce(receiver, acknowledged.clone()).fuse().boxed(), coalescer, acknowledged, requests }
    }

    fn without_deadlines() -> Self {
        Self::new(NO_DEADLINES)
    }

    /// Makes the follower spare. Entries 11 to 20 wait.
    fn spare(mut self) -> Self {
        assert_eq!(self.send(1..11, 0), [(1..11, 0)]);
        self.acknowledge(0);
        assert_eq!(self.send(11..21, 10), []);
        self
    }

    fn acknowledge(&self, index: u64) {
        self.acknowledged.set(Some(log_id(1, index)));
    }

    fn send(&mut self, entries: Range<u64>, commit: u64) -> Vec<(Range<u64>, u64)> {
        self.requests.unbounded_send(append_request(entries, commit)).unwrap();
        self.ready()
    }

    async fn next_commit(&mut self) -> u64 {
        index_of(tokio::time::timeout(Duration::from_secs(60), self.messages.next()).await.unwrap().unwrap().leader_commit)
    }

    /// Returns the entries and the commit index of each message that is ready.
    fn ready(&mut self) -> Vec<(Range<u64>, u64)> {
        std::iter::from_fn(|| self.messages.next().now_or_never().flatten()).map(|message| entries_and_commit(&message)).collect()
    }
}

#[tokio::test]
async fn nothing_waits_without_load() {
    let mut stream = TestStream::without_deadlines();
    stream.acknowledge(0);
    assert_eq!(stream.send(1..8, 0), [(1..8, 0)]);
    assert_eq!(stream.send(8..8, 7), [(8..8, 7)]);
    assert_eq!(stream.send(8..9, 7), [(8..9, 7)]);
}

#[tokio::test]
async fn a_follower_of_the_quorum_receives_entries_at_once_and_the_commit_index_when_a_read_needs_it() {
    let mut stream = TestStream::without_deadlines();
    assert_eq!(stream.send(1..11, 0), [(1..11, 0)]);
    stream.acknowledge(10);
    assert_eq!(stream.send(11..11, 5), []);
    assert_eq!(stream.send(11..11, 10), []);
    assert_eq!(stream.send(11..21, 10), [(11..21, 0)]);
    stream.coalescer.release(10);
    assert_eq!(stream.ready(), [(21..21, 10)]);
}

#[tokio::test]
async fn entries_and_their_commit_index_do_not_wait_soon_after_a_read() {
    let mut stream = TestStream::new(Delays { after_read: FOREVER, ..NO_DEADLINES }).spare();
    stream.coalescer.release(10);
    assert_eq!(stream.ready(), [(11..21, 10)]);
    assert_eq!(stream.send(21..31, 20), [(21..31, 20)]);
}

#[tokio::test]
async fn the_commit_index_is_deferred_for_a_limited_time() {
    let mut stream = TestStream::new(Delays { total: Duration::ZERO, ..NO_DEADLINES });
    assert_eq!(stream.send(1..11, 0), [(1..11, 0)]);
    assert_eq!(stream.send(11..21, 10), [(11..21, 10)]);

    let mut stream = TestStream::new(Delays { without_commit: Duration::from_millis(1), ..NO_DEADLINES });
    assert_eq!(stream.send(1..11, 0), [(1..11, 0)]);
    stream.requests.unbounded_send(append_request(11..21, 10)).unwrap();
    assert_eq!([stream.next_commit().await, stream.next_commit().await], [0, 10]);
}

#[tokio::test]
async fn a_spare_follower_waits_until_a_commit_depends_on_it() {
    let mut stream = TestStream::without_deadlines().spare();
    stream.acknowledge(10);
    assert_eq!(stream.send(21..31, 10), [], "it has caught up, but was too late for that commit");
    assert_eq!(stream.send(31..31, 20), []);
    stream.coalescer.release(20);
    assert_eq!(stream.ready(), [(11..31, 20)]);
    assert_eq!(stream.send(31..41, 20), [], "the follower has received the read index");
    stream.acknowledge(30);
    assert_eq!(stream.send(41..41, 30), [(31..41, 20)]);
    assert_eq!(stream.send(41..51, 30), [(41..51, 20)]);
}

#[tokio::test]
async fn a_read_releases_a_commit_index_that_is_requested_later() {
    let mut stream = TestStream::without_deadlines().spare();
    stream.coalescer.release(20);
    stream.coalescer.release(5);
    assert_eq!(stream.ready(), [(11..21, 10)]);
    assert_eq!(stream.send(21..21, 20), [(21..21, 20)]);
}

#[tokio::test]
async fn a_message_ends_at_a_gap_another_vote_its_size_limit_and_the_end_of_the_stream() {
    assert_eq!(TestStream::without_deadlines().spare().send(25..31, 10), [(11..21, 10)]);

    let after = |request: Option<AppendRequest>| {
        let mut stream = TestStream::without_deadlines().spare();
        match request {
            Some(request) => stream.requests.unbounded_send(request).unwrap(),
            None => stream.requests.close_channel(),
        }
        stream.ready()
    };
    assert_eq!(after(Some(AppendRequest { vote: Vote::new_committed(2, 1), ..append_request(21..31, 10) })), [(11..21, 10)]);
    let large = Entry { log_id: log_id(1, 21), payload: EntryPayload::Normal(Payload(vec![0; MESSAGE_BYTES].into())) };
    assert_eq!(after(Some(AppendRequest { entries: vec![large], ..append_request(21..21, 10) })), [(11..22, 10)]);
    assert_eq!(after(None), [(11..21, 10)]);
}

#[tokio::test]
async fn a_spare_follower_waits_for_a_limited_time_although_commits_continue() {
    let mut stream = TestStream::new(Delays { total: Duration::ZERO, ..NO_DEADLINES }).spare();
    stream.requests.unbounded_send(append_request(21..31, 20)).unwrap();
    assert_eq!(stream.next_commit().await, 20);
}

#[tokio::test]
async fn commits_extend_the_wait_of_a_spare_follower() {
    let without_commit = Duration::from_millis(100);
    let mut stream = TestStream::new(Delays { without_commit, ..NO_DEADLINES }).spare();
    tokio::time::sleep(without_commit / 2).await;
    let committed_at = Instant::now();
    stream.requests.unbounded_send(append_request(21..31, 20)).unwrap();
    assert_eq!(stream.next_commit().await, 20);
    assert!(committed_at.elapsed() >= without_commit, "a timer never fires early");
}

#[tokio::test]
async fn followers_are_spare_again_some_time_after_a_read() {
    let after_read = Duration::from_millis(1);
    let stream = TestStream::new(Delays { after_read, ..NO_DEADLINES });
    stream.coalescer.release(0);
    tokio::time::sleep(after_read).await;
    stream.spare();
}
