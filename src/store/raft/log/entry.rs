//! Encoding of entries, log ids and votes, on disk and in messages. Commands are included unchanged.

use bytes::{Buf, BufMut, Bytes, TryGetError};
use openraft::EntryPayload;

use crate::types::{Entry, LogId, Payload, Vote, log_id};

const BLANK: u8 = 0;
const COMMAND: u8 = 1;
const MEMBERSHIP: u8 = 2;

/// Decoding error.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    /// The data is truncated.
    #[error("encoded raft message is incomplete")]
    Short(#[from] TryGetError),
    /// Invalid membership.
    #[error("read an encoded membership")]
    Membership(#[from] serde_json::Error),
    /// Unknown number of an enum.
    #[error("unknown encoded raft {0}")]
    Unknown(&'static str),
}

pub fn put_log_id(out: &mut Vec<u8>, id: &LogId) {
    out.put_u64(*id.leader_id);
    out.put_u64(id.index);
}

pub fn get_log_id(from: &mut Bytes) -> Result<LogId, DecodeError> {
    let (term, index) = (from.try_get_u64()?, from.try_get_u64()?);
    // Readers add one to it.
    if index == u64::MAX {
        return Err(DecodeError::Unknown("index"));
    }
    Ok(log_id(term, index))
}

pub fn put_log_id_opt(out: &mut Vec<u8>, id: Option<&LogId>) {
    out.put_u8(id.is_some().into());
    if let Some(id) = id {
        put_log_id(out, id);
    }
}

pub fn get_log_id_opt(from: &mut Bytes) -> Result<Option<LogId>, DecodeError> {
    match from.try_get_u8()? {
        0 => Ok(None),
        1 => get_log_id(from).map(Some),
        _ => Err(DecodeError::Unknown("log id")),
    }
}

pub fn put_vote(out: &mut Vec<u8>, vote: &Vote) {
    out.put_u64(vote.leader_id.term);
    out.put_u64(vote.leader_id.voted_for);
    out.put_u8(vote.committed.into());
}

pub fn get_vote(from: &mut Bytes) -> Result<Vote, DecodeError> {
    let (term, node) = (from.try_get_u64()?, from.try_get_u64()?);
    Ok(match from.try_get_u8()? {
        0 => Vote::new(term, node),
        1 => Vote::new_committed(term, node),
        _ => return Err(DecodeError::Unknown("vote")),
    })
}

pub fn put_entry(out: &mut Vec<u8>, entry: &Entry) {
    put_log_id(out, &entry.log_id);
    let (kind, bytes) = match &entry.payload {
        EntryPayload::Blank => (BLANK, Bytes::new()),
        EntryPayload::Normal(payload) => (COMMAND, payload.0.clone()),
        EntryPayload::Membership(membership) => {
            (MEMBERSHIP, serde_json::to_vec(membership).expect("a membership consists of maps of numbers and strings").into())
        }
    };
    out.put_u8(kind);
    out.put_u32(u32::try_from(bytes.len()).expect("entries are at most BATCH_BYTES_MAX long"));
    out.extend_from_slice(&bytes);
}

/// The command shares the buffer of the entry.
pub fn get_entry(from: &mut Bytes) -> Result<Entry, DecodeError> {
    let log_id = get_log_id(from)?;
    let kind = from.try_get_u8()?;
    let len = from.try_get_u32()? as usize;
    if from.len() < len {
        return Err(DecodeError::Unknown("entry length"));
    }
    let bytes = from.split_to(len);
    let payload = match kind {
        BLANK => EntryPayload::Blank,
        COMMAND => EntryPayload::Normal(Payload(bytes)),
        MEMBERSHIP => EntryPayload::Membership(serde_json::from_slice(&bytes)?),
        _ => return Err(DecodeError::Unknown("entry kind")),
    };
    Ok(Entry { log_id, payload })
}

/// Returns the approximate size, on disk and in messages.
pub fn entry_len(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(payload) => payload.0.len() + 40,
        EntryPayload::Blank => 40,
        EntryPayload::Membership(_) => 1024,
    }
}
