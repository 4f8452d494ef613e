//! Messages between hosts: the product's own types or encoded bytes. Not here: their delivery (`net`).

use bytes::Bytes;
use coffer::cluster::NodeReport;
use coffer::core::set::{CallError, HistoryResponse, PromotionAck, PromotionNotice, SiteState};
use coffer::core::{BootstrapPackage, PrimaryWriteRequest, PrimaryWriteResponse, RawRequest, RawResponse};
use coffer::failover::{Envelope, Response};
use coffer::raft::transport::RaftRpc;
use coffer::shipping::link::{FromPrimary, FromSecondary};
use coffer::state_machine::WalLog;
use coffer::types::WalIndex;

use crate::pipe::{PipeReceiver, PipeSender};

/// Identity of a secondary, as in its certificate.
#[derive(Clone, Debug)]
pub struct SecondaryIdentity {
    /// Name of the secondary.
    pub id: String,
    /// SHA-256 of its certificate.
    pub certificate: String,
    /// Whether it is a DR secondary.
    pub is_dr: bool,
}

impl SecondaryIdentity {
    /// The log that the secondary follows.
    pub fn log(&self) -> WalLog {
        if self.is_dr { WalLog::Dr } else { WalLog::Performance }
    }
}

/// A request between hosts.
pub enum Request {
    /// A Raft call.
    Raft(RaftRpc, Bytes),
    /// A stream of append messages, and the sender for its responses.
    Appends(PipeReceiver<Bytes>, PipeSender<Bytes>),
    /// A snapshot: its header and files.
    Snapshot(Bytes, Vec<(String, Vec<u8>)>),
    /// A client's request.
    Client(RawRequest),
    /// A client's request that a standby forwards.
    Forward(RawRequest),
    /// The TLS handshake of a connection between sites.
    Handshake,
    /// Requests the active node's address, for this type of secondary.
    WhoIsActive(WalLog),
    /// A write that a secondary forwards to its primary.
    ForPrimary(SecondaryIdentity, Box<PrimaryWriteRequest>),
    /// Requests the keys for a new secondary.
    Bootstrap(SecondaryIdentity),
    /// Notifies the old primary of a promotion.
    Fence(SecondaryIdentity, PromotionNotice),
    Discover(SecondaryIdentity, SiteState),
    Voter(SecondaryIdentity, Envelope),
    /// Positions of the shared history, at these records.
    History(SecondaryIdentity, Vec<WalIndex>),
    /// Opens a replication stream: the messages of the secondary, and the sender for those of the primary.
    Link(SecondaryIdentity, PipeReceiver<FromSecondary>, PipeSender<FromPrimary>),
}

impl Request {
    /// Name of the request in the trace.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Raft(RaftRpc::Vote, _) => "vote",
            Self::Raft(RaftRpc::PreVote, _) => "pre-vote",
            Self::Raft(RaftRpc::TransferLeader, _) => "transfer",
            Self::Raft(RaftRpc::Reach, _) => "reach",
            Self::Raft(RaftRpc::Ping, _) => "ping",
            Self::Raft(RaftRpc::Announce, _) => "announcement",
            Self::Raft(RaftRpc::ReadIndex, _) => "read index",
            Self::Raft(RaftRpc::ConfirmLeader, _) => "confirm leader",
            Self::Appends(..) => "appends",
            Self::Snapshot(..) => "snapshot",
            Self::Client(_) => "client",
            Self::Forward(_) => "forward",
            Self::Handshake => "handshake",
            Self::WhoIsActive(_) => "who is active",
            Self::ForPrimary(..) => "for primary",
            Self::Bootstrap(_) => "bootstrap",
            Self::Fence(..) => "fence",
            Self::Discover(..) => "discover",
            Self::Voter(..) => "voter",
            Self::History(..) => "history",
            Self::Link(..) => "link",
        }
    }
}

/// A response.
pub enum Reply {
    /// Result of a Raft call.
    Raft(Result<Bytes, String>),
    /// Response to a client's request.
    Response(RawResponse),
    /// The node is not active, and did nothing.
    NotActive,
    /// The secondary is not admitted.
    Denied(String),
    Active(NodeReport),
    /// Result of a forwarded write.
    Primary(PrimaryWriteResponse),
    /// Keys for a new secondary.
    Package(Box<Result<BootstrapPackage, String>>),
    /// Response to a promotion notice.
    Heard(Result<PromotionAck, CallError>),
    Discovered(Result<SiteState, CallError>),
    Voter(Result<Response, String>),
    /// Positions of a primary's shared history.
    History(Result<HistoryResponse, String>),
    /// A connection is accepted.
    Accepted,
}
