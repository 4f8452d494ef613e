//! `sys/events/subscribe`: sends events about secrets and leases to clients, in Vault's CloudEvents format.
//!
//! Events are sent at most once and are not stored: a client that reads too slowly is disconnected, and misses some. Without clients, no event
//! is built. Not here: WebSocket frames (`http`).

mod subscribers;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use serde_json::{Map, Value, json};
use tokio::sync::mpsc::Receiver;
use tokio::time::timeout;

use crate::access::identity::IdentityStore;
use crate::access::policy::PolicyStore;
use crate::access::token::{TokenStore, client_id};
use crate::base::SystemHandler::SyncHandler;
use crate::base::{NodeContext, SystemApi, SystemEndpoint, keys};
use coffer_audit::Filter;
use coffer_barrier::Txn;
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::Operation::Read;
use coffer_sdk::{Body, ByteStream, Call, Caller, EngineError, Field, FieldData, FieldType, Fields, Reply, StreamedBody};
use coffer_state_machine::AppliedEntry;
use coffer_types::{Scope, Secret};
use subscribers::{EncodedEvent, FILTER_FIELDS, Selector, Subscribers};

/// Maximum number of patterns in `namespaces`.
const NAMESPACE_PATTERNS_MAX: usize = 64;
/// How often the token of a client is checked while there are no events.
const TOKEN_CHECK: Duration = Duration::from_secs(10);

/// An event.
#[derive(Debug)]
pub struct Event {
    /// Type, such as `kv-v2/data-write`.
    pub kind: String,
    /// Complete path that a client needs the capability `subscribe` for.
    pub path: String,
    /// Path of the namespace, with the final slash; empty for root.
    pub namespace: String,
    /// Details of the event. Paths are relative to the namespace.
    pub metadata: Map<String, Value>,
    /// Type, class, path and accessor of the mount.
    pub plugin: Value,
}

/// Sends events, and serves `sys/events/subscribe`.
#[derive(Clone)]
pub struct EventsApi {
    context: Arc<NodeContext>,
    tokens: Arc<TokenStore>,
    policies: Arc<PolicyStore>,
    identities: Arc<IdentityStore>,
    subscribers: Arc<Subscribers>,
}

type Endpoint = SystemEndpoint<EventsApi>;

const FIELDS: Fields = Fields::Typed(&[&[
    Field::new("json", FieldType::Flag, "Accepted without effect: events are always JSON.").with_default("true"),
    Field::new("namespaces", FieldType::List, "Patterns of namespaces below the current one whose events are sent too."),
    Field::new("filter", FieldType::Text, "Expression on event_type, operation, source_plugin_mount, data_path and namespace."),
]]);

static ENDPOINTS: &[Endpoint] = &[Endpoint::new(
    "events/subscribe/*type",
    &[Read],
    "Sends events whose type matches a pattern such as kv-v2/data-*, over a WebSocket or as lines of JSON.",
    SyncHandler(|api, call, _| api.subscribe(call)),
)
.streams()
.fields(FIELDS)
.id("events-subscribe")];

impl SystemApi for EventsApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

impl EventsApi {
    /// Creates the API.
    pub fn new(context: Arc<NodeContext>, tokens: Arc<TokenStore>, policies: Arc<PolicyStore>, identities: Arc<IdentityStore>) -> Self {
        Self { context, tokens, policies, identities, subscribers: Arc::default() }
    }

    /// Reports whether a client is subscribed.
    pub fn has_clients(&self) -> bool {
        !self.subscribers.is_empty()
    }

    /// Sends the event that `build` returns, if there are clients.
    pub fn publish(&self, build: impl FnOnce() -> Option<Event>) {
        if self.has_clients()
            && let Some(event) = build()
        {
            let line = Bytes::from(format!("{}\n", self.cloud_event(&event)));
            self.subscribers.send(&Arc::new(EncodedEvent { event, line }));
        }
    }

    /// Sends events about the leases that an applied entry has changed. Expired leases are revoked without a request.
    pub fn publish_leases(&self, applied: &AppliedEntry) {
        if !self.has_clients() {
            return;
        }
        for row in applied.rows.iter().filter(|row| row.key.scope != Scope::Node) {
            let Some(id) = keys::split_lease(&row.key.path) else { continue };
            let operation = match (&row.value, row.existed) {
                (Some(_), false) => "create",
                (Some(_), true) => "renew",
                (None, _) => "revoke",
            };
            self.publish(|| {
                let namespace = self.context.namespaces().ok()?.of_path(id).clone();
                let metadata = json!({ "operation": operation, "lease_id": id, "path": namespace.relative(id), "modified": "true" });
                Some(Event {
                    kind: format!("lease/{operation}"),
                    path: id.to_owned(),
                    namespace: namespace.path.clone(),
                    metadata: metadata.as_object().cloned()?,
                    plugin: json!({ "mount_class": "system", "mount_path": "sys/", "plugin": "system" }),
                })
            });
        }
    }

    fn subscribe(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let pattern = call.captures.get("type").trim_matches('/').to_owned();
        if pattern.is_empty() {
            return Err(EngineError::invalid("the type of events is missing: use * for all"));
        }
        let children = call.data().texts("namespaces")?.unwrap_or_default();
        if children.len() > NAMESPACE_PATTERNS_MAX {
            return Err(EngineError::invalid(format!("namespaces can have at most {NAMESPACE_PATTERNS_MAX} patterns")));
        }
        let filter = call.data().text("filter")?.filter(|text| !text.trim().is_empty()).map(|text| Filter::parse(&text, &FILTER_FIELDS));
        let filter = filter.transpose().map_err(|error| EngineError::invalid(format!("invalid filter: {error}")))?;
        let selector = Selector { kind: pattern, namespace: call.mount.namespace.path.clone(), children, filter };
        let subscription = Subscription {
            api: self.clone(),
            token: call.request.token.clone().ok_or(EngineError::Denied)?,
            path: call.request.path.to_string(),
            data: call.data().clone(),
            events: self.subscribers.add(client_id(call.caller), selector)?,
        };
        let lines = futures::stream::unfold(subscription, async |mut subscription| Some((Ok(subscription.next().await?), subscription)));
        Ok(Body::Streamed(StreamedBody { content_type: "application/x-ndjson", headers: Vec::new(), body: ByteStream::new(lines.boxed()) })
            .into())
    }

    fn cloud_event(&self, event: &Event) -> Value {
        let id = random_uuid(self.context.entropy.as_ref());
        json!({
            "id": id,
            "source": format!("vault://{}", self.context.own_name()),
            "specversion": "1.0",
            "type": "*",
            "datacontentype": "application/cloudevents",
            "time": self.context.now().rfc3339(),
            "data": {
                "event": { "id": id, "metadata": event.metadata },
                "event_type": event.kind,
                "plugin_info": event.plugin,
                "namespace": event.namespace,
            },
        })
    }
}

/// The events of one client.
struct Subscription {
    api: EventsApi,
    token: Secret<String>,
    /// Path and fields of the request, which is authorized again for each event.
    path: String,
    data: FieldData,
    events: Receiver<Arc<EncodedEvent>>,
}

impl Subscription {
    /// Returns the next event that the client may receive; `None` once the subscription has ended.
    async fn next(&mut self) -> Option<Bytes> {
        loop {
            let received = match timeout(TOKEN_CHECK, self.events.recv()).await {
                Ok(received) => Some(received?),
                Err(_) => None,
            };
            let caller = self.authorize()?;
            if let Some(EncodedEvent { event, line }) = received.as_deref()
                && self.api.policies.acl_for_caller(&caller).is_ok_and(|acl| acl.may_subscribe(&event.path, &event.kind))
            {
                return Some(line.clone());
            }
        }
    }

    /// Returns the caller, if this node is still active and would accept the request again.
    fn authorize(&self) -> Option<Caller> {
        let EventsApi { context, tokens, policies, identities, .. } = &self.api;
        let is_locked = context.namespaces().ok()?.along(&self.path).any(|entry| entry.row.unlock_key_hash.is_some());
        if is_locked || !context.store.capabilities().serves_clients || !context.raft.status().borrow().is_leader {
            return None;
        }
        let mut txn: Txn = context.begin().ok()?;
        let caller = identities.resolve_caller(tokens.find(&mut txn, &self.token, context.now()).ok()?.caller()).ok()?;
        policies.acl_for_caller(&caller).ok()?.decide(Read, &self.path, &self.data, None).is_allowed.then_some(caller)
    }
}
