//! Renews and revokes what a plugin has issued.

use std::sync::Weak;

use async_trait::async_trait;
use serde_json::Value;

use super::{MountedPlugin, Plugins};
use crate::access::{Lease, Renewed};
use coffer_plugin::{LeaseState, LoginState, PluginReply, PluginRequest, TokenRenewal};
use coffer_sdk::{EngineError, Grant, LeaseSpec};
use coffer_types::{MountId, Scope, Timestamp, Ttl};

const IF_GONE: &str = "If the plugin is gone for good, delete its credentials by hand, and run `lease revoke -force -prefix` for its mount";

/// Runs a renewal or revocation at the primary's instance of a mount.
#[async_trait]
pub trait LeaseForwarder: Send + Sync + 'static {
    /// Returns the reply of that instance.
    async fn forward(&self, mount: &MountId, request: &PluginRequest) -> Result<PluginReply, EngineError>;
}

impl Plugins {
    /// Connects the forwarder, once.
    pub fn set_forwarder(&self, forwarder: Weak<dyn LeaseForwarder>) {
        self.forwarder.get_or_init(|| forwarder);
    }

    /// A secondary has the lease, but the plugin may keep a shared row for it.
    async fn call(&self, plugin: &MountedPlugin, request: PluginRequest) -> Result<PluginReply, EngineError> {
        self.context.permit_external_change(Scope::Local).await?;
        let reply = plugin.supervisor.enter().await?.handle(request.clone()).await?;
        match self.forwarder.get().and_then(Weak::upgrade) {
            Some(forwarder) if reply.needs_primary() && self.context.store.role().is_secondary() => {
                forwarder.forward(&plugin.services.settings.load_full().mount.id, &request).await
            }
            _ => Ok(reply),
        }
    }

    async fn call_for(
        &self,
        plugin: &MountedPlugin,
        lease: &Lease,
        increment: Option<Ttl>,
    ) -> Result<(PluginReply, LeaseState), EngineError> {
        let (settings, spec) = (plugin.services.settings.load_full(), LeaseSpec { ttl: Ttl(lease.terms.default_secs), ..lease.spec() });
        let (state, id) = (spec.parse_internal::<LeaseState>()?, settings.mount.namespace.relative(&lease.id));
        let request = state.clone().request((&settings.mount, &settings.row.kind), id, &spec, Timestamp(lease.issued_ms), increment);
        Ok((self.call(plugin, request).await?, state))
    }

    pub(crate) async fn revoke(&self, plugin: &MountedPlugin, lease: &Lease) -> Result<(), EngineError> {
        let (reply, state) = self.call_for(plugin, lease, None).await.map_err(|error| match error {
            EngineError::PluginDown(text) => EngineError::PluginDown(format!("{text}. {IF_GONE}")),
            other => other,
        })?;
        reply.check_revoked(&state)
    }

    pub(in crate::mounts) async fn renew(&self, plugin: &MountedPlugin, lease: &Lease, increment: Ttl) -> Result<Renewed, EngineError> {
        let (reply, state) = self.call_for(plugin, lease, Some(increment)).await?;
        let data = reply.data().map_err(|error| EngineError::Invalid(format!("failed to renew entry: {error}")))?;
        let mut spec = reply.lease(&state.path).ok_or_else(|| EngineError::invalid("the plugin has not renewed the lease"))?;
        if data.is_none() {
            spec.internal.insert("data".to_owned(), state.data.into());
        }
        Ok(Renewed { spec, data })
    }

    /// Returns what the plugin grants to the token now.
    pub(in crate::mounts) async fn renew_token(&self, plugin: &MountedPlugin, renewal: TokenRenewal<'_>) -> Result<Grant, EngineError> {
        let settings = plugin.services.settings.load_full();
        let state = serde_json::from_value::<LoginState>(Value::Object(renewal.token.internal.clone()));
        let state = state.map_err(|_| EngineError::Internal("unknown login data of a plugin's token".to_owned()))?;
        let path = state.path.clone();
        let request = state.request((&settings.mount, &settings.row.kind), renewal);
        let reply = self.call(plugin, request).await?;
        reply.data().map_err(|error| EngineError::AsFailure(format!("failed to renew entry: {error}")))?;
        reply.grant(&settings.mount, &path)?.ok_or_else(|| EngineError::invalid("the plugin has not renewed the token"))
    }
}
