//! Calls that a secondary's plugin cannot complete, because they write shared rows. The primary returns its plugin's reply as it is, and
//! the secondary creates the token or lease.

use async_trait::async_trait;
use serde_json::{Map, Value};

use super::call::{LeaseOperation, PrimaryCall};
use super::forwarder::PrimaryForwarder;
use crate::base::{NodeContext, RequestError, Response};
use crate::mounts::{LeaseForwarder, MountTable};
use coffer_plugin::{PluginReply, PluginRequest};
use coffer_sdk::EngineError;
use coffer_types::{MountId, Scope};

const REPLY: &str = "plugin_reply";

/// The data is repeated for the primary's audit log.
pub fn response_for_secondary(reply: &PluginReply, base: Response) -> Result<Response, EngineError> {
    let mut data = reply.data()?.unwrap_or_default();
    data.insert(REPLY.to_owned(), reply.encode().into());
    Ok(Response { data: Some(data), ..base })
}

/// Returns the plugin's reply in the data of the primary's response.
pub fn reply_in(data: Option<Map<String, Value>>) -> Option<PluginReply> {
    PluginReply::decode(data?.get(REPLY)?.as_str()?)
}

/// On the primary: runs a secondary's renewal or revocation. Returns the data of the response.
pub async fn run_lease_operation(
    context: &NodeContext,
    mounts: &MountTable,
    operation: &LeaseOperation,
) -> Result<Map<String, Value>, RequestError> {
    let router = mounts.router().map_err(|_| RequestError::NoActive)?;
    let plugin = router.by_id(&operation.mount).filter(|mounted| !mounted.is_local()).and_then(|mounted| mounted.plugin.as_ref());
    let plugin = plugin.ok_or_else(|| EngineError::invalid("the primary has no such mount"))?;
    context.permit_external_change(Scope::Shared).await?;
    let reply = plugin.supervisor.enter().await?.handle(PluginRequest::decode_lease_operation(&operation.request)?).await?;
    Ok(Map::from_iter([(REPLY.to_owned(), reply.encode().into())]))
}

#[async_trait]
impl LeaseForwarder for PrimaryForwarder {
    async fn forward(&self, mount: &MountId, request: &PluginRequest) -> Result<PluginReply, EngineError> {
        let call = PrimaryCall::LeaseOperation(LeaseOperation { mount: mount.to_string(), request: request.encode() });
        // The lease waits for the primary, as for a plugin of this cluster.
        let response = self.call(&call).await.map_err(|error| EngineError::PluginDown(error.to_string()))?;
        let failure = if response.status == 503 { EngineError::PluginDown } else { EngineError::AsFailure };
        let reply = reply_in(response.data).ok_or_else(|| failure(response.errors.join("; ")))?;
        self.wait_until_replicated(response.position).await;
        Ok(reply)
    }
}
