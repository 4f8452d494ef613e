//! Interfaces between nodes and clusters: request forwarding from a standby to the active node, shared writes from a secondary to the
//! primary, and the services that receive them.
//!
//! `cluster` implements [`Upstream`] over gRPC. `http` implements [`RequestServer`], which `cluster` calls on the active node.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use serde_json::{Map, Value};

use super::call::CallError;
use super::notice::{HistoryResponse, PromotionAck, PromotionNotice};
use super::plugin_files::FileReport;
use super::state::SiteState;
use crate::access::control_group::Approval;
use crate::mounts::managed_keys::KeyTest;
use coffer_crypto::cert::PeerCredentials;
use coffer_plugin::PluginFile;
use coffer_raft::Member;
use coffer_rules::{Delegation, Durability};
use coffer_sdk::{ByteStream, Caller, Operation, Request, StreamedBody};
use coffer_shipping::AuditTrialResult;
use coffer_types::condition::Condition;
use coffer_types::limits::TOKEN_BYTES_MAX;
use coffer_types::release::Release;
use coffer_types::{Accessor, ExactNumbers, NamespaceId, Position, Timestamp, Ttl, WalIndex};

/// Marks a forwarded request, which is never forwarded again. A client that sends the header affects only its own request.
pub const FORWARDED_HEADER: &str = "x-coffer-forwarded";
/// Start of the path of a forwarded write that demands a durability, which follows.
const DURABILITY_PREFIX: &str = "sys/internal/durability/";

/// A client's request as the first node received it. A standby forwards it without parsing it.
#[derive(Clone, Debug, Default)]
pub struct RawRequest {
    /// HTTP method.
    pub method: String,
    /// Path and query.
    pub uri: String,
    /// Names in lower case, values as sent.
    pub headers: Vec<(String, Vec<u8>)>,
    /// The body. The first node limits its size.
    pub body: Bytes,
    /// The client's address, as seen by the first node.
    pub remote: String,
    /// As in [`ClientConnection`](coffer_sdk::ClientConnection), for the connection to the first node.
    pub certificates: Arc<[Bytes]>,
    /// A body that is too large for memory. It can be forwarded only once.
    pub upload: Option<ByteStream>,
}

/// The active node's response. The client receives it unchanged.
#[derive(Clone, Debug, Default)]
pub struct RawResponse {
    /// HTTP status.
    pub status: u16,
    /// Names in lower case.
    pub headers: Vec<(String, Vec<u8>)>,
    /// The body.
    pub body: Bytes,
    /// A body that is too large for memory. It is never forwarded: a standby creates its own.
    pub streamed: Option<StreamedBody>,
}

/// Serves a complete request that arrived on the cluster port, as the HTTP listener does.
#[async_trait]
pub trait RequestServer: Send + Sync + 'static {
    /// Returns the response, also for errors. `None` if this node is no longer active: it has done nothing, so another node may be tried.
    async fn serve(&self, request: RawRequest) -> Option<RawResponse>;
}

/// The checks that a secondary offers to make itself while it waits, each of which saves a round trip.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Offer {
    /// The secondary responds to its client only after it has confirmed a [`Delegation`].
    pub confirms: bool,
    /// The secondary reads the failover group.
    pub proves_primacy: bool,
}

/// A shared write that a secondary forwards to the primary. The primary checks its caller, and authorizes it again.
#[derive(Clone, PartialEq)]
pub struct PrimaryWriteRequest {
    /// Id of the request, equal in both audit logs.
    pub request_id: String,
    /// The operation.
    pub operation: Operation,
    /// The complete path.
    pub path: String,
    /// The fields of the request.
    pub data: Map<String, Value>,
    /// The body of a call that is not JSON.
    pub payload: Bytes,
    /// Numbers of `data` as the client has written them.
    pub exact_numbers: Option<ExactNumbers>,
    /// Id of the namespace that has the caller's policies; empty for root.
    pub namespace: String,
    /// Names of the caller's policies.
    pub policies: Vec<String>,
    /// Display name of the caller, for the audit log.
    pub display_name: String,
    /// The caller's identity entity, or empty.
    pub entity_id: String,
    /// See [`Caller::entity_epoch`]. The primary checks it.
    pub entity_epoch: Option<u64>,
    /// See [`Caller::portable_key`]. The primary checks that token.
    pub portable_key: Option<String>,
    /// Accessor of the caller's token on the secondary, for the audit log.
    pub accessor: String,
    /// The client's address.
    pub remote: String,
    /// Requested lifetime of a wrapping token. Policies may demand one. The secondary wraps the response.
    pub wrap_ttl: Option<Ttl>,
    /// Set if a control group has approved the request on the secondary.
    pub approval: Option<Approval>,
    /// The checks that the primary may leave to the secondary.
    pub offer: Offer,
    /// The condition of the write.
    pub condition: Option<Condition>,
}

impl PrimaryWriteRequest {
    /// Forwards `request` of `caller`.
    pub fn of(request: &Request, caller: &Caller) -> Self {
        Self {
            request_id: request.id.to_string(),
            operation: request.operation,
            path: request.path.to_string(),
            data: request.data.0.clone(),
            payload: Bytes::new(),
            exact_numbers: request.exact_numbers.clone(),
            namespace: if caller.namespace.is_root() { String::new() } else { caller.namespace.to_string() },
            policies: caller.policies.clone(),
            display_name: caller.display_name.clone(),
            entity_id: caller.entity_id.clone(),
            entity_epoch: caller.entity_epoch,
            portable_key: caller.portable_key.clone(),
            accessor: caller.accessor.as_ref().map(|accessor| accessor.as_str().to_owned()).unwrap_or_default(),
            remote: request.connection.remote.map(|remote| remote.to_string()).unwrap_or_default(),
            wrap_ttl: request.wrap_ttl,
            approval: None,
            offer: Offer::default(),
            condition: None,
        }
    }

    /// Makes the token of `caller` a precondition of a request of this cluster.
    pub fn for_caller(self, caller: &Caller) -> Self {
        Self { entity_id: caller.entity_id.clone(), entity_epoch: caller.entity_epoch, portable_key: caller.portable_key.clone(), ..self }
    }

    /// Returns the caller, as the secondary has authenticated it.
    pub fn caller(&self) -> Caller {
        Caller {
            accessor: Some(&self.accessor).filter(|text| !text.is_empty() && text.len() <= TOKEN_BYTES_MAX).map(Accessor::new),
            portable_key: self.portable_key.clone(),
            entity_epoch: self.entity_epoch,
            display_name: self.display_name.clone(),
            namespace: NamespaceId::new(&self.namespace),
            policies: self.policies.clone(),
            entity_id: self.entity_id.clone(),
            ..Caller::default()
        }
    }

    /// Demands `level`. It travels as a part of the path.
    pub fn with_durability(self, level: Durability) -> Self {
        if level == Durability::Async { self } else { Self { path: format!("{DURABILITY_PREFIX}{level}/{}", self.path), ..self } }
    }

    /// Undoes [`Self::with_durability`].
    pub fn split_durability(self) -> (Self, Option<String>) {
        let Some((level, path)) = self.path.strip_prefix(DURABILITY_PREFIX).and_then(|rest| rest.split_once('/')) else {
            return (self, None);
        };
        let level = level.to_owned();
        let path = path.to_owned();
        (Self { path, ..self }, Some(level))
    }

    /// A request of this cluster itself, without a client.
    pub fn of_cluster(request_id: String, path: &str, data: Map<String, Value>) -> Self {
        Self {
            request_id,
            operation: Operation::Update,
            path: path.to_owned(),
            data,
            payload: Bytes::new(),
            exact_numbers: None,
            namespace: String::new(),
            policies: Vec::new(),
            display_name: String::new(),
            entity_id: String::new(),
            entity_epoch: None,
            portable_key: None,
            accessor: String::new(),
            remote: String::new(),
            wrap_ttl: None,
            approval: None,
            offer: Offer::default(),
            condition: None,
        }
    }
}

impl std::fmt::Debug for PrimaryWriteRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "PrimaryCall({} {} {})", self.request_id, self.operation.name(), self.path)
    }
}

/// The primary's response.
#[derive(Clone, Debug, Default)]
pub struct PrimaryWriteResponse {
    /// The HTTP status that the primary would have returned. Below 400, the write has succeeded.
    pub status: u16,
    /// Error texts.
    pub errors: Vec<String>,
    /// The response data.
    pub data: Option<Map<String, Value>>,
    /// Warnings for the client.
    pub warnings: Vec<String>,
    /// Position of the primary's shared log after the write.
    pub position: Position,
    /// After a deletion: until when the history keeps the data.
    pub retained_until: Option<Timestamp>,
    /// Set if the primary has accepted [`Offer::confirms`].
    pub delegation: Option<Delegation>,
}

/// An error of a forwarded request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForwardError {
    /// There is no active node.
    #[error("local node not active but active cluster node not found")]
    NoActive,
    /// The request was not received, so nothing has happened.
    #[error("the active node cannot be reached: {0}")]
    Unreachable(String),
    /// The other cluster does not admit this one. Nothing has happened, and a retry would fail too.
    #[error("{0}")]
    Refused(String),
    /// The connection broke or timed out after the request was sent. The write may have succeeded.
    #[error("the outcome of the request is not known: {0}")]
    Unknown(String),
}

/// Forwards requests.
#[async_trait]
pub trait Upstream: Send + Sync + 'static {
    /// Forwards a request to this cluster's active node.
    ///
    /// # Errors
    /// See [`ForwardError`].
    async fn to_active(&self, request: RawRequest) -> Result<RawResponse, ForwardError>;
    /// Forwards a shared write to the primary's active node.
    ///
    /// # Errors
    /// See [`ForwardError`].
    async fn to_primary(&self, call: PrimaryWriteRequest) -> Result<PrimaryWriteResponse, ForwardError>;
    /// Checks whether the primary's active node can be reached.
    ///
    /// # Errors
    /// See [`ForwardError`].
    async fn find_primary(&self) -> Result<(), ForwardError>;
    /// Forwards a request to a certain node of this cluster, active or not: requests about its seal.
    ///
    /// # Errors
    /// See [`ForwardError`].
    async fn to_node(&self, node: &Member, request: RawRequest) -> Result<RawResponse, ForwardError> {
        let _ = node;
        let _ = request;
        Err(ForwardError::Unreachable("nodes cannot be asked".to_owned()))
    }
    /// Checks that another node of this cluster has the binaries of plugins.
    async fn check_plugins(&self, node: &Member, files: &[PluginFile]) -> FileReport {
        let _ = node;
        let _ = files;
        FileReport::Unknown("nodes cannot be asked".to_owned())
    }
    /// Lets another node of this cluster test a managed key. Returns its fingerprint there.
    async fn test_managed_key(&self, _node: &Member, _test: KeyTest) -> Result<String, String> {
        Err("nodes cannot be asked".to_owned())
    }
    /// Lets another node of this cluster test an audit device.
    async fn try_audit(&self, node: &Member, kind: &str, options: &BTreeMap<String, String>) -> AuditTrialResult {
        let _ = node;
        let _ = kind;
        let _ = options;
        AuditTrialResult::Unknown("nodes cannot be asked".to_owned())
    }
}

/// Keys and settings for a new secondary to decrypt the primary's data. Sent over mutual TLS, only to the secondary in the activation
/// token.
#[derive(Clone)]
pub struct BootstrapPackage {
    /// The replication set.
    pub set: coffer_types::SetId,
    /// The primary's generation.
    pub generation: coffer_types::Generation,
    /// The root key in plain text, for the secondary's active node.
    pub root_key: coffer_types::Secret<Vec<u8>>,
    /// The raw rows `seal-config`, `root-key` and `keyring`.
    pub raw_rows: Vec<(String, Bytes)>,
    /// `host:port` of each node's cluster listener.
    pub cluster_addrs: Vec<String>,
    /// The root token in dev mode, so that one `VAULT_TOKEN` works on both clusters.
    pub dev_root_token: Option<coffer_types::Secret<String>>,
}

impl std::fmt::Debug for BootstrapPackage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "BootstrapPackage({})", self.set)
    }
}

/// Serves secondaries on the cluster port of a primary. `core` implements it, `cluster` calls it.
#[async_trait]
pub trait SecondaryService: Send + Sync + 'static {
    /// Checks whether this cluster admits the secondary. Must run on the active node. `certificate` is the SHA-256 of the client
    /// certificate in hexadecimal.
    ///
    /// # Errors
    /// The reason, for the secondary's operator.
    fn admits(&self, secondary_id: &str, certificate: &str) -> Result<(), &'static str>;
    /// Records that the secondary has connected: its activation token can't expire unused any more.
    ///
    /// # Errors
    /// With a text for the secondary's operator.
    async fn note_use(&self, secondary_id: &str) -> Result<(), String>;
    /// Runs a shared write for a secondary, after authorizing it again with this cluster's policies. `None` if this node is no longer
    /// active: nothing has happened.
    async fn serve_call(&self, secondary_id: &str, call: PrimaryWriteRequest) -> Option<PrimaryWriteResponse>;
    /// Returns what a new secondary needs, if its `release` is admitted.
    ///
    /// # Errors
    /// With a text for the secondary's operator.
    async fn bootstrap(&self, secondary_id: &str, release: Release) -> Result<BootstrapPackage, String>;
    /// Reports whether this cluster may be followed. If not, secondaries try other addresses: this is a DR secondary, or was replaced by one.
    fn is_in_service(&self) -> bool;
    /// Reports whether this cluster is a secondary itself. Calls then come from members that have yet to find the next primary.
    fn is_secondary(&self) -> bool;
    /// The configured addresses of this cluster itself; `None` if other sites use those of the nodes.
    fn outer_addrs(&self) -> Option<Vec<String>>;
    /// The configured addresses for secondaries, with those of DR secondaries; `None` if they get those of the nodes.
    fn configured_cluster_addrs(&self) -> Option<Vec<String>>;
    /// Handles a promotion notice from a current or former secondary. Must run on the active node. This method also checks admission.
    ///
    /// # Errors
    /// See [`CallError`].
    async fn fence(&self, secondary_id: &str, certificate: &str, notice: PromotionNotice) -> Result<PromotionAck, CallError>;
    /// Reports whether a certificate of another cluster's authority belongs to a current or revoked member of this cluster's set.
    fn knows_certificate(&self, id: &str, certificate: &str) -> bool;
    /// Exchanges states with another member. Must run on the active node. This method also checks admission.
    ///
    /// # Errors
    /// See [`CallError`].
    async fn discover(&self, id: &str, certificate: &str, state: SiteState) -> Result<SiteState, CallError>;
    /// Returns positions of the log that secondaries follow: those of the records `wals`, as far as they are kept.
    ///
    /// # Errors
    /// With a text for the secondary's operator.
    fn history(&self, wals: &[WalIndex]) -> Result<HistoryResponse, String>;
}

/// Address of the primary, and credentials for it. Initially from the activation token; heartbeats update the addresses.
#[derive(Clone, PartialEq, Debug)]
pub struct PrimaryContact {
    /// `host:port` of each known node's cluster listener.
    pub cluster_addrs: Vec<String>,
    /// Certificate and key, issued by the primary, with the primary's certificate authority.
    pub identity: PeerCredentials,
}

/// Serves the other nodes of this cluster, and stores this node's certificate. `core` implements it, `cluster` calls it.
#[async_trait]
pub trait PeerNodeService: Send + Sync + 'static {
    /// Reports whether this node is active: unsealed, leading, and ready to serve.
    fn is_active(&self) -> bool;
    /// Issues a certificate to the node called `name`, signed by the cluster's authority. Works on any unsealed node. So a cluster whose
    /// certificates have all expired recovers when it is unsealed.
    ///
    /// # Errors
    /// With a text for the log; if this node is sealed, or has no authority yet.
    async fn issue(&self, name: &str) -> Result<PeerCredentials, String>;
    /// Returns this node's part of the health report, as JSON.
    fn report(&self) -> Vec<u8> {
        Vec::new()
    }

    /// Holds the next root key of the active node in memory.
    ///
    /// # Errors
    /// With a text for the log, if this node is sealed.
    fn receive_next_root_key(&self, _encoded: &[u8]) -> Result<(), String> {
        Err("this node has no keys".to_owned())
    }

    /// Reloads the cluster's certificate authorities if they have changed. Does nothing on a sealed node.
    async fn learn(&self) {}
    /// Returns for each file why this node can't run it, or an empty text.
    async fn check_plugins(&self, files: Vec<PluginFile>) -> Vec<String> {
        vec!["this node runs no plugins".to_owned(); files.len()]
    }
    /// Tests a managed key for the active node, and returns its fingerprint.
    async fn test_managed_key(&self, _test: KeyTest) -> Result<String, String> {
        Err("this node has no managed keys".to_owned())
    }
    /// Tests an audit device for the active node.
    async fn try_audit(&self, kind: String, options: BTreeMap<String, String>) -> AuditTrialResult;
    /// Stores and publishes this node's renewed certificate.
    ///
    /// # Errors
    /// With a text for the log, if it cannot be stored.
    async fn keep(&self, identity: PeerCredentials) -> Result<(), String>;
}
