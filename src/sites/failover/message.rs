//! Messages between voters, and the interfaces of their transport. All requests are idempotent.

use std::time::Duration;

use async_trait::async_trait;
use openraft::alias::{LogIdOf, VoteOf};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, VoteRequest, VoteResponse};
use serde::{Deserialize, Serialize};

use crate::detector::VoterStatus;
use crate::store::AppliedState;
use crate::{GroupConfig, GroupState, Types, VoterId, Voters};
use coffer_crypto::cert::PeerCredentials;

/// A request with its recipient: an address may lead to another cluster by now.
#[derive(Clone, Serialize, Deserialize)]
pub struct Envelope {
    pub(crate) group: String,
    pub(crate) to: VoterId,
    pub(crate) request: Box<Request>,
    /// Of a probe: the digest of the recipient's last status.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) known_status: Option<u64>,
    /// Of a probe: the sender, and its wall clock in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) clock: Option<(VoterId, u64)>,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Request {
    Probe,
    PreVote(VoteRequest<Types>),
    Vote(VoteRequest<Types>),
    Append(AppendEntriesRequest<Types>),
    Snapshot(VoteOf<Types>, AppliedState),
    /// For the leader.
    Execute(Operation),
    /// For any voter that reaches the leader.
    Relay(Operation),
    /// For a witness, which has no copy of the settings.
    Configure {
        config: GroupConfig,
        join_secret: String,
        is_dry_run: bool,
    },
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Operation {
    Read,
    Propose(GroupState),
    SetVoters(Voters),
}

/// The response to an [`Envelope`].
#[derive(Serialize, Deserialize)]
pub struct Response(pub(crate) Box<Reply>);

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(clippy::large_enum_variant, reason = "a reply is boxed as a whole")]
pub(crate) enum Reply {
    Status(VoterStatus),
    /// The status equals the known one, except for this `failover_age`.
    Unchanged(Option<Duration>),
    Vote(VoteResponse<Types>),
    Append(AppendResponse),
    Snapshot(SnapshotResponse<Types>),
    Executed {
        is_applied: bool,
        state: GroupState,
    },
    Configured,
    /// The recipient has failed the request. After an error of the transport, the sender would search for it at other addresses.
    Failed(String),
}

/// The result of an append, in the form of all releases.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum AppendResponse {
    Success,
    PartialSuccess(Option<LogIdOf<Types>>),
    Conflict,
    HigherVote(VoteOf<Types>),
}

impl AppendResponse {
    pub fn new(request_end: Option<LogIdOf<Types>>, result: AppendResult<Types>) -> Self {
        match result {
            Ok(matched) if matched == request_end => Self::Success,
            Ok(matched) => Self::PartialSuccess(matched),
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }

    /// Returns `None` for a conflict at the start of the log, which no voter reports.
    pub fn into_result(self, request: &AppendEntriesRequest<Types>) -> Option<AppendResult<Types>> {
        Some(match self {
            Self::Success => Ok(last_log_id(request)),
            Self::PartialSuccess(matched) => Ok(matched),
            Self::Conflict => Err(AppendError::Conflict { log_id: request.prev_log_id?, hint: None }),
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

pub(crate) fn last_log_id(request: &AppendEntriesRequest<Types>) -> Option<LogIdOf<Types>> {
    request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id)
}

/// Sends messages to voters.
#[async_trait]
pub trait VoterClient: Send + Sync + 'static {
    /// Sends `envelope` to the active node of the voter at `addrs`, and waits for at most `limit`.
    ///
    /// # Errors
    /// With a text for the operator. The node may have handled the request.
    async fn send(&self, addrs: &[String], identity: &PeerCredentials, envelope: &Envelope, limit: Duration) -> Result<Response, String>;
}

/// Receives the messages of voters.
#[async_trait]
pub trait VoterService: Send + Sync + 'static {
    /// Reports whether the cluster port accepts the certificate with this `fingerprint`.
    fn knows_certificate(&self, fingerprint: &str) -> bool;

    /// Handles a message from the holder of that certificate.
    ///
    /// # Errors
    /// With a text for the sender's operator.
    async fn handle(&self, fingerprint: &str, envelope: Envelope) -> Result<Response, String>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn append_responses_are_those_of_earlier_releases() {
        let released = r#"["Success",{"PartialSuccess":{"leader_id":3,"index":17}},"Conflict",{"HigherVote":{"leader_id":{"term":3,"voted_for":"a"},"committed":true}}]"#;
        let responses: Vec<AppendResponse> = serde_json::from_str(released).unwrap();
        assert_eq!(serde_json::to_string(&responses).unwrap(), released);
    }
}
