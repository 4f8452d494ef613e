//! Encoding of openraft's messages between nodes. Appends are binary and contain commands unchanged; other messages are rare and use JSON.

use bytes::{Buf, BufMut, Bytes};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, VoteRequest};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::log::entry::{
    DecodeError, entry_len, get_entry, get_log_id, get_log_id_opt, get_vote, put_entry, put_log_id, put_log_id_opt, put_vote,
};
use crate::types::{LogId, SnapshotMeta, Types, Vote};
use coffer_types::release::{self, Release};

const VERSION: u8 = 2;

/// Sent before the files of a snapshot.
#[derive(Serialize, Deserialize)]
pub struct SnapshotHead {
    /// The leader's vote.
    pub vote: Vote,
    /// Position of the snapshot.
    pub meta: SnapshotMeta,
}

/// Asks a peer whether its last vote is still the one for `leader` in `term`.
#[derive(Serialize, Deserialize)]
pub struct LeaderClaim {
    pub term: u64,
    pub leader: u64,
}

/// A ping with this body requests the names of a node's release.
pub const RELEASE_REQUEST: &[u8] = b"features";

/// A ping with this body requests a node's wall time, in milliseconds.
pub const CLOCK_REQUEST: &[u8] = b"clock";

/// Response to a candidate that was removed from the group by an entry that its log lacks, instead of a vote.
pub const REMOVED: &[u8] = b"removed";

/// Beginning of the error for a message that a node can't decode.
pub const MALFORMED: &str = "malformed raft message";

pub fn encode<T: Serialize>(message: &T) -> Bytes {
    serde_json::to_vec(message).expect("raft messages consist of maps of numbers and strings").into()
}

pub fn decode<T: DeserializeOwned>(bytes: &Bytes) -> Result<T, String> {
    serde_json::from_slice(bytes).map_err(|error| format!("{MALFORMED}: {error}"))
}

/// A vote request. A candidate that names its release saves the voter the request for it.
#[derive(Serialize, Deserialize)]
struct WireVoteRequest {
    vote: Vote,
    last_log_id: Option<LogId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    leadership_transfer_from: Option<Vote>,
    #[serde(default)]
    release: Vec<String>,
}

pub fn encode_vote_request(request: &VoteRequest<Types>) -> Bytes {
    let VoteRequest { vote, last_log_id, leadership_transfer_from } = *request;
    encode(&WireVoteRequest { vote, last_log_id, leadership_transfer_from, release: vec![release::OWN_NAME.to_owned()] })
}

/// Also returns whether the candidate has named the current release.
pub fn decode_vote_request(bytes: &Bytes) -> Result<(VoteRequest<Types>, bool), String> {
    let WireVoteRequest { vote, last_log_id, leadership_transfer_from, release } = decode(bytes)?;
    Ok((VoteRequest { vote, last_log_id, leadership_transfer_from }, Release::of(&release) == Release::Current))
}

pub fn encode_append(request: &AppendEntriesRequest<Types>) -> Bytes {
    let mut out = Vec::with_capacity(128 + request.entries.iter().map(entry_len).sum::<usize>());
    out.put_u8(VERSION);
    put_vote(&mut out, &request.vote);
    put_log_id_opt(&mut out, request.prev_log_id.as_ref());
    put_log_id_opt(&mut out, request.leader_commit.as_ref());
    out.put_u32(u32::try_from(request.entries.len()).expect("messages are at most APPEND_BYTES_MAX long"));
    for entry in &request.entries {
        put_entry(&mut out, entry);
    }
    out.into()
}

pub fn decode_append(mut from: Bytes) -> Result<AppendEntriesRequest<Types>, DecodeError> {
    if from.try_get_u8()? != VERSION {
        return Err(DecodeError::Unknown("message version"));
    }
    let vote = get_vote(&mut from)?;
    let prev_log_id = get_log_id_opt(&mut from)?;
    let leader_commit = get_log_id_opt(&mut from)?;
    let count = from.try_get_u32()?;
    let mut entries = Vec::with_capacity((count as usize).min(from.len() / 21));
    for _ in 0..count {
        entries.push(get_entry(&mut from)?);
    }
    Ok(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
}

/// Response of a follower to an append message.
#[derive(Clone, Debug, PartialEq)]
pub struct AppendResponse {
    /// Whether the entries match the follower's log.
    pub result: AppendResult<Types>,
    /// Whether the follower is sealed.
    pub is_sealed: bool,
}

pub fn encode_append_response(response: &AppendResponse) -> Bytes {
    let mut out = Vec::with_capacity(32);
    match &response.result {
        Ok(matched) => {
            out.put_u8(0);
            put_log_id_opt(&mut out, matched.as_ref());
        }
        Err(AppendError::Conflict { log_id: at, .. }) => {
            out.put_u8(1);
            put_log_id(&mut out, at);
        }
        Err(AppendError::HigherVote(vote)) => {
            out.put_u8(2);
            put_vote(&mut out, vote);
        }
    }
    out.put_u8(response.is_sealed.into());
    out.into()
}

pub fn decode_append_response(mut from: Bytes) -> Result<AppendResponse, DecodeError> {
    let result = match from.try_get_u8()? {
        0 => Ok(get_log_id_opt(&mut from)?),
        1 => Err(AppendError::Conflict { log_id: get_log_id(&mut from)?, hint: None }),
        2 => Err(AppendError::HigherVote(get_vote(&mut from)?)),
        _ => return Err(DecodeError::Unknown("append result")),
    };
    Ok(AppendResponse { result, is_sealed: from.try_get_u8()? != 0 })
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;

    use super::*;
    use crate::types::{Entry, MemberInfo, Payload, log_id};

    fn id(index: u64) -> LogId {
        log_id(3, index)
    }

    /// JSON that nodes store and exchange. A new version of openraft must not change it.
    fn released(name: &str) -> Bytes {
        encode(&serde_json::from_str::<serde_json::Value>(include_str!("released_formats.json")).unwrap()[name])
    }

    #[track_caller]
    fn check_unchanged<T: Serialize + DeserializeOwned>(name: &str) {
        assert_eq!(encode(&decode::<T>(&released(name)).unwrap()), released(name));
    }

    #[test]
    fn json_of_openraft_is_unchanged() {
        use openraft::raft::{SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteResponse};
        check_unchanged::<LogId>("log_id");
        check_unchanged::<openraft::Membership<u64, MemberInfo>>("membership");
        check_unchanged::<SnapshotMeta>("snapshot_head");
        check_unchanged::<VoteResponse<Types>>("vote_response");
        check_unchanged::<TransferLeaderRequest<Types>>("transfer_request");
        check_unchanged::<Vec<TransferLeaderResponse<Types>>>("transfer_responses");
        check_unchanged::<SnapshotResponse<Types>>("snapshot_response");
    }

    #[test]
    fn a_vote_request_needs_no_name_of_a_release() {
        let (request, is_current) = decode_vote_request(&released("vote_request")).unwrap();
        assert!(!is_current);
        let transfer = VoteRequest { leadership_transfer_from: Some(Vote::new_committed(3, 1)), ..request };
        assert_eq!(decode_vote_request(&encode_vote_request(&transfer)).unwrap(), (transfer, true));
    }

    #[test]
    fn append_messages_round_trip() {
        let entries = vec![
            Entry { log_id: id(5), payload: EntryPayload::Blank },
            Entry { log_id: id(6), payload: EntryPayload::Normal(Payload(Bytes::from_static(b"command"))) },
        ];
        let request = AppendEntriesRequest { vote: Vote::new_committed(3, 7), prev_log_id: Some(id(4)), entries, leader_commit: None };
        let bytes = encode_append(&request);
        let back = decode_append(bytes.clone()).unwrap();
        assert_eq!(format!("{request:?}"), format!("{back:?}"));
        assert_eq!(back.entries, request.entries);
        for cut in 0..bytes.len() {
            assert!(decode_append(bytes.slice(..cut)).is_err(), "cut at {cut}");
        }
    }

    #[test]
    fn append_responses_round_trip() {
        let higher = AppendError::HigherVote(Vote::new(9, 1));
        for result in [Ok(None), Ok(Some(id(8))), Err(AppendError::Conflict { log_id: id(2), hint: None }), Err(higher)] {
            for is_sealed in [false, true] {
                let response = AppendResponse { result: result.clone(), is_sealed };
                assert_eq!(decode_append_response(encode_append_response(&response)).unwrap(), response);
            }
        }
    }
}
