//! State machine of the secondary's side of one stream. Pure: a test is a list of events and the expected actions.
//!
//! Records become entries of this cluster's own Raft group, with one entry in flight and as many records in each as fit. Committed records
//! are acknowledged. `apply` checks order and generation: if it rejects records, the secondary reports its position again.
//!
//! Not here: comparing (`resync`), reconnecting (`follower`).

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use super::resync::{Progress, Resync, ResyncAction, SyncTarget};
use crate::link::{FilteredRecords, FromPrimary, FromSecondary};
use coffer_state_machine::{Command, DrCommand, Op, PageId, PageSum, RejectReason, WalLog};
use coffer_types::limits::FRAME_BYTES_MAX;
use coffer_types::{Generation, Position, Scope, SetId, Timestamp};

/// Back-pressure: the stream is not read while more than this number of bytes waits to be proposed.
const QUEUED_BYTES_MAX: usize = 4 * FRAME_BYTES_MAX;

/// Number of consecutive out-of-order rejections after which the stream is closed.
const OUT_OF_ORDER_MAX: u32 = 2;

/// An event on the stream.
#[derive(Clone, Debug, PartialEq)]
pub enum ApplyEvent {
    /// The stream is open.
    Connected,
    /// A message from the primary.
    Received(FromPrimary),
    /// Result of [`ApplyAction::ReadOwnSums`].
    OwnSums(Vec<PageSum>),
    /// Result of [`ApplyAction::ReadOwnRows`].
    OwnRows(Vec<(Arc<str>, Bytes)>),
    /// The proposal is committed. Contains the new position of the log.
    Committed(Position),
    /// The state machine rejected the proposal.
    Refused(RejectReason),
    /// The outcome of the proposal is unknown, or this node no longer leads.
    ProposalFailed(String),
}

/// An action of the session.
#[derive(Clone, Debug, PartialEq)]
pub enum ApplyAction {
    /// Send a greeting with the store's current position.
    Greet,
    /// Send this message.
    Send(FromSecondary),
    /// Read the page hashes of this cluster.
    ReadOwnSums(Scope),
    /// Read this cluster's rows of a page.
    ReadOwnRows(Scope, PageId),
    /// Propose this command. There is one proposal at a time.
    Propose(Command),
    /// Handle a heartbeat of the primary.
    Beat {
        /// The primary's time.
        now: Timestamp,
        /// Our own time, if this is a response to our heartbeat. Zero requests a response.
        echo: Timestamp,
        /// The primary's position.
        position: Position,
        /// Cluster addresses of the primary's nodes.
        cluster_addrs: Vec<String>,
        /// API address of the primary's active node.
        api_addr: String,
        /// Cluster address of the primary's active node.
        cluster_addr: String,
        /// Whether the primary is demoted.
        is_demoted: bool,
        /// The secondary's filter, as encoded by the primary.
        filter: Bytes,
    },
    /// Close the stream, with the reason.
    Close(String),
}

/// Phase of the synchronization, for the status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Phase {
    /// Not connected, or without a response to the greeting.
    #[default]
    Idle,
    /// Comparing pages with a snapshot.
    Comparing,
    /// Fetching the pages that differ.
    Fetching(Progress),
    /// Applying records.
    Streaming,
}

#[derive(Clone, Debug)]
enum State {
    Greeting,
    Streaming(VecDeque<Frame>),
    Resyncing(Box<Resync>, VecDeque<Rows>),
    Closed,
}

#[derive(Clone, Debug)]
struct Frame {
    generation: Generation,
    after: Position,
    content: FrameContent,
    bytes: usize,
}

#[derive(Clone, Debug)]
enum FrameContent {
    Records(Vec<Bytes>),
    /// Writes that a filter has selected, with the position after them and the commit time of their last record.
    Filtered(Vec<Op>, Position, Timestamp),
}

impl Frame {
    /// Adds the content of the following frame. Returns that frame if both cannot be one entry.
    fn append(&mut self, next: Self) -> Option<Self> {
        if next.generation != self.generation || self.bytes + next.bytes > FRAME_BYTES_MAX {
            return Some(next);
        }
        match (&mut self.content, next.content) {
            (FrameContent::Records(records), FrameContent::Records(more)) => records.extend(more),
            (FrameContent::Filtered(ops, upto, at), FrameContent::Filtered(more, end, last)) if *upto == next.after => {
                ops.extend(more);
                (*upto, *at) = (end, last);
            }
            (_, content) => return Some(Self { content, ..next }),
        }
        self.bytes += next.bytes;
        None
    }
}

/// Received rows, for which this cluster's own rows of the page are not read yet.
#[derive(Clone, Debug)]
struct Rows {
    page: PageId,
    rows: Vec<(String, Bytes)>,
    is_last: bool,
}

/// One stream from the primary.
#[derive(Clone, Debug)]
pub struct Applier {
    log: WalLog,
    state: State,
    is_proposing: bool,
    /// A snapshot to compare with. The comparison starts once the current proposal is settled.
    snapshot: Option<SyncTarget>,
    /// Pages that are repaired before all others.
    first: Arc<[PageId]>,
    /// The replication set of the stream.
    set: SetId,
    out_of_order: u32,
}

impl Default for Applier {
    fn default() -> Self {
        Self::new(WalLog::Performance, SetId::new(""), Arc::default())
    }
}

impl Applier {
    /// A new stream of the `log` of `set`, before the first response. Differing pages that are in `first` are repaired before all others.
    pub fn new(log: WalLog, set: SetId, first: Arc<[PageId]>) -> Self {
        Self { log, state: State::Greeting, is_proposing: false, snapshot: None, first, set, out_of_order: 0 }
    }

    /// The phase, for the status.
    pub fn phase(&self) -> Phase {
        match &self.state {
            State::Greeting | State::Closed => Phase::Idle,
            State::Streaming(_) => Phase::Streaming,
            State::Resyncing(resync, _) if resync.progress().pages_total == 0 => Phase::Comparing,
            State::Resyncing(resync, _) => Phase::Fetching(resync.progress()),
        }
    }

    /// Back-pressure: whether the stream may be read. False while too many bytes wait to be proposed.
    pub fn has_capacity(&self) -> bool {
        match &self.state {
            State::Streaming(queue) => queue.iter().map(|frame| frame.bytes).sum::<usize>() < QUEUED_BYTES_MAX,
            State::Resyncing(resync, _) => resync.waiting_bytes() < QUEUED_BYTES_MAX,
            State::Greeting | State::Closed => true,
        }
    }

    /// Handles an event and appends the resulting actions to `out`.
    pub fn step(&mut self, event: ApplyEvent, out: &mut Vec<ApplyAction>) {
        if matches!(self.state, State::Closed) {
            return;
        }
        match event {
            ApplyEvent::Connected => out.push(ApplyAction::Greet),
            ApplyEvent::Received(message) => self.receive(message, out),
            ApplyEvent::OwnSums(pages) => self.resync(out, |resync, needs| resync.own_sums(pages, needs)),
            ApplyEvent::OwnRows(rows) => {
                if let State::Resyncing(resync, _) = &mut self.state {
                    resync.own_rows(rows);
                }
                self.rows_in(out);
            }
            ApplyEvent::Committed(position) => self.committed(position, out),
            ApplyEvent::Refused(refusal) => self.refused(&refusal, out),
            ApplyEvent::ProposalFailed(why) => self.close(why, out),
        }
        self.propose_records(out);
    }

    fn receive(&mut self, message: FromPrimary, out: &mut Vec<ApplyAction>) {
        match message {
            FromPrimary::Streaming { .. } => self.state = State::Streaming(VecDeque::new()),
            FromPrimary::Resync { generation, snapshot, state, used_pages, .. } => {
                self.state = State::Greeting;
                self.snapshot = Some(SyncTarget { position: snapshot, set: self.set.clone(), generation, state, used_pages });
                self.compare(out);
            }
            FromPrimary::Records { generation, after, records } => {
                // In any other state, the records were sent before the primary received the last greeting.
                if let State::Streaming(queue) = &mut self.state {
                    let bytes = records.iter().map(Bytes::len).sum();
                    queue.push_back(Frame { generation, after, content: FrameContent::Records(records), bytes });
                }
            }
            FromPrimary::Filtered { generation, records: FilteredRecords { after, upto, at, ops } } => {
                if let State::Streaming(queue) = &mut self.state {
                    let bytes = ops.iter().map(|op| op.key().path.len() + op.value().map_or(0, Bytes::len)).sum();
                    queue.push_back(Frame { generation, after, content: FrameContent::Filtered(ops, upto, at), bytes });
                }
            }
            FromPrimary::Differing(differences) => self.resync(out, |resync, needs| resync.compared(differences, needs)),
            FromPrimary::Rows { page, rows, is_last } => {
                if let State::Resyncing(_, waiting) = &mut self.state {
                    waiting.push_back(Rows { page, rows, is_last });
                }
                self.rows_in(out);
            }
            FromPrimary::Heartbeat {
                now,
                echo,
                position,
                generation: _,
                cluster_addrs,
                api_addr,
                cluster_addr,
                trial: _,
                is_demoted,
                filter,
            } => {
                out.push(ApplyAction::Beat { now, echo, position, cluster_addrs, api_addr, cluster_addr, is_demoted, filter });
            }
        }
    }

    fn compare(&mut self, out: &mut Vec<ApplyAction>) {
        if self.is_proposing {
            return;
        }
        if let Some(target) = self.snapshot.take() {
            let mut needs = Vec::new();
            let resync = Resync::begin(target, self.first.clone(), &mut needs);
            self.state = State::Resyncing(Box::new(resync), VecDeque::new());
            self.fulfil(needs, out);
        }
    }

    /// Compares received rows with our own ones, once those of their page are read.
    fn rows_in(&mut self, out: &mut Vec<ApplyAction>) {
        let State::Resyncing(resync, waiting) = &mut self.state else { return };
        let mut needs = Vec::new();
        while let Some(rows) = waiting.pop_front() {
            if resync.needs_local_rows(rows.page) {
                out.push(ApplyAction::ReadOwnRows(resync.scope(), rows.page));
                waiting.push_front(rows);
                break;
            }
            if let Err(error) = resync.rows(rows.page, rows.rows, rows.is_last, &mut needs) {
                return self.close(error.to_string(), out);
            }
        }
        self.fulfil(needs, out);
    }

    fn committed(&mut self, position: Position, out: &mut Vec<ApplyAction>) {
        self.is_proposing = false;
        self.out_of_order = 0;
        out.push(ApplyAction::Send(FromSecondary::Ack { upto: position }));
        if let State::Resyncing(resync, _) = &mut self.state {
            let mut needs = Vec::new();
            let is_done = resync.committed(&mut needs);
            self.fulfil(needs, out);
            if is_done {
                self.state = State::Greeting;
                out.push(ApplyAction::Greet);
            }
        }
        self.compare(out);
    }

    fn refused(&mut self, refusal: &RejectReason, out: &mut Vec<ApplyAction>) {
        self.is_proposing = false;
        self.out_of_order += 1;
        if self.snapshot.is_some() {
            self.compare(out);
        } else if *refusal == RejectReason::OutOfOrder && self.out_of_order < OUT_OF_ORDER_MAX {
            self.state = State::Greeting;
            out.push(ApplyAction::Greet);
        } else {
            self.close(refusal.to_string(), out);
        }
    }

    fn resync(&mut self, out: &mut Vec<ApplyAction>, step: impl FnOnce(&mut Resync, &mut Vec<ResyncAction>)) {
        if let State::Resyncing(resync, _) = &mut self.state {
            let mut needs = Vec::new();
            step(resync, &mut needs);
            self.fulfil(needs, out);
        }
    }

    fn fulfil(&mut self, needs: Vec<ResyncAction>, out: &mut Vec<ApplyAction>) {
        out.extend(needs.into_iter().map(|need| match need {
            ResyncAction::OwnSums(scope) => ApplyAction::ReadOwnSums(scope),
            ResyncAction::Send(message) => ApplyAction::Send(message),
            ResyncAction::Propose(command) => {
                self.is_proposing = true;
                ApplyAction::Propose(command)
            }
        }));
    }

    fn propose_records(&mut self, out: &mut Vec<ApplyAction>) {
        let State::Streaming(queue) = &mut self.state else { return };
        if self.is_proposing {
            return;
        }
        let Some(mut frame) = queue.pop_front() else { return };
        while let Some(next) = queue.pop_front() {
            if let Some(next) = frame.append(next) {
                queue.push_front(next);
                break;
            }
        }
        self.is_proposing = true;
        let Frame { generation, after, content, .. } = frame;
        out.push(ApplyAction::Propose(match (self.log, content) {
            (WalLog::Performance, FrameContent::Records(records)) => Command::Ship { generation, after, records },
            (WalLog::Dr, FrameContent::Records(records)) => Command::Dr(DrCommand::Ship { generation, after, records }),
            // Nothing checks that the writes continue from this cluster's position: they follow the greeting, one proposal after the other.
            (_, FrameContent::Filtered(ops, upto, at)) => Command::Repair { ops, done: Some(upto), at, set: self.set.clone(), generation },
        }));
    }

    fn close(&mut self, why: String, out: &mut Vec<ApplyAction>) {
        self.state = State::Closed;
        out.push(ApplyAction::Close(why));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::page_hashes::Differences;

    const GENERATION: Generation = Generation(2);

    fn step(applier: &mut Applier, event: ApplyEvent) -> Vec<ApplyAction> {
        let mut out = Vec::new();
        applier.step(event, &mut out);
        out
    }
    fn records(after: Position, bytes: &[u8]) -> (FromPrimary, Position) {
        let records: Vec<Bytes> = bytes.iter().map(|n| Bytes::from(vec![*n])).collect();
        let upto = records.iter().fold(after, |position, record| position.then(record));
        (FromPrimary::Records { generation: GENERATION, after, records }, upto)
    }
    fn streaming() -> Applier {
        let mut applier = Applier::default();
        assert_eq!(step(&mut applier, ApplyEvent::Connected), [ApplyAction::Greet]);
        step(
            &mut applier,
            ApplyEvent::Received(FromPrimary::Streaming { generation: GENERATION, position: Position::default(), timelines: Bytes::new() }),
        );
        applier
    }
    fn ship(after: Position, bytes: &[u8]) -> ApplyAction {
        let records = bytes.iter().map(|n| Bytes::from(vec![*n])).collect();
        ApplyAction::Propose(Command::Ship { generation: GENERATION, after, records })
    }

    #[test]
    fn one_entry_is_in_flight_and_waiting_records_share_the_next() {
        let mut applier = streaming();
        let start = Position::default();
        let (first, one) = records(start, &[1]);
        let (second, two) = records(one, &[2]);
        let (third, three) = records(two, &[3, 4]);
        assert_eq!(step(&mut applier, ApplyEvent::Received(first)), [ship(start, &[1])]);
        assert_eq!(step(&mut applier, ApplyEvent::Received(second)), []);
        assert_eq!(step(&mut applier, ApplyEvent::Received(third)), []);
        let ack = |upto| ApplyAction::Send(FromSecondary::Ack { upto });
        assert_eq!(step(&mut applier, ApplyEvent::Committed(one)), [ack(one), ship(one, &[2, 3, 4])]);
        assert_eq!(step(&mut applier, ApplyEvent::Committed(three)), [ack(three)]);
    }

    #[test]
    fn records_from_before_the_last_greeting_are_ignored() {
        let mut applier = streaming();
        let (first, one) = records(Position::default(), &[1]);
        let (late, _) = records(one, &[2]);
        step(&mut applier, ApplyEvent::Received(first));
        assert_eq!(step(&mut applier, ApplyEvent::Refused(RejectReason::OutOfOrder)), [ApplyAction::Greet]);
        assert_eq!(step(&mut applier, ApplyEvent::Received(late)), []);
        assert_eq!(applier.phase(), Phase::Idle);
    }

    #[test]
    fn rejections_close_the_stream_unless_a_greeting_can_resolve_them() {
        let end = |refusals: &[RejectReason]| {
            let mut applier = streaming();
            let mut last = Vec::new();
            for refusal in refusals {
                step(
                    &mut applier,
                    ApplyEvent::Received(FromPrimary::Streaming {
                        generation: GENERATION,
                        position: Position::default(),
                        timelines: Bytes::new(),
                    }),
                );
                step(&mut applier, ApplyEvent::Received(records(Position::default(), &[1]).0));
                last = step(&mut applier, ApplyEvent::Refused(refusal.clone()));
            }
            matches!(last.as_slice(), [ApplyAction::Close(_)])
        };
        assert!(!end(&[RejectReason::OutOfOrder]));
        assert!(end(&[RejectReason::OutOfOrder, RejectReason::OutOfOrder]));
        assert!(end(&[RejectReason::NotSecondary]));
        assert!(end(&[RejectReason::BadRecord]));
        assert!(end(&[RejectReason::OldGeneration { theirs: Generation(1), ours: Generation(2) }]));
    }

    #[test]
    fn an_unknown_outcome_closes_the_stream() {
        let mut applier = streaming();
        step(&mut applier, ApplyEvent::Received(records(Position::default(), &[1]).0));
        assert_eq!(step(&mut applier, ApplyEvent::ProposalFailed("x".to_owned())), [ApplyAction::Close("x".to_owned())]);
        assert_eq!(step(&mut applier, ApplyEvent::Committed(Position::default())), []);
    }

    #[test]
    fn a_comparison_ends_in_a_new_greeting_from_the_snapshot() {
        let mut applier = Applier::default();
        let snapshot = Position::default().then(b"x");
        let resync = FromPrimary::Resync {
            why: String::new(),
            generation: GENERATION,
            snapshot,
            promotions: Bytes::new(),
            timelines: Bytes::new(),
            state: None,
            history_start: coffer_types::WalIndex(0),
            used_pages: 0,
        };
        assert_eq!(step(&mut applier, ApplyEvent::Received(resync)), [ApplyAction::ReadOwnSums(Scope::Shared)]);
        assert_eq!(applier.phase(), Phase::Comparing);
        let mut actions = step(&mut applier, ApplyEvent::OwnSums(vec![Default::default(); coffer_state_machine::PAGES]));
        while let [ApplyAction::Send(FromSecondary::ComparePages { scope: Scope::Shared, hashes })] = actions.as_slice() {
            let first_of_part = PageId(if hashes.part_pages == 1 { 7 } else { 0 });
            let differences = Differences { round: hashes.round, pages: vec![first_of_part] };
            actions = step(&mut applier, ApplyEvent::Received(FromPrimary::Differing(differences)));
        }
        assert_eq!(actions, [ApplyAction::Send(FromSecondary::FetchPages { scope: Scope::Shared, pages: vec![PageId(7)] })]);
        let rows = FromPrimary::Rows { page: PageId(7), rows: vec![("a".to_owned(), Bytes::new())], is_last: true };
        assert_eq!(step(&mut applier, ApplyEvent::Received(rows)), [ApplyAction::ReadOwnRows(Scope::Shared, PageId(7))]);
        let own = vec![(Arc::from("b"), Bytes::new())];
        let proposed = step(&mut applier, ApplyEvent::OwnRows(own));
        let [ApplyAction::Propose(Command::Repair { ops, done: Some(done), .. })] = proposed.as_slice() else { panic!("{proposed:?}") };
        assert_eq!((ops.len(), *done), (2, snapshot));
        let after = step(&mut applier, ApplyEvent::Committed(snapshot));
        assert_eq!(after, [ApplyAction::Send(FromSecondary::Ack { upto: snapshot }), ApplyAction::Greet]);
    }

    #[test]
    fn a_snapshot_waits_for_the_proposal_in_flight() {
        let mut applier = streaming();
        let (first, one) = records(Position::default(), &[1]);
        step(&mut applier, ApplyEvent::Received(first));
        let resync = FromPrimary::Resync {
            why: String::new(),
            generation: GENERATION,
            snapshot: one,
            promotions: Bytes::new(),
            timelines: Bytes::new(),
            state: None,
            history_start: coffer_types::WalIndex(0),
            used_pages: 0,
        };
        assert_eq!(step(&mut applier, ApplyEvent::Received(resync)), []);
        let ack = ApplyAction::Send(FromSecondary::Ack { upto: one });
        assert_eq!(step(&mut applier, ApplyEvent::Committed(one)), [ack, ApplyAction::ReadOwnSums(Scope::Shared)]);
    }

    #[test]
    fn a_full_applier_has_no_capacity() {
        let mut applier = streaming();
        let big = Bytes::from(vec![0; FRAME_BYTES_MAX]);
        for _ in 0..5 {
            assert!(applier.has_capacity());
            let frame = FromPrimary::Records { generation: GENERATION, after: Position::default(), records: vec![big.clone()] };
            step(&mut applier, ApplyEvent::Received(frame));
        }
        assert!(!applier.has_capacity());
    }
}
