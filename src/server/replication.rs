//! Connects replication with the network and the log: calls to the API of a primary, and the observers of applied entries.

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::Value;

use super::join_client::{get, post};
use coffer_cluster::PrimaryApi;
use coffer_core::CoreObserver;
use coffer_core::node::seal::join::JoinTarget;
use coffer_raft::ApplyObserver;
use coffer_shipping::Feed;
use coffer_state_machine::AppliedEntry;
use coffer_types::Secret;

/// Calls the API of a primary over HTTP.
pub struct HttpPrimaryApi;

#[async_trait]
impl PrimaryApi for HttpPrimaryApi {
    async fn request(&self, target: &JoinTarget, path: &str, token: Option<&Secret<String>>, body: Option<Value>) -> Result<Value, String> {
        match body {
            Some(body) => post(target, path, token, &body).await,
            None => get(target, path, token).await,
        }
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
