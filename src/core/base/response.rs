//! Responses and errors of requests, independent of HTTP.

use serde_json::{Map, Value};

use super::{CommitError, WriteError};
pub use coffer_sdk::{AuthInfo, WrapInfo};
use coffer_sdk::{EngineError, ExactNumbers, RawBody, StreamedBody};
use coffer_state_machine::WalPositions;

/// The envelope of a successful request.
#[derive(Clone, Default)]
pub struct Response {
    /// Request id, as in the audit log.
    pub request_id: String,
    /// Type of the mount that responded: `kv`, `system`.
    pub mount_type: String,
    /// Lease id, empty without a lease.
    pub lease_id: String,
    /// Whether the lease can be renewed.
    pub renewable: bool,
    /// TTL of the lease, in seconds.
    pub lease_duration: u64,
    /// Requested data.
    pub data: Option<Map<String, Value>>,
    /// Numbers of `data` that the client receives as they are stored.
    pub exact_numbers: Option<ExactNumbers>,
    /// The body is `data` alone, without the envelope.
    pub is_bare: bool,
    /// Wrapping token, set instead of `data` for a wrapped response.
    pub wrap_info: Option<WrapInfo>,
    /// Warnings for the client.
    pub warnings: Vec<String>,
    /// Token of a login.
    pub auth: Option<AuthInfo>,
    /// HTTP status, if the handler has chosen one.
    pub status: Option<u16>,
    /// More HTTP headers.
    pub headers: Vec<(&'static str, String)>,
    /// HTTP headers of an external plugin, which replace the defaults.
    pub plugin_headers: Vec<(String, String)>,
    /// Nothing exists at the path (404), though `data` may have details.
    pub is_missing: bool,
    /// The work continues in the background (202).
    pub is_accepted: bool,
    /// Body that is no envelope.
    pub raw: Option<RawBody>,
    /// Body that is generated while it is sent.
    pub streamed: Option<StreamedBody>,
    /// WAL positions after a write. This cluster may not have reached them if its primary ran the request.
    pub written: Option<WalPositions>,
    /// After a shared write in a replication set: the generation of the primary that committed it.
    pub generation: Option<coffer_types::Generation>,
    /// After a deletion: until when the history keeps the data.
    pub retained_until: Option<coffer_types::Timestamp>,
    /// Of a forwarded write: the confirmation that is left to its secondary.
    pub delegation: Option<Box<coffer_rules::Delegation>>,
}

impl std::fmt::Debug for Response {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Response({} from {})", self.request_id, self.mount_type)
    }
}

/// Error of a request: it was *refused*, has *failed*, or its outcome is *unknown*. `http` maps errors to statuses in one table.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    /// This node is sealed.
    #[error("Vault is sealed")]
    Sealed,
    /// The cluster has no active node.
    #[error("local node not active but active cluster node not found")]
    NoActive,
    /// The token is missing or unknown, or its policies don't allow the request.
    #[error("permission denied")]
    Denied,
    /// The token is unknown, expired or revoked.
    #[error("invalid token")]
    BadToken,
    /// No mount or endpoint at the requested path, which the text names.
    #[error("{0}")]
    NoRoute(String),
    /// The engine rejected the request.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The writes of the request are stored, and its external task has failed.
    #[error(transparent)]
    External(EngineError),
    /// The write failed, or its outcome is unknown.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// No audit device recorded the request, so it was not run.
    #[error("no audit device could log the request")]
    Audit,
    /// The request was run, but no audit device recorded the response, so the client does not receive it.
    #[error("the request was done, but no audit device could log its response")]
    AuditResponse,
    /// The primary responded to a forwarded request with an error, which is passed on.
    #[error("{}", .errors.join("; "))]
    Upstream {
        /// The primary's HTTP status.
        status: u16,
        /// The primary's texts.
        errors: Vec<String>,
    },
    /// The primary is unreachable, or the outcome of the forwarded request is unknown.
    #[error("{text}")]
    UpstreamUnreachable {
        /// Text for the client.
        text: String,
        /// Whether the primary may have run the request.
        may_have_happened: bool,
    },
    /// This secondary has not received the client's own writes, which `X-Vault-Index` names.
    #[error("required index state not present: this cluster has not received it from its primary yet")]
    BehindClient,
    /// This site may lack the portable token or lease of the request, or its last change.
    #[error("this site cannot confirm that its portable tokens and leases are current: try again, or use another site")]
    BehindSet,
    /// A failover has lost the write that `X-Vault-Index` names.
    #[error("required index state not present: that write was lost in a failover. Repeat it without X-Vault-Index")]
    WriteLost,
    /// This cluster has committed the write, and no secondary has confirmed it: a failover may lose it.
    #[error(
        "the outcome of the request is not known: this cluster has committed the write, but no {} secondary has confirmed it. It takes \
         effect once one does, and a failover may lose it. See sys/replication/status",
        .0.name()
    )]
    Unconfirmed(coffer_state_machine::WalLog),
    /// Too many requests, or the user is locked out.
    #[error("{0}")]
    TooMany(String),
}

/// Returns the HTTP status and the texts of an error.
pub type ErrorStatus = fn(&RequestError) -> (u16, Vec<String>);

impl RequestError {
    /// Reports whether this node lost leadership before the request had any effect.
    pub fn is_leadership_lost(&self) -> bool {
        matches!(self, Self::NoActive | Self::Write(WriteError::Commit(CommitError::NotLeader { .. })))
    }
}
