//! Calls that a secondary's plugin cannot complete, because they write shared rows. The primary returns its plugin's reply as it is, and
//! the secondary creates the token or lease.

use async_trait::async_trait;
use serde_json::{Map, Value, json};

use crate::base::{RequestError, Response};
use crate::mounts::LeaseForwarder;
use crate::pipeline::Pipeline;
use crate::pipeline::permit::AuthorizedRequest;
use crate::replication::{PrimaryWriteRequest, PrimaryWriteResponse};
use coffer_crypto::entropy::random_uuid;
use coffer_plugin::{PluginReply, PluginRequest};
use coffer_sdk::EngineError;
use coffer_types::{MountId, Scope, object};

/// Internal path of a secondary's renewal or revocation. No endpoint has this path, so clients cannot call it.
pub(in crate::pipeline) const LEASE_OPERATION: &str = "sys/internal/plugins/lease";
const REPLY: &str = "plugin_reply";

/// The data is repeated for the primary's audit log.
pub(super) fn response_for_secondary(reply: &PluginReply, base: Response) -> Result<Response, EngineError> {
    let mut data = reply.data()?.unwrap_or_default();
    data.insert(REPLY.to_owned(), reply.encode().into());
    Ok(Response { data: Some(data), ..base })
}

fn reply_in(data: Option<Map<String, Value>>) -> Option<PluginReply> {
    PluginReply::decode(data?.get(REPLY)?.as_str()?)
}

impl Pipeline {
    /// Also returns the position of the primary's writes, and its warnings.
    pub(super) async fn run_plugin_on_primary(&self, request: &AuthorizedRequest<'_>) -> Result<(PluginReply, Response), RequestError> {
        let mut response = self.send_to_primary(request, false).await?;
        let text = "the primary has run the request at a mount that has replaced this one".to_owned();
        Ok((reply_in(response.data.take()).ok_or(RequestError::UpstreamUnreachable { text, may_have_happened: true })?, response))
    }

    /// On the primary. `None` if another node must respond.
    pub(in crate::pipeline) async fn run_lease_operation_of_secondary(&self, data: Map<String, Value>) -> Option<PrimaryWriteResponse> {
        if !self.is_active_primary() {
            return None;
        }
        let router = self.mounts.router().ok()?;
        let text = |field: &str| data.get(field).and_then(Value::as_str).unwrap_or_default();
        let result = async {
            let plugin = router.by_id(text("mount")).filter(|mounted| !mounted.is_local()).and_then(|mounted| mounted.plugin.as_ref());
            let plugin = plugin.ok_or_else(|| EngineError::invalid("the primary has no such mount"))?;
            self.context.permit_external_change(Scope::Shared).await?;
            let reply = plugin.supervisor.enter().await?.handle(PluginRequest::decode_lease_operation(text("request"))?).await?;
            Ok::<_, EngineError>(Some(object(json!({ REPLY: reply.encode() }))))
        };
        self.respond_to_secondary(result.await)
    }
}

#[async_trait]
impl LeaseForwarder for Pipeline {
    async fn forward(&self, mount: &MountId, request: &PluginRequest) -> Result<PluginReply, EngineError> {
        let data = object(json!({ "mount": mount.as_str(), "request": request.encode() }));
        let message = PrimaryWriteRequest::of_cluster(random_uuid(self.context.entropy.as_ref()), LEASE_OPERATION, data);
        // The lease waits for the primary, as for a plugin of this cluster.
        let response = self.primary.send(message).await.map_err(|error| EngineError::PluginDown(error.to_string()))?;
        let failure = if response.status == 503 { EngineError::PluginDown } else { EngineError::AsFailure };
        let reply = reply_in(response.data).ok_or_else(|| failure(response.errors.join("; ")))?;
        self.primary.wait_until_replicated(response.position).await;
        Ok(reply)
    }
}
