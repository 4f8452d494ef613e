//! Calls that a secondary's plugin cannot complete, because they write shared rows. The primary returns its plugin's reply as it is, and
//! the secondary creates the token or lease.

use async_trait::async_trait;
use serde_json::{Map, Value};

use super::call::{LeaseOperation, LeaseResult};
use super::forwarder::PrimaryForwarder;
use crate::base::{NodeContext, RequestError, Response};
use crate::mounts::{LeaseForwarder, MountTable};
use crate::set::CallError;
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

/// On the primary: runs a secondary's renewal or revocation.
pub async fn run_lease_operation(
    context: &NodeContext,
    mounts: &MountTable,
    operation: &LeaseOperation,
) -> Result<LeaseResult, RequestError> {
    let router = mounts.router().map_err(|_| RequestError::NoActive)?;
    let plugin = router.by_id(&operation.mount).filter(|mounted| !mounted.is_local()).and_then(|mounted| mounted.plugin.as_ref());
    let plugin = plugin.ok_or_else(|| EngineError::invalid("the primary has no such mount"))?;
    context.permit_external_change(Scope::Shared).await?;
    let reply = plugin.supervisor.enter().await?.handle(PluginRequest::decode_lease_operation(&operation.request)?).await?;
    Ok(LeaseResult { plugin_reply: reply.encode() })
}

#[async_trait]
impl LeaseForwarder for PrimaryForwarder {
    async fn forward(&self, mount: &MountId, request: &PluginRequest) -> Result<PluginReply, EngineError> {
        let call = LeaseOperation { mount: mount.to_string(), request: request.encode() };
        let replied = self.call(&call).await.map_err(|error| match error {
            // The lease waits for the primary, as for a plugin of this cluster.
            CallError::NotSent(text) | CallError::Unknown(text) | CallError::Rejected(EngineError::Unavailable(text)) => {
                EngineError::PluginDown(text)
            }
            CallError::Rejected(error) => EngineError::AsFailure(error.to_string()),
        })?;
        self.wait_until_replicated(replied.position).await;
        PluginReply::decode(&replied.reply.plugin_reply)
            .ok_or_else(|| EngineError::AsFailure("invalid reply of the primary's plugin".to_owned()))
    }
}
