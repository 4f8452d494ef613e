//! Calls to other clusters. `cluster` implements them.

use std::time::Duration;

use async_trait::async_trait;
use serde_json::Value;

use super::call::{CallError, Delivery};
use super::notice::{HistoryResponse, PromotionAck, PromotionNotice};
use super::state::SiteState;
use super::upstream::{BootstrapPackage, ForwardError, PrimaryWriteRequest, PrimaryWriteResponse};
use crate::node::seal::join::JoinTarget;
use coffer_crypto::cert::PeerCredentials;
use coffer_types::{Secret, WalIndex};

/// An error of a check of a cluster port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PortCheckError {
    /// No process listens there.
    Unreachable(String),
    /// The server is not a node, or a proxy terminates TLS.
    NoNode(String),
}

/// The measured latency to another site.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Distance {
    /// The shortest round trip; `None` before the first response.
    pub round_trip: Option<Duration>,
    /// The time that a call may spend on the network, if it must find the active node first.
    pub allowance: Duration,
}

/// Calls to other members. They fail by themselves when a site is silent, after a time that follows from its round trips.
#[async_trait]
pub trait MemberClient: Send + Sync + 'static {
    /// Unwraps `token` at the primary's API and returns the envelope. Idempotent with the same claim.
    ///
    /// # Errors
    /// With a text for the operator.
    async fn unwrap(&self, target: &JoinTarget, token: &Secret<String>, claim: &Secret<String>) -> Result<Value, String>;
    /// Requests what a new secondary needs from the primary's active node, over mutual TLS.
    ///
    /// # Errors
    /// With a text for the operator.
    async fn bootstrap(&self, addrs: &[String], identity: &PeerCredentials) -> Result<BootstrapPackage, String>;
    /// Reads `path` of the primary's API, which needs no authentication. `token` is only looked up. Changes nothing.
    ///
    /// # Errors
    /// With a text for the operator.
    async fn look(&self, target: &JoinTarget, path: &str, token: Option<&Secret<String>>) -> Result<Value, String>;
    /// Checks whether a node listens on the cluster port `addr`, as far as that is possible without a certificate.
    ///
    /// # Errors
    /// See [`PortCheckError`].
    async fn probe(&self, addr: &str) -> Result<(), PortCheckError>;
    /// Checks that `addr` leads to a node of a cluster that `identity` trusts.
    ///
    /// # Errors
    /// With a text for the operator.
    async fn check_addr(&self, addr: &str, identity: &PeerCredentials) -> Result<(), String>;
    /// Returns the distance of the cluster at `addrs`, without calling it.
    fn distance(&self, _addrs: &[String], _identity: &PeerCredentials) -> Distance {
        Distance::default()
    }
    /// Opens the connection that calls to the cluster at `addrs` use, unless it is open.
    ///
    /// # Errors
    /// With a text for the operator.
    async fn connect(&self, addrs: &[String], identity: &PeerCredentials) -> Result<(), String>;
    /// Opens the connections that a secondary of the cluster at `addrs` needs, because it may become the primary.
    async fn prepare_to_follow(&self, _addrs: &[String], _identity: &PeerCredentials) {}
    /// Notifies the cluster at `addrs` that a generation has begun. `identity` names this cluster as its secondary.
    ///
    /// # Errors
    /// See [`CallError`].
    async fn fence(&self, addrs: &[String], identity: &PeerCredentials, notice: &PromotionNotice) -> Result<PromotionAck, CallError>;
    /// Requests positions of the history of the cluster at `addrs`, whose secondary `identity` names: those of the records `wals`.
    ///
    /// # Errors
    /// See [`CallError`].
    async fn history(&self, addrs: &[String], identity: &PeerCredentials, wals: &[WalIndex]) -> Result<HistoryResponse, CallError>;
    /// Sends a request to the active node of the primary at `addrs`.
    ///
    /// # Errors
    /// See [`ForwardError`].
    async fn call(
        &self,
        addrs: &[String],
        identity: &PeerCredentials,
        request: PrimaryWriteRequest,
    ) -> Result<PrimaryWriteResponse, ForwardError>;
    /// Exchanges states with the member at `addrs`.
    ///
    /// # Errors
    /// See [`CallError`].
    async fn discover(
        &self,
        addrs: &[String],
        identity: &PeerCredentials,
        state: &SiteState,
        delivery: Delivery,
    ) -> Result<SiteState, CallError>;
}
