//! Adapter for the web page (`ui`): makes requests like any client, and provides the declarations of engines.
//!
//! Not here: the content of the page (`ui`), and anything that a request could not do.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::Duration;

use async_trait::async_trait;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use super::serve::{Api, RequestSource};
use super::{namespace_header, parse};
use coffer_core::access::policy::{Acl, Explanation, Policy};
use coffer_core::{CHROOT_HEADER, NodeState, RawRequest, RawResponse};
use coffer_sdk::{EngineKind, Entity, Fields, Mount, MountClass, Operation, Route};
use coffer_types::{MountId, NamespaceId, Scope, Timestamp, Ttl};
use coffer_ui::{EngineKindInfo, Node, Peer, PolicyDecision, Request, Response, UiResponse};

/// Time limit for the status of another node, because a user waits for the page.
const PEER_TIMEOUT: Duration = Duration::from_secs(3);

/// Interval of the samples for the chart of replication lag.
const LINKS_SEEN: Duration = Duration::from_secs(5);

/// Purpose of the key for browser sessions, which decrypts nothing else.
const CONTEXT: &[u8] = b"coffer page session v1";

/// Serves a browser, or returns the API request that serves it.
pub async fn respond(api: &Api, raw: &RawRequest) -> ControlFlow<RawResponse, RawRequest> {
    let RawRequest { method, uri, headers, body, remote, .. } = raw.clone();
    let mut api = api.clone();
    api.page_chroot = parse::header(raw, CHROOT_HEADER).map(Into::into);
    match api.ui.handle(&api, &Request { method, uri, headers, body, remote }).await {
        UiResponse::Page(Response { status, headers, body }) => ControlFlow::Break(RawResponse { status, headers, body, streamed: None }),
        // Only the form that restores a snapshot has a streamed body.
        UiResponse::OfApi(request) => ControlFlow::Continue(RawRequest { upload: raw.upload.clone(), ..api.raw_of(request) }),
    }
}

impl Api {
    /// Records the state of replication links until `stop`. Only the active node has links.
    pub async fn remember_links(self, stop: CancellationToken) {
        let mut ticks = tokio::time::interval(LINKS_SEEN);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while stop.run_until_cancelled(ticks.tick()).await.is_some() {
            if matches!(self.core.node_state(), NodeState::Active) {
                self.ui.remember(self.core.context().now(), self.core.replication().link_status());
            }
        }
    }

    fn raw_of(&self, request: Request) -> RawRequest {
        let Request { method, uri, mut headers, body, remote } = request;
        namespace_header::enter(self.page_chroot.as_deref().unwrap_or_default(), &mut headers);
        RawRequest { method, uri, headers, body, remote, ..RawRequest::default() }
    }
}

#[async_trait]
impl Node for Api {
    async fn call(&self, request: Request) -> Response {
        let RawResponse { status, headers, body, .. } =
            self.route(self.raw_of(request), RequestSource::Client { unauthenticated_metrics: false }).await;
        Response { status, headers, body }
    }

    fn encrypt(&self, plain: &[u8]) -> Option<Vec<u8>> {
        let context = self.core.context();
        Some(context.keys().ok()?.root.cipher.encrypt(context.entropy.as_ref(), CONTEXT, plain))
    }

    fn decrypt(&self, encrypted: &[u8]) -> Option<Vec<u8>> {
        let opened = self.core.context().keys().ok()?.root.cipher.decrypt(CONTEXT, encrypted).ok()?;
        Some(opened.expose().clone())
    }

    fn kinds(&self) -> Vec<EngineKindInfo> {
        let kinds = self.core.mounts().kinds().iter();
        kinds
            .map(|kind| EngineKindInfo {
                name: kind.name,
                is_auth: kind.class == MountClass::Auth,
                is_mountable: kind.mountable,
                page: kind.page,
            })
            .collect()
    }

    fn lines(&self, kind: &str, is_auth: bool, version: &str) -> Vec<(&'static Route, Fields)> {
        if kind == "identity" {
            return self.core.identity_routes().into_iter().map(|route| (route, route.fields)).collect();
        }
        let is_requested = |engine: &&&EngineKind| engine.is_called(kind) && (engine.class == MountClass::Auth) == is_auth;
        let Some(kind) = self.core.mounts().kinds().iter().find(is_requested) else { return Vec::new() };
        // Opening an engine reads no data, and its declarations don't depend on the mount.
        let table = (kind.open)(Mount {
            id: MountId::new("page"),
            namespace: std::sync::Arc::default(),
            path: String::new(),
            accessor: String::new(),
            scope: Scope::Local,
            options: BTreeMap::from([("version".to_owned(), version.to_owned())]),
            default_ttl: Ttl::ZERO,
            max_ttl: Ttl::ZERO,
            entropy: self.core.context().entropy.clone(),
            connector: self.core.context().connector.clone(),
            passwords: self.core.mounts().passwords().in_namespace(&NamespaceId::ROOT),
            database_plugins: None,
            accounts: None,
            managed_keys: Default::default(),
            identity: Default::default(),
        });
        table.routes().into_iter().map(|route| (route, route.fields)).collect()
    }

    fn explain(
        &self,
        policies: &[(String, String)],
        entity: Option<&Entity>,
        operation: Operation,
        path: &str,
    ) -> Result<PolicyDecision, String> {
        let parse = |(name, text): &(String, String)| match Policy::parse(text) {
            Ok(policy) => Ok((name.clone(), policy)),
            Err(error) => Err(format!("policy {name}: {error}")),
        };
        let parsed = policies.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        let is_root = policies.iter().any(|(name, _)| name == "root");
        let compile = || Acl::compile(parsed.iter().map(|(name, policy)| (name.as_str(), policy)), entity);
        let Explanation { is_allowed, is_sudo, is_conditional, rule, capabilities, policies } =
            if is_root { Acl::root() } else { compile() }.explain(operation, path);
        Ok(PolicyDecision { is_allowed, is_sudo, is_conditional, rule, capabilities, policies })
    }

    fn is_secondary(&self) -> bool {
        let store = &self.core.context().store;
        store.role().is_secondary() || store.dr_role().is_secondary()
    }

    fn peers(&self) -> Vec<Peer> {
        let status = self.core.context().raft.status();
        let raft = status.borrow();
        let others = raft.peers.iter().filter(|peer| peer.id != raft.id && !peer.member.api_addr.is_empty());
        let mut others: Vec<Peer> =
            others.map(|peer| Peer { name: peer.member.name.clone(), api_addr: peer.member.api_addr.clone() }).collect();
        others.sort_by(|a, b| a.name.cmp(&b.name));
        others
    }

    async fn ask_peer(&self, name: &str, request: Request) -> Option<Response> {
        let status = self.core.context().raft.status().borrow().clone();
        let peer = status.peers.iter().find(|peer| peer.member.name == name)?;
        let forwarded = self.core.upstream().to_node(&peer.member, self.raw_of(request));
        let RawResponse { status, headers, body, .. } = tokio::time::timeout(PEER_TIMEOUT, forwarded).await.ok()?.ok()?;
        Some(Response { status, headers, body })
    }

    async fn ask_active(&self, request: Request) -> Option<Response> {
        if !matches!(self.core.node_state(), NodeState::Standby { .. }) {
            return None;
        }
        let forwarded = self.core.upstream().to_active(self.raw_of(request));
        let RawResponse { status, headers, body, .. } = tokio::time::timeout(PEER_TIMEOUT, forwarded).await.ok()?.ok()?;
        Some(Response { status, headers, body })
    }

    fn now(&self) -> Timestamp {
        self.core.context().now()
    }
}

#[cfg(test)]
mod tests;
