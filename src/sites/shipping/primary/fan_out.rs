//! Fan-out to many secondaries: streams ship in common rounds, and the records of a round are read and hashed once.
//!
//! A message costs the primary system calls and an acknowledgement, whatever its size. So the interval between rounds grows with the
//! number of streams, which bounds the message rate. A write after an idle interval is shipped at once.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::records::{self, Frame};
use coffer_state_machine::WalLog;
use coffer_storage::{StateStore, StorageError};
use coffer_types::Position;

/// Up to this number of streams, each commit is shipped at once.
const UNPACED_STREAMS_MAX: usize = 4;
/// Added to the interval by each further stream.
const INTERVAL_PER_STREAM: Duration = Duration::from_micros(500);
const CACHED_FRAMES_MAX: usize = 8;

/// Streams ship the records up to `position`, and ignore later commits until the round `ends`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Round {
    pub position: Position,
    pub ends: Instant,
}

/// State that the streams of one log share.
#[derive(Default)]
pub(crate) struct FanOut {
    round: Mutex<Option<Round>>,
    /// By the position before them, newest first.
    frames: Mutex<VecDeque<(Position, Frame)>>,
}

impl FanOut {
    /// Returns the current round, or begins one at the log's `position`. `None` if there are few `streams`.
    pub fn round(&self, streams: usize, position: Position, now: Instant) -> Option<Round> {
        let paced = u32::try_from(streams.saturating_sub(UNPACED_STREAMS_MAX)).ok().filter(|paced| *paced > 0)?;
        let mut round = self.round.lock();
        *round = round.filter(|round| round.ends > now).or(Some(Round { position, ends: now + INTERVAL_PER_STREAM * paced }));
        *round
    }

    /// As [`records::read`]. Streams at the same position get the same frame, so they stay at equal positions.
    pub fn read(&self, store: &dyn StateStore, log: WalLog, after: Position, bytes_max: usize) -> Result<Option<Frame>, StorageError> {
        let cached = self.frames.lock().iter().find(|(start, _)| *start == after).map(|(_, frame)| frame.clone());
        // A restore or another primary may have replaced the history since. A position is a hash of all records before it.
        if let Some(frame) = cached
            && store.position_at(log, frame.upto.wal)? == Some(frame.upto)
        {
            return Ok(Some(frame));
        }
        let frame = records::read(store, log, after, bytes_max)?;
        if let Some(frame) = frame.as_ref().filter(|frame| !frame.records.is_empty()) {
            let mut frames = self.frames.lock();
            frames.truncate(CACHED_FRAMES_MAX - 1);
            frames.push_front((after, frame.clone()));
        }
        Ok(frame)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_state_machine::{Batch, Command, Op, PrimaryState, ReplicationRole, apply};
    use coffer_storage::{MemStore, StoreStateReader};
    use coffer_types::{Generation, Index, RowKey, SetId, WalIndex};

    #[test]
    fn many_streams_share_their_rounds() {
        let (fan_out, start) = (FanOut::default(), Instant::now());
        let at = |millis| start + Duration::from_millis(millis);
        let position = |wal| Position { wal: WalIndex(wal), ..Position::default() };
        assert_eq!(fan_out.round(4, position(0), start), None);
        for (now, began, ends) in [(0, 0, 14), (13, 0, 14), (20, 20, 34)] {
            assert_eq!(fan_out.round(32, position(now), at(now)), Some(Round { position: position(began), ends: at(ends) }));
        }
    }

    fn primary_with(paths: &[&str]) -> MemStore {
        let store = MemStore::new();
        let role = ReplicationRole::Primary { set: SetId::new("set"), generation: Generation(1), state: PrimaryState::Active };
        let enable = Command::SetRole { role, batch: Batch::default() };
        let write = |path: &&str| Command::Write(Batch { ops: vec![Op::Delete { key: RowKey::shared(*path) }], ..Batch::default() });
        for (index, command) in (1..).zip([enable].into_iter().chain(paths.iter().map(write))) {
            store.commit(&[apply(&StoreStateReader(&store), Index(index), &command).unwrap()], &Vec::new()).unwrap();
        }
        store
    }

    #[test]
    fn a_frame_is_reused_only_within_its_history() {
        let fan_out = FanOut::default();
        let read = |paths: &[&str]| fan_out.read(&primary_with(paths), WalLog::Performance, Position::default(), 1024).unwrap().unwrap();
        let first = read(&["a"]);
        assert_eq!(read(&["a", "b"]), first);
        assert_eq!(read(&["c", "b"]).records.len(), 2);
    }
}
