//! Sends the next root key to the other nodes of this cluster.

use std::sync::Arc;

use async_trait::async_trait;

use super::upstream::{RawRequest, Upstream};
use crate::node::seal::{NEXT_ROOT_KEY_URI, RootKeyClient};
use coffer_raft::Member;

/// [`RootKeyClient`] on the connections that forward requests.
pub struct UpstreamNodes(pub Arc<dyn Upstream>);

#[async_trait]
impl RootKeyClient for UpstreamNodes {
    async fn send(&self, node: &Member, encoded: Vec<u8>) -> Result<(), String> {
        let request =
            RawRequest { method: "PUT".to_owned(), uri: NEXT_ROOT_KEY_URI.to_owned(), body: encoded.into(), ..RawRequest::default() };
        self.0.to_node(node, request).await.map(drop).map_err(|error| error.to_string())
    }
}
