//! Files of the Raft log: segments of frames, each with a length, a CRC-32 and a record, and the file with the low-water mark.
//!
//! A segment starts with a head that repeats vote, committed and purged, so that older segments can be deleted. The last segment may end in
//! zeros, which are reserved for later frames (`log::writer`), or in a torn write. Opening the log cuts off either. The mark is the position
//! up to which the log is durable. It is written after each fsync, so it is never ahead of the log: a log that ends before the mark has
//! lost data that this node acknowledged.
//! Not here: when files are written (`log::writer`).

use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};

use super::disk::{DiskFile, LogFileSystem, OpenMode, SyncMode};
use super::entry::{get_entry, put_log_id_opt, put_vote};
use super::sync::LogSync;
use crate::types::{Entry, LogId, Vote};
use coffer_types::release::Release;

/// Size at which a segment is closed: small enough that log compaction frees space in small steps.
pub const SEGMENT_BYTES: u64 = if cfg!(feature = "sim") { 64 * 1024 } else { 64 * 1024 * 1024 };
/// Size of length and checksum, before each record.
pub const FRAME_HEAD: usize = 8;
/// Limit for the length of a record. A longer one is damage.
const RECORD_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Format of this build. Format 1 had the leader's node in each log id.
pub const FORMAT: u8 = 2;
/// Number of the segment of `log::downgrade_guard`. Segments with entries begin at 1.
pub const GUARD_SEGMENT: u64 = 0;
/// Formats in the head of the guard that this build accepts.
pub const GUARD_FORMATS: RangeInclusive<u8> = Release::Unsupported.guard_format()..=Release::Current.guard_format();

/// Kinds of records.
pub mod kind {
    pub const HEAD: u8 = 1;
    pub const ENTRY: u8 = 2;
    pub const VOTE: u8 = 3;
    pub const COMMITTED: u8 = 4;
    pub const TRUNCATE: u8 = 5;
    pub const PURGE: u8 = 6;
}

/// Position in the log; later positions are greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct LogPosition {
    /// Number of the segment.
    pub segment: u64,
    /// Offset in the segment, in bytes.
    pub at: u64,
}

/// Location of an entry: position of its frame, and length of its record.
#[derive(Clone, Copy, Debug)]
pub struct EntryLocation {
    pub id: LogId,
    pub place: LogPosition,
    pub len: u32,
}

/// Returns the path of a segment.
pub fn segment_path(folder: &Path, segment: u64) -> PathBuf {
    folder.join(format!("{segment:016x}.log"))
}

/// Lists the segments in `folder`, in order. Ignores the guard and other files.
pub fn segments(disk: &dyn LogFileSystem, folder: &Path) -> io::Result<Vec<u64>> {
    let names = disk.names(folder)?;
    let number = |name: &String| name.strip_suffix(".log").and_then(|hex| u64::from_str_radix(hex, 16).ok());
    let mut numbers: Vec<u64> = names.iter().filter_map(number).filter(|segment| *segment != GUARD_SEGMENT).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// Appends a frame with the record that `fill` writes. Returns the length of the record.
pub fn put_frame(out: &mut Vec<u8>, kind: u8, fill: impl FnOnce(&mut Vec<u8>)) -> u32 {
    let start = out.len();
    out.extend_from_slice(&[0; FRAME_HEAD]);
    out.put_u8(kind);
    fill(out);
    let record = &out[start + FRAME_HEAD..];
    let len = u32::try_from(record.len()).expect("records are at most BATCH_BYTES_MAX long");
    let crc = crc32fast::hash(record);
    out[start..start + 4].copy_from_slice(&len.to_be_bytes());
    out[start + 4..start + 8].copy_from_slice(&crc.to_be_bytes());
    len
}

/// Encodes the head of a segment.
pub fn head_frame(vote: Option<&Vote>, committed: Option<&LogId>, purged: Option<&LogId>) -> Vec<u8> {
    let mut out = Vec::with_capacity(128);
    put_frame(&mut out, kind::HEAD, |out| {
        out.put_u8(FORMAT);
        out.put_u8(vote.is_some().into());
        if let Some(vote) = vote {
            put_vote(out, vote);
        }
        put_log_id_opt(out, committed);
        put_log_id_opt(out, purged);
    });
    out
}

/// Takes one frame from `from`; `None` if the next frame is incomplete or damaged.
pub fn take_frame(from: &mut Bytes) -> Option<Bytes> {
    let mut head = from.get(..FRAME_HEAD)?;
    let (len, crc) = (head.get_u32() as usize, head.get_u32());
    if len == 0 || len > RECORD_BYTES_MAX || from.len() < FRAME_HEAD + len {
        return None;
    }
    let record = from.slice(FRAME_HEAD..FRAME_HEAD + len);
    if crc32fast::hash(&record) != crc {
        return None;
    }
    from.advance(FRAME_HEAD + len);
    Some(record)
}

/// Returns the format of the log in `folder` if this build doesn't support it. `None` also for a missing or damaged log.
///
/// # Errors
/// If a segment cannot be opened.
pub fn unsupported_format(disk: &dyn LogFileSystem, folder: &Path) -> io::Result<Option<u8>> {
    let Some(&first) = segments(disk, folder).unwrap_or_default().first() else {
        return Ok(None);
    };
    for (segment, supported) in [(GUARD_SEGMENT, GUARD_FORMATS), (first, FORMAT..=FORMAT)] {
        if let Some(format) = read_format(disk, &segment_path(folder, segment))?.filter(|format| !supported.contains(format)) {
            return Ok(Some(format));
        }
    }
    Ok(None)
}

/// Returns `None` for a missing or damaged segment.
pub fn read_format(disk: &dyn LogFileSystem, segment: &Path) -> io::Result<Option<u8>> {
    let file = match disk.open(segment, OpenMode::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let mut frame = vec![0; FRAME_HEAD];
    if file.read_at(&mut frame, 0).is_err() {
        return Ok(None);
    }
    let len = (&frame[..4]).get_u32() as usize;
    frame.resize(FRAME_HEAD + len.min(1024), 0);
    if file.read_at(&mut frame, 0).is_err() {
        return Ok(None);
    }
    Ok(take_frame(&mut Bytes::from(frame)).filter(|head| head[0] == kind::HEAD).and_then(|head| head.get(1).copied()))
}

/// Reads the entry at `slot`.
pub fn read_entry(file: &dyn DiskFile, slot: &EntryLocation) -> io::Result<Entry> {
    let mut frame = vec![0; FRAME_HEAD + slot.len as usize];
    file.read_at(&mut frame, slot.place.at)?;
    let mut record = take_frame(&mut Bytes::from(frame)).ok_or_else(|| damaged("an entry of the raft log is damaged"))?;
    record.advance(1);
    get_entry(&mut record).map_err(|error| damaged(&error.to_string()))
}

pub fn damaged(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_owned())
}

/// Low-water mark: two copies, written alternately, so that one is always complete.
pub struct MarkFile {
    file: Arc<dyn DiskFile>,
    turn: u64,
}

impl MarkFile {
    /// Opens or creates the file. Also returns the mark.
    ///
    /// # Errors
    /// If the file cannot be opened or read.
    pub fn open(disk: &dyn LogFileSystem, path: &Path) -> io::Result<(Self, LogPosition)> {
        let file = disk.open(path, OpenMode::Make)?;
        let mut newest = LogPosition::default();
        for turn in 0..2 {
            let mut copy = [0; 20];
            if file.read_at(&mut copy, turn * 64).is_err() {
                continue;
            }
            let (place, mut crc) = copy.split_at(16);
            if crc32fast::hash(place) == crc.get_u32() {
                let mut place = place;
                newest = newest.max(LogPosition { segment: place.get_u64(), at: place.get_u64() });
            }
        }
        Ok((Self { file, turn: 0 }, newest))
    }

    /// Raises the mark to `place`, which must be durable.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn raise(&mut self, position: LogPosition) -> io::Result<()> {
        let mut copy = [0; 20];
        copy[..8].copy_from_slice(&position.segment.to_be_bytes());
        copy[8..16].copy_from_slice(&position.at.to_be_bytes());
        let crc = crc32fast::hash(&copy[..16]);
        copy[16..].copy_from_slice(&crc.to_be_bytes());
        self.turn ^= 1;
        self.file.write_at(&copy, self.turn * 64)
    }

    /// Makes the mark durable.
    ///
    /// # Errors
    /// If the file cannot be synced.
    pub fn sync(&self, sync: &LogSync) -> io::Result<()> {
        sync.file(&*self.file, SyncMode::Bytes)
    }
}
