//! Log recovery: reads the segments after a restart, and removes the remains of a crash.
//!
//! A crash can leave a torn write at the end, and purged segments before the start whose deletion was interrupted.
//! Not here: encoding (`log::file`).

use std::collections::VecDeque;
use std::io;
use std::path::Path;

use bytes::{Buf, Bytes};

use super::disk::{LogFileSystem, OpenMode, SyncMode};
use super::entry::{DecodeError, get_log_id, get_log_id_opt, get_vote};
use super::file::{EntryLocation, FORMAT, LogPosition, damaged, kind, segment_path, segments, take_frame};
use crate::types::{LogId, Vote};

/// Contents of the log.
#[derive(Default)]
pub struct Recovered {
    pub slots: VecDeque<EntryLocation>,
    pub vote: Option<Vote>,
    pub committed: Option<LogId>,
    pub purged: Option<LogId>,
    /// Segments, with the highest index that each has ever contained.
    pub segments: VecDeque<(u64, u64)>,
    /// Position of the next frame.
    pub end: LogPosition,
}

/// Reads all segments in `folder` and cuts off a torn write at the end. Doesn't change a log that ends before `acknowledged`: that is no
/// torn write, but damage or a failed read.
///
/// # Errors
/// If the files cannot be read, or are damaged before their end.
pub fn recover(disk: &dyn LogFileSystem, folder: &Path, acknowledged: LogPosition) -> io::Result<Recovered> {
    let numbers = segments(disk, folder)?;
    // Purged segments are deleted in order, but a power loss can restore any of them.
    let gap = numbers.windows(2).rposition(|pair| pair[0] + 1 != pair[1]);
    let (left_over, numbers) = numbers.split_at(gap.map_or(0, |at| at + 1));
    let mut recovered = Recovered::default();
    for (nth, &segment) in numbers.iter().enumerate() {
        let is_last = nth + 1 == numbers.len();
        let path = segment_path(folder, segment);
        let bytes = Bytes::from(disk.read(&path)?);
        let good = recovered.replay(segment, bytes.clone())?;
        if good == 0 || good < bytes.len() as u64 {
            if !is_last {
                return Err(damaged("a closed segment of the raft log is damaged"));
            }
            if (LogPosition { segment, at: good }) < acknowledged {
                recovered.end = LogPosition { segment, at: good };
                return Ok(recovered);
            }
            let rest = &bytes[usize::try_from(good).expect("a segment fits in memory")..];
            if rest.iter().any(|byte| *byte != 0) {
                tracing::warn!(segment, bytes = rest.len(), "truncated a torn write at the end of the raft log");
            }
            if good == 0 {
                // The head is torn: the previous segment is still the last one.
                disk.remove(&path)?;
                break;
            }
            let file = disk.open(&path, OpenMode::Write)?;
            file.cut(good)?;
            file.sync(SyncMode::All)?;
        }
        recovered.end = LogPosition { segment, at: good };
    }
    let purged = recovered.purged.map_or(0, |id| id.index + 1);
    let follows = match recovered.slots.front() {
        Some(first) => first.id.index <= purged,
        None => left_over.is_empty() || recovered.purged.is_some() && recovered.purged >= recovered.committed,
    };
    if !follows {
        return Err(damaged("the raft log begins after the last purged entry"));
    }
    for &segment in left_over {
        tracing::info!(segment, "removing a purged segment of the raft log");
        disk.remove(&segment_path(folder, segment))?;
    }
    Ok(recovered)
}

impl Recovered {
    /// Replays a segment. Returns the number of valid bytes.
    pub(crate) fn replay(&mut self, segment: u64, mut bytes: Bytes) -> io::Result<u64> {
        let whole = bytes.len();
        loop {
            let at = (whole - bytes.len()) as u64;
            let Some(mut record) = take_frame(&mut bytes) else { return Ok(at) };
            if at == 0 {
                if record[0] != kind::HEAD {
                    return Err(damaged("a segment of the raft log has no header"));
                }
                self.segments.push_back((segment, 0));
            }
            let len = u32::try_from(record.len()).expect("the frame's length was checked");
            self.replay_record(&mut record, LogPosition { segment, at }, len).map_err(|error| damaged(&error.to_string()))?;
        }
    }

    fn replay_record(&mut self, record: &mut Bytes, place: LogPosition, len: u32) -> Result<(), DecodeError> {
        match record.try_get_u8()? {
            kind::HEAD => {
                if record.try_get_u8()? != FORMAT {
                    return Err(DecodeError::Unknown("log format"));
                }
                if record.try_get_u8()? == 1 {
                    self.vote = Some(get_vote(record)?);
                }
                self.committed = get_log_id_opt(record)?;
                self.purged = get_log_id_opt(record)?;
            }
            kind::ENTRY => {
                let id = get_log_id(record)?;
                if self.slots.back().is_some_and(|last| last.id.index + 1 != id.index) {
                    return Err(DecodeError::Unknown("entry: its index does not follow"));
                }
                self.slots.push_back(EntryLocation { id, place, len });
                if let Some((_, highest)) = self.segments.back_mut() {
                    *highest = id.index.max(*highest);
                }
            }
            kind::VOTE => self.vote = Some(get_vote(record)?),
            kind::COMMITTED => self.committed = get_log_id_opt(record)?,
            kind::TRUNCATE => {
                let keep = get_log_id_opt(record)?.map(|id| id.index);
                while self.slots.back().is_some_and(|last| Some(last.id.index) > keep) {
                    self.slots.pop_back();
                }
            }
            kind::PURGE => {
                let upto = get_log_id(record)?;
                while self.slots.front().is_some_and(|first| first.id.index <= upto.index) {
                    self.slots.pop_front();
                }
                self.purged = Some(upto);
            }
            _ => return Err(DecodeError::Unknown("record")),
        }
        Ok(())
    }
}
