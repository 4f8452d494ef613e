//! A connection to one node of another site. The server implements it with gRPC (`grpc`), and the simulator with its own network.

use std::sync::Arc;

use async_trait::async_trait;
use tokio::sync::watch;

use coffer_core::set::{CallError, HistoryResponse, PortCheckError, PromotionAck, PromotionNotice, SiteState};
use coffer_core::{BootstrapPackage, ForwardError, PeerNodeService, PrimaryWriteRequest, PrimaryWriteResponse, SecondaryService};
use coffer_crypto::cert::PeerCredentials;
use coffer_failover::{Envelope, Response};
use coffer_raft::RaftStatus;
use coffer_sdk::EngineError;
use coffer_shipping::link::{Duplex, FromPrimary, FromSecondary, LinkError};
use coffer_state_machine::WalLog;
use coffer_types::WalIndex;

/// Purpose of a connection. Each lane has its own, so that probes never queue behind data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Messages of voters, and small calls between members.
    Control,
    /// Forwarded writes, and calls that return records.
    Data,
    /// A replication link.
    Stream,
}

/// An error of a call to another site.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SiteError {
    /// The call has not run. Another node may accept it.
    #[error("{0}")]
    Unreachable(String),
    /// The node does not admit the caller. The call has not run.
    #[error("{0}")]
    Refused(String),
    /// The node can't read the request, so the call has not run.
    #[error("it can't read the request")]
    Unreadable,
    /// The call may have run.
    #[error("{0}")]
    Unknown(String),
}

impl From<SiteError> for CallError {
    fn from(error: SiteError) -> Self {
        match error {
            SiteError::Unreachable(reason) => Self::NotSent(reason),
            SiteError::Refused(reason) => Self::not_admitted(reason),
            SiteError::Unreadable => Self::Rejected(EngineError::Unsupported),
            SiteError::Unknown(reason) => Self::Unknown(reason),
        }
    }
}

impl From<SiteError> for ForwardError {
    fn from(error: SiteError) -> Self {
        match error {
            SiteError::Unreachable(_) | SiteError::Unreadable => Self::Unreachable(error.to_string()),
            SiteError::Refused(reason) => Self::Refused(reason),
            SiteError::Unknown(reason) => Self::Unknown(reason),
        }
    }
}

impl From<SiteError> for LinkError {
    fn from(error: SiteError) -> Self {
        match error {
            SiteError::Unreachable(_) | SiteError::Unreadable => Self::Unreachable(error.to_string()),
            SiteError::Refused(reason) => Self::Refused(reason),
            SiteError::Unknown(reason) => Self::Broken(reason),
        }
    }
}

/// A node's report on the active node of its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeReport {
    /// Whether the reporting node is active, and its cluster may be followed.
    pub is_active: bool,
    /// The address of the active node, unless the cluster has configured addresses.
    pub active: Option<String>,
    /// Of an active node, the addresses of its own cluster. Other nodes add those of the clusters that may have replaced it.
    pub cluster_addrs: Vec<String>,
}

impl NodeReport {
    /// The report of `node` to a caller of `secondaries`.
    pub fn of(node: &dyn PeerNodeService, secondaries: &dyn SecondaryService, raft: &watch::Receiver<RaftStatus>) -> Self {
        let is_active = node.is_active() && secondaries.is_in_service();
        let configured = if is_active { secondaries.outer_addrs() } else { secondaries.configured_cluster_addrs() };
        if let Some(cluster_addrs) = configured {
            return Self { is_active, active: None, cluster_addrs };
        }
        let raft = raft.borrow();
        Self {
            is_active,
            active: raft.leader_peer().map(|leader| leader.member.cluster_addr.clone()),
            cluster_addrs: raft.peers.iter().map(|peer| peer.member.cluster_addr.clone()).collect(),
        }
    }
}

/// Opens connections to nodes of other sites.
#[async_trait]
pub trait SiteDialer: Send + Sync + 'static {
    /// Connects to `addr` as `identity`, in two round trips. The caller sets the time limit.
    ///
    /// # Errors
    /// With a text for the operator, without the address.
    async fn dial(&self, addr: &str, identity: &PeerCredentials, lane: Lane) -> Result<Arc<dyn SiteConnection>, String>;

    /// Checks without a certificate whether a node listens at `addr`.
    ///
    /// # Errors
    /// See [`PortCheckError`].
    async fn probe(&self, addr: &str) -> Result<(), PortCheckError>;
}

/// The calls of the services `Replication` and `Failover` in `proto/replication.proto`. They have no time limits.
#[async_trait]
#[allow(missing_docs, reason = "the services document the calls")]
pub trait SiteConnection: Send + Sync + 'static {
    /// The name in the node's certificate.
    fn node_name(&self) -> &str;
    /// Reports whether the connection is known to be broken.
    fn is_closed(&self) -> bool;
    /// Bytes of responses so far, also of those that are incomplete.
    fn received_bytes(&self) -> u64;

    async fn who_is_active(&self) -> Result<NodeReport, SiteError>;
    async fn link(&self, log: WalLog) -> Result<Duplex<FromSecondary, FromPrimary>, SiteError>;
    async fn bootstrap(&self) -> Result<BootstrapPackage, SiteError>;
    async fn write(&self, request: &PrimaryWriteRequest) -> Result<PrimaryWriteResponse, SiteError>;
    async fn fence(&self, notice: &PromotionNotice) -> Result<PromotionAck, SiteError>;
    async fn history(&self, wals: &[WalIndex]) -> Result<HistoryResponse, SiteError>;
    async fn discover(&self, state: &SiteState) -> Result<SiteState, SiteError>;
    async fn deliver(&self, envelope: &Envelope) -> Result<Response, SiteError>;
}
