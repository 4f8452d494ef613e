//! Calls of members and of voters: the lane and the time limit of each, and whether it may be repeated.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::connection::{Lane, SiteConnection, SiteError};
use super::pool::LANES;
use super::route::DIAL_TIMEOUT;
use super::{NO_RESPONSE, SiteTransport};
use coffer_core::node::seal::join::JoinTarget;
use coffer_core::set::claim::CLAIM;
use coffer_core::set::{
    CallError, Delivery, Distance, HistoryResponse, MemberClient, PortCheckError, PromotionAck, PromotionNotice, SiteState,
};
use coffer_core::{BootstrapPackage, ForwardError, PrimaryWriteRequest, PrimaryWriteResponse};
use coffer_crypto::cert::PeerCredentials;
use coffer_failover::{Envelope, Response, VoterClient};
use coffer_shipping::link::LinkError;
use coffer_types::{Secret, WalIndex, host_and_port};

/// Time limit of a call whose node responds to pings.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// Time limit of a forwarded write. Vault has this limit for requests.
const WRITE_TIMEOUT: Duration = Duration::from_secs(90);

/// The HTTP API of a primary, which a cluster calls before it has a certificate for the cluster port.
#[async_trait]
pub trait PrimaryApi: Send + Sync + 'static {
    /// Posts `body` to `path`, or reads `path` if there is none.
    ///
    /// # Errors
    /// With a text for the operator.
    async fn request(&self, target: &JoinTarget, path: &str, token: Option<&Secret<String>>, body: Option<Value>) -> Result<Value, String>;
}

/// The calls of a cluster to other members.
pub struct SiteClient {
    /// Calls cluster ports.
    pub transport: SiteTransport,
    /// Calls APIs.
    pub api: Arc<dyn PrimaryApi>,
}

impl SiteTransport {
    pub(super) async fn call<T, F>(
        &self,
        (addrs, identity): (&[String], &PeerCredentials),
        lane: Lane,
        delivery: Delivery,
        call: impl Fn(Arc<dyn SiteConnection>) -> F,
    ) -> Result<T, SiteError>
    where
        F: Future<Output = Result<T, SiteError>>,
    {
        within(CALL_TIMEOUT, self.pool.channel(addrs, identity, lane).call(delivery, call)).await
    }

    async fn connect(&self, addrs: &[String], identity: &PeerCredentials, lane: Lane) -> Result<(), SiteError> {
        self.pool.channel(addrs, identity, lane).connect().await.map(drop)
    }

    pub(super) async fn write(
        &self,
        addrs: &[String],
        identity: &PeerCredentials,
        request: &PrimaryWriteRequest,
    ) -> Result<PrimaryWriteResponse, ForwardError> {
        let channel = self.pool.channel(addrs, identity, Lane::Data);
        Ok(within(WRITE_TIMEOUT, channel.call(Delivery::AtMostOnce, |node| async move { node.write(request).await })).await?)
    }
}

async fn within<T>(limit: Duration, call: impl Future<Output = Result<T, SiteError>>) -> Result<T, SiteError> {
    timeout(limit, call).await.unwrap_or_else(|_| Err(SiteError::Unknown(NO_RESPONSE.to_owned())))
}

#[async_trait]
impl MemberClient for SiteClient {
    async fn unwrap(&self, target: &JoinTarget, token: &Secret<String>, claim: &Secret<String>) -> Result<Value, String> {
        self.api.request(target, "sys/wrapping/unwrap", Some(token), Some(json!({ (CLAIM): claim.expose() }))).await
    }

    async fn look(&self, target: &JoinTarget, path: &str, token: Option<&Secret<String>>) -> Result<Value, String> {
        self.api.request(target, path, token, None).await
    }

    async fn probe(&self, addr: &str) -> Result<(), PortCheckError> {
        self.transport.pool.dialer.probe(addr).await
    }

    async fn check_addr(&self, addr: &str, identity: &PeerCredentials) -> Result<(), String> {
        let dial = self.transport.pool.dialer.dial(host_and_port(addr), identity, Lane::Control);
        timeout(DIAL_TIMEOUT, dial).await.map_err(|_| NO_RESPONSE)?.map(drop)
    }

    fn distance(&self, addrs: &[String], identity: &PeerCredentials) -> Distance {
        self.transport.pool.channel(addrs, identity, Lane::Control).route().estimate().distance()
    }

    async fn connect(&self, addrs: &[String], identity: &PeerCredentials) -> Result<(), String> {
        self.transport.connect(addrs, identity, Lane::Control).await.map_err(|error| error.to_string())
    }

    async fn prepare_to_follow(&self, addrs: &[String], identity: &PeerCredentials) {
        // After a failure, the first call of each lane dials for itself.
        join_all(LANES.map(|lane| self.transport.connect(addrs, identity, lane))).await;
    }

    async fn bootstrap(&self, addrs: &[String], identity: &PeerCredentials) -> Result<BootstrapPackage, String> {
        let call = self.transport.call((addrs, identity), Lane::Data, Delivery::Idempotent, |node| async move { node.bootstrap().await });
        call.await.map_err(|error| LinkError::from(error).to_string())
    }

    async fn fence(&self, addrs: &[String], identity: &PeerCredentials, notice: &PromotionNotice) -> Result<PromotionAck, CallError> {
        let fence = |node: Arc<dyn SiteConnection>| async move { node.fence(notice).await };
        Ok(self.transport.call((addrs, identity), Lane::Control, Delivery::Idempotent, fence).await?)
    }

    async fn history(&self, addrs: &[String], identity: &PeerCredentials, wals: &[WalIndex]) -> Result<HistoryResponse, CallError> {
        let history = |node: Arc<dyn SiteConnection>| async move { node.history(wals).await };
        Ok(self.transport.call((addrs, identity), Lane::Control, Delivery::Idempotent, history).await?)
    }

    async fn discover(
        &self,
        addrs: &[String],
        identity: &PeerCredentials,
        state: &SiteState,
        delivery: Delivery,
    ) -> Result<SiteState, CallError> {
        let lane = if state.is_large() { Lane::Data } else { Lane::Control };
        Ok(self.transport.call((addrs, identity), lane, delivery, |node| async move { node.discover(state).await }).await?)
    }

    async fn call(
        &self,
        addrs: &[String],
        identity: &PeerCredentials,
        request: PrimaryWriteRequest,
    ) -> Result<PrimaryWriteResponse, ForwardError> {
        self.transport.write(addrs, identity, &request).await
    }
}

#[async_trait]
impl VoterClient for SiteTransport {
    async fn send(&self, addrs: &[String], identity: &PeerCredentials, envelope: &Envelope, limit: Duration) -> Result<Response, String> {
        self.pool.channel(addrs, identity, Lane::Control).deliver(envelope, limit).await.map_err(|error| error.to_string())
    }
}
