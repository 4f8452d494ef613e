//! Connects replication with the network and the log: calls to other clusters, and the observers of applied entries.

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::{Value, json};

use super::join_client::{get, post};
use coffer_cluster as cluster;
use coffer_core::node::seal::join::JoinTarget;
use coffer_core::replication::claim::CLAIM;
use coffer_core::replication::{FenceError, HistoryResponse, PortCheckError, PrimaryClient, PromotionAck, PromotionNotice, SiteState};
use coffer_core::{BootstrapPackage, CoreObserver};
use coffer_core::{ForwardError, PrimaryWriteRequest, PrimaryWriteResponse};
use coffer_crypto::cert::PeerCredentials;
use coffer_raft::ApplyObserver;
use coffer_replication::Feed;
use coffer_state_machine::AppliedEntry;
use coffer_types::{Generation, Secret, WalIndex};

/// Calls to a primary: over HTTP first, then over mutual TLS.
pub struct ToPrimary;

#[async_trait]
impl PrimaryClient for ToPrimary {
    async fn unwrap(&self, target: &JoinTarget, token: &Secret<String>, claim: &Secret<String>) -> Result<Value, String> {
        let (target, token) = (target.clone(), token.clone());
        let body = json!({ (CLAIM): claim.expose() });
        let call = tokio::task::spawn_blocking(move || post(&target, "sys/wrapping/unwrap", Some(&token), &body));
        call.await.map_err(|error| error.to_string())?
    }
    async fn bootstrap(&self, addrs: &[String], identity: &PeerCredentials) -> Result<BootstrapPackage, String> {
        cluster::bootstrap(addrs, identity).await.map_err(|error| error.to_string())
    }
    async fn look(&self, target: &JoinTarget, path: &str, token: Option<&Secret<String>>) -> Result<Value, String> {
        let (target, path, token) = (target.clone(), path.to_owned(), token.cloned());
        let call = tokio::task::spawn_blocking(move || get(&target, &path, token.as_ref()));
        call.await.map_err(|error| error.to_string())?
    }
    async fn probe(&self, addr: &str) -> Result<(), PortCheckError> {
        cluster::probe(addr).await
    }
    async fn fence(&self, addrs: &[String], identity: &PeerCredentials, notice: &PromotionNotice) -> Result<PromotionAck, FenceError> {
        cluster::send_promotion_notice(addrs, identity, notice).await
    }
    async fn history(&self, addrs: &[String], identity: &PeerCredentials, wals: &[WalIndex]) -> Result<HistoryResponse, FenceError> {
        cluster::request_history(addrs, identity, wals).await
    }
    async fn discover(&self, addrs: &[String], identity: &PeerCredentials, state: &SiteState) -> Result<SiteState, FenceError> {
        cluster::discover(addrs, identity, state).await
    }
    async fn call(
        &self,
        addrs: &[String],
        identity: &PeerCredentials,
        request: PrimaryWriteRequest,
    ) -> Result<PrimaryWriteResponse, ForwardError> {
        cluster::call_primary(addrs, identity, request).await
    }
    async fn greet(&self, addrs: &[String], identity: &PeerCredentials, generation: Generation) -> Result<(), String> {
        cluster::announce_generation(addrs, identity, generation).await.map_err(|error| error.to_string())
    }
}

/// All observers of applied entries. The core is notified first, so that streams never read stale caches.
pub struct Observers {
    /// Invalidates caches of changed rows.
    pub core: Arc<CoreObserver>,
    /// Wake the streams, for each log.
    pub feeds: [Arc<Feed>; 2],
}

impl ApplyObserver for Observers {
    fn applied(&self, applied: &AppliedEntry) {
        self.core.applied(applied);
        self.feeds.iter().for_each(|feed| feed.applied(applied));
    }
    fn replaced(&self) {
        self.core.replaced();
        self.feeds.iter().for_each(|feed| feed.replaced());
    }
}
