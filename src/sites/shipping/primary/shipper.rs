//! State machine of the primary's side of one stream: log shipping. Pure: a test is a list of events and the expected actions.
//!
//! The secondary reports its position. If the kept records reach back to exactly that position, the primary ships the records after it. If
//! not, the primary holds a read view for this stream, and the secondary compares its rows with that, for as long as it takes. The primary
//! reads nothing before the link has capacity, so a slow secondary costs no memory.
//!
//! Not here: reading the store, timers, the network (`session`).

use std::collections::VecDeque;

use bytes::Bytes;

use super::records::Frame;
use crate::link::{FilteredRecords, FromPrimary, FromSecondary};
use crate::page_hashes::{Differences, PageHashes};
use coffer_state_machine::{PageId, WalLog};
use coffer_types::limits::FRAME_BYTES_MAX;
use coffer_types::{Generation, Position, Scope, Timestamp, WalIndex};

/// An event on the stream.
#[derive(Clone, Debug, PartialEq)]
pub enum ShipEvent {
    /// A message from the secondary.
    Received(FromSecondary),
    /// Result of [`ShipAction::LookUp`].
    Found(Option<Position>),
    /// Result of [`ShipAction::TakeSnapshot`]: the position of the read view.
    Snapshot(Position),
    /// Result of [`ShipAction::Compare`]: the pages that differ.
    Differing(Differences),
    /// Result of [`ShipAction::ReadRecords`]; `None` if the kept records no longer reach back to the position.
    Read(Option<Frame>),
    /// Result of [`ShipAction::ReadRecords`] for a filtered secondary; or the reason why it must compare its rows.
    ReadFiltered(Result<FilteredRecords, &'static str>),
    /// The shared log has advanced to this position.
    LogAdvanced(Position),
    /// The link has accepted all messages.
    Drained,
    /// One second has passed.
    Tick,
}

/// An action of the session.
#[derive(Clone, Debug, PartialEq)]
pub enum ShipAction {
    /// Look up the position of this record.
    LookUp(WalIndex),
    /// Hold a read view for this stream.
    TakeSnapshot,
    /// Release the read view.
    DropSnapshot,
    /// Compare these page hashes with those of the read view.
    Compare(Scope, PageHashes),
    /// Send the read view's rows of a page, in parts.
    SendPage(Scope, PageId),
    /// Read the records after a position.
    ReadRecords {
        /// The position.
        after: Position,
        /// Approximate number of bytes to read.
        bytes_max: usize,
    },
    /// Send this message.
    Send(FromPrimary),
    /// Send a heartbeat.
    Beat {
        /// The secondary's time, if this is the response to its heartbeat; else zero.
        echo: Timestamp,
    },
    /// The secondary has committed all records up to this position.
    Acked(Position),
    /// Fence this primary: another cluster was promoted.
    Fence(Generation),
    /// Close the stream, with the reason.
    Close(String),
}

#[derive(Clone, Debug, PartialEq)]
enum State {
    /// The secondary has not reported its position.
    Waiting,
    LookingUp {
        have: Position,
        knows: Generation,
    },
    Snapshotting {
        why: &'static str,
    },
    Resyncing {
        to_send: VecDeque<(Scope, PageId)>,
    },
    Streaming {
        sent: Position,
        is_reading: bool,
    },
    Closed,
}

/// One stream to one secondary.
#[derive(Clone, Debug)]
pub struct Shipper {
    log: WalLog,
    generation: Generation,
    position: Position,
    state: State,
    is_drained: bool,
    /// While streaming: the last record that the secondary has committed.
    committed: WalIndex,
}

impl Shipper {
    /// A new stream of a primary of `generation`, whose `log` has reached `position`.
    pub fn new(log: WalLog, generation: Generation, position: Position) -> Self {
        Self { log, generation, position, state: State::Waiting, is_drained: true, committed: WalIndex(0) }
    }

    /// Name of the state, as in the status.
    pub fn state_name(&self) -> &'static str {
        match &self.state {
            State::Streaming { .. } => "stream-wals",
            State::Resyncing { to_send } if to_send.is_empty() => "merkle-diff",
            State::Snapshotting { .. } | State::Resyncing { .. } => "merkle-sync",
            State::Waiting | State::LookingUp { .. } | State::Closed => "idle",
        }
    }

    /// The last record of this primary's history that the secondary has committed. `None` unless records are streamed: the positions of a
    /// secondary that greets or compares may belong to another history.
    pub fn committed(&self) -> Option<(Generation, WalIndex)> {
        matches!(self.state, State::Streaming { .. }).then_some((self.generation, self.committed))
    }

    /// Handles an event and appends the resulting actions to `out`.
    pub fn step(&mut self, event: ShipEvent, out: &mut Vec<ShipAction>) {
        if self.state == State::Closed {
            return;
        }
        match event {
            ShipEvent::Received(message) => self.receive(message, out),
            ShipEvent::Found(ours) => self.found(ours, out),
            ShipEvent::Snapshot(snapshot) => {
                if let State::Snapshotting { why } = self.state {
                    self.state = State::Resyncing { to_send: VecDeque::new() };
                    let (why, generation) = (why.to_owned(), self.generation);
                    self.send(
                        FromPrimary::Resync {
                            why,
                            generation,
                            snapshot,
                            promotions: Bytes::new(),
                            timelines: Bytes::new(),
                            state: None,
                            history_start: WalIndex(0),
                            used_pages: 0,
                        },
                        out,
                    );
                }
            }
            ShipEvent::Differing(differences) => self.send(FromPrimary::Differing(differences), out),
            ShipEvent::Read(frame) => self.read(frame, out),
            ShipEvent::ReadFiltered(records) => self.read_filtered(records, out),
            ShipEvent::LogAdvanced(upto) => self.position = upto,
            ShipEvent::Drained => self.is_drained = true,
            ShipEvent::Tick => out.push(ShipAction::Beat { echo: Timestamp(0) }),
        }
        self.advance(out);
    }

    fn receive(&mut self, message: FromSecondary, out: &mut Vec<ShipAction>) {
        match message {
            FromSecondary::Hello { have, generation, filling, .. } => {
                if generation > self.generation {
                    out.push(ShipAction::Fence(generation));
                    // The heartbeat contains our generation, for the secondary's operator.
                    out.push(ShipAction::Beat { echo: Timestamp(0) });
                    self.close("a primary of a later generation replaced this one", out);
                } else {
                    out.push(ShipAction::DropSnapshot);
                    if filling {
                        self.resync("the secondary receives its initial copy", out);
                    } else {
                        self.state = State::LookingUp { have, knows: generation };
                        out.push(ShipAction::LookUp(have.wal));
                    }
                }
            }
            FromSecondary::Ack { upto } => {
                if matches!(self.state, State::Streaming { sent, .. } if upto.wal <= sent.wal) {
                    self.committed = upto.wal;
                }
                out.push(ShipAction::Acked(upto));
            }
            FromSecondary::Heartbeat { sent, .. } => out.push(ShipAction::Beat { echo: sent }),
            FromSecondary::ComparePages { scope, hashes } => match self.state {
                State::Resyncing { .. } if hashes.is_valid() && self.may_read(scope) => {
                    out.push(ShipAction::Compare(scope, hashes));
                }
                _ => self.close("unexpected pages to compare", out),
            },
            FromSecondary::FetchPages { scope, pages } if self.may_read(scope) => match &mut self.state {
                State::Resyncing { to_send } if to_send.len() + pages.len() <= coffer_state_machine::PAGES => {
                    to_send.extend(pages.into_iter().map(|page| (scope, page)));
                }
                _ => self.close("unexpected request for pages", out),
            },
            FromSecondary::FetchPages { .. } => self.close("rows of this scope are not shipped to performance secondaries", out),
        }
    }

    fn found(&mut self, ours: Option<Position>, out: &mut Vec<ShipAction>) {
        let State::LookingUp { have, knows } = self.state else { return };
        match ours {
            Some(ours) if ours == have => {
                self.state = State::Streaming { sent: have, is_reading: false };
                self.committed = have.wal;
                self.send(FromPrimary::Streaming { generation: self.generation, position: self.position, timelines: Bytes::new() }, out);
                if knows < self.generation {
                    // Announce the generation before the first record: the next promotion must begin a later one.
                    self.send(FromPrimary::Records { generation: self.generation, after: have, records: Vec::new() }, out);
                }
            }
            Some(ours) if ours.is_filtered() || have.is_filtered() => self.resync("the histories or filters differ", out),
            Some(_) => self.resync("the histories differ", out),
            None if have.wal > self.position.wal => self.resync("the secondary is ahead of this primary", out),
            None => self.resync("the retained records no longer reach back to the secondary's position", out),
        }
    }

    fn read(&mut self, frame: Option<Frame>, out: &mut Vec<ShipAction>) {
        let State::Streaming { sent, is_reading: is_reading @ true } = &mut self.state else { return };
        *is_reading = false;
        match frame {
            None => self.resync("the retained records no longer reach back to the secondary's position", out),
            Some(frame) if frame.records.is_empty() => {}
            Some(Frame { records, upto }) => {
                let after = std::mem::replace(sent, upto);
                self.send(FromPrimary::Records { generation: self.generation, after, records }, out);
            }
        }
    }

    fn read_filtered(&mut self, records: Result<FilteredRecords, &'static str>, out: &mut Vec<ShipAction>) {
        let State::Streaming { sent, is_reading: is_reading @ true } = &mut self.state else { return };
        *is_reading = false;
        match records {
            Err(why) => self.resync(why, out),
            Ok(records) if records.upto == *sent => {}
            Ok(records) => {
                *sent = records.upto;
                self.send(FromPrimary::Filtered { generation: self.generation, records }, out);
            }
        }
    }

    /// Reports whether rows of `scope` may leave this cluster.
    fn may_read(&self, scope: Scope) -> bool {
        self.log == WalLog::Dr || scope == Scope::Shared
    }

    fn resync(&mut self, why: &'static str, out: &mut Vec<ShipAction>) {
        self.state = State::Snapshotting { why };
        out.push(ShipAction::TakeSnapshot);
    }

    /// Starts the next read, once the link has accepted the previous messages.
    fn advance(&mut self, out: &mut Vec<ShipAction>) {
        if !self.is_drained {
            return;
        }
        match &mut self.state {
            State::Streaming { sent, is_reading: is_reading @ false } if sent.wal < self.position.wal => {
                *is_reading = true;
                out.push(ShipAction::ReadRecords { after: *sent, bytes_max: FRAME_BYTES_MAX });
            }
            State::Resyncing { to_send } => {
                if let Some((scope, page)) = to_send.pop_front() {
                    self.is_drained = false;
                    out.push(ShipAction::SendPage(scope, page));
                }
            }
            _ => {}
        }
    }

    fn send(&mut self, message: FromPrimary, out: &mut Vec<ShipAction>) {
        self.is_drained = false;
        out.push(ShipAction::Send(message));
    }

    fn close(&mut self, why: &str, out: &mut Vec<ShipAction>) {
        self.state = State::Closed;
        out.push(ShipAction::Close(why.to_owned()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_types::HistoryHash;

    const GENERATION: Generation = Generation(3);

    fn history(upto: u8) -> (Vec<Bytes>, Position) {
        let records: Vec<Bytes> = (1..=upto).map(|n| Bytes::from(vec![n; 4])).collect();
        let position = records.iter().fold(Position::default(), |position, record| position.then(record));
        (records, position)
    }
    fn hello(have: Position, generation: u64, filling: bool) -> ShipEvent {
        let (api_addr, cluster_addr) = (String::new(), String::new());
        ShipEvent::Received(FromSecondary::Hello {
            have,
            generation: Generation(generation),
            filling,
            api_addr,
            cluster_addr,
            site: bytes::Bytes::new(),
        })
    }
    fn step(shipper: &mut Shipper, event: ShipEvent) -> Vec<ShipAction> {
        let mut out = Vec::new();
        shipper.step(event, &mut out);
        out
    }
    /// Checks the first response to a greeting. `ours` is our own position of the same record.
    #[track_caller]
    fn check(have: Position, ours: Option<Position>, expected: &str) {
        let (_, position) = history(9);
        let mut shipper = Shipper::new(WalLog::Performance, GENERATION, position);
        assert_eq!(step(&mut shipper, hello(have, 3, false)), [ShipAction::DropSnapshot, ShipAction::LookUp(have.wal)]);
        let actions = step(&mut shipper, ShipEvent::Found(ours));
        let response = match &actions[0] {
            ShipAction::Send(FromPrimary::Streaming { position: from, generation: GENERATION, .. }) if *from == position => "streaming",
            ShipAction::TakeSnapshot => match shipper.state {
                State::Snapshotting { why } => why,
                _ => "no reason",
            },
            _ => "something else",
        };
        assert_eq!(response, expected);
        assert_eq!(actions.len(), 1);
    }

    #[test]
    fn a_secondary_of_an_earlier_generation_receives_the_new_one_before_records() {
        let (_, five) = history(5);
        let mut shipper = Shipper::new(WalLog::Performance, GENERATION, five);
        step(&mut shipper, hello(five, 2, false));
        let streaming = ShipAction::Send(FromPrimary::Streaming { generation: GENERATION, position: five, timelines: Bytes::new() });
        let announced = ShipAction::Send(FromPrimary::Records { generation: GENERATION, after: five, records: Vec::new() });
        assert_eq!(step(&mut shipper, ShipEvent::Found(Some(five))), [streaming, announced]);
    }

    #[test]
    fn records_are_shipped_only_after_a_known_position() {
        let (_, five) = history(5);
        let parted = Position { wal: five.wal, history: HistoryHash([1; 32]) };
        check(five, Some(five), "streaming");
        check(parted, Some(five), "the histories differ");
        check(five, None, "the retained records no longer reach back to the secondary's position");
        check(Position { wal: WalIndex(70), ..five }, None, "the secondary is ahead of this primary");
        check(Position::default(), Some(Position::default()), "streaming");
    }

    #[test]
    fn a_secondary_in_its_initial_sync_is_always_compared() {
        let mut shipper = Shipper::new(WalLog::Performance, GENERATION, Position::default());
        assert_eq!(step(&mut shipper, hello(Position::default(), 0, true)), [ShipAction::DropSnapshot, ShipAction::TakeSnapshot]);
    }

    #[test]
    fn a_later_generation_fences_this_primary() {
        let mut shipper = Shipper::new(WalLog::Performance, GENERATION, Position::default());
        let actions = step(&mut shipper, hello(Position::default(), 4, false));
        assert_eq!(actions[0], ShipAction::Fence(Generation(4)));
        assert_eq!(actions[1], ShipAction::Beat { echo: Timestamp(0) });
        assert!(matches!(actions[2], ShipAction::Close(_)));
        assert_eq!(step(&mut shipper, ShipEvent::Tick), []);
    }

    /// A primary with two records that streams to a secondary with both, and their position.
    fn streaming() -> (Shipper, Position) {
        let (_, two) = history(2);
        let mut shipper = Shipper::new(WalLog::Performance, GENERATION, two);
        step(&mut shipper, hello(two, 3, false));
        step(&mut shipper, ShipEvent::Found(Some(two)));
        (shipper, two)
    }

    #[test]
    fn records_are_read_after_the_link_has_accepted_the_previous_ones() {
        let (records, position) = history(4);
        let (mut shipper, two) = streaming();
        assert_eq!(step(&mut shipper, ShipEvent::Drained), []);
        let read = ShipAction::ReadRecords { after: two, bytes_max: FRAME_BYTES_MAX };
        assert_eq!(step(&mut shipper, ShipEvent::LogAdvanced(position)), [read]);
        assert_eq!(step(&mut shipper, ShipEvent::LogAdvanced(position)), []);
        let send = FromPrimary::Records { generation: GENERATION, after: two, records: records[2..3].to_vec() };
        let (_, three) = history(3);
        assert_eq!(
            step(&mut shipper, ShipEvent::Read(Some(Frame { records: records[2..3].to_vec(), upto: three }))),
            [ShipAction::Send(send)]
        );
        assert_eq!(step(&mut shipper, ShipEvent::Drained), [ShipAction::ReadRecords { after: three, bytes_max: FRAME_BYTES_MAX }]);
        assert_eq!(step(&mut shipper, ShipEvent::Read(None)), [ShipAction::TakeSnapshot]);
    }

    #[test]
    fn new_records_are_read_when_the_link_has_capacity_again() {
        let (_, position) = history(4);
        let (mut shipper, two) = streaming();
        assert_eq!(step(&mut shipper, ShipEvent::LogAdvanced(position)), []);
        let read = ShipAction::ReadRecords { after: two, bytes_max: FRAME_BYTES_MAX };
        assert_eq!(step(&mut shipper, ShipEvent::Drained), [read]);
    }

    #[test]
    fn local_rows_leave_the_cluster_for_dr_secondaries_only() {
        for (log, is_sent) in [(WalLog::Performance, false), (WalLog::Dr, true)] {
            for scope in [Scope::Local, Scope::Node] {
                let mut shipper = Shipper::new(log, GENERATION, Position::default());
                step(&mut shipper, hello(Position::default(), 0, true));
                step(&mut shipper, ShipEvent::Snapshot(Position::default()));
                step(&mut shipper, ShipEvent::Drained);
                let actions = step(&mut shipper, ShipEvent::Received(FromSecondary::FetchPages { scope, pages: vec![PageId(0)] }));
                assert_eq!(actions.contains(&ShipAction::SendPage(scope, PageId(0))), is_sent, "{actions:?}");
            }
        }
    }

    #[test]
    fn pages_are_sent_one_at_a_time_and_only_while_comparing() {
        let mut shipper = Shipper::new(WalLog::Performance, GENERATION, Position::default());
        step(&mut shipper, hello(Position::default(), 0, true));
        let resync = step(&mut shipper, ShipEvent::Snapshot(Position::default()));
        assert!(matches!(&resync[0], ShipAction::Send(FromPrimary::Resync { .. })));
        step(&mut shipper, ShipEvent::Drained);
        let sums = PageHashes { round: 1, part_pages: 1, ranges: vec![(PageId(0), Default::default())] };
        let compare = FromSecondary::ComparePages { scope: Scope::Shared, hashes: sums.clone() };
        assert_eq!(step(&mut shipper, ShipEvent::Received(compare)), [ShipAction::Compare(Scope::Shared, sums)]);
        step(&mut shipper, ShipEvent::Differing(Differences { round: 1, pages: vec![PageId(1), PageId(2)] }));
        let fetch = FromSecondary::FetchPages { scope: Scope::Shared, pages: vec![PageId(1), PageId(2)] };
        assert_eq!(step(&mut shipper, ShipEvent::Received(fetch.clone())), []);
        assert_eq!(step(&mut shipper, ShipEvent::Drained), [ShipAction::SendPage(Scope::Shared, PageId(1))]);
        assert_eq!(step(&mut shipper, ShipEvent::Drained), [ShipAction::SendPage(Scope::Shared, PageId(2))]);
        assert_eq!(step(&mut shipper, ShipEvent::Drained), []);

        let mut streaming = Shipper::new(WalLog::Performance, GENERATION, Position::default());
        step(&mut streaming, hello(Position::default(), 0, false));
        step(&mut streaming, ShipEvent::Found(Some(Position::default())));
        assert!(matches!(step(&mut streaming, ShipEvent::Received(fetch))[0], ShipAction::Close(_)));
    }
}
