//! `sys/events/subscribe`: sends events about secrets and leases to clients, in Vault's CloudEvents format.
//!
//! Events are sent at most once and are not stored: a client that is disconnected or reads too slowly misses some. Without clients, no event
//! is built. Not here: WebSocket frames (`http`).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use serde_json::{Map, Value, json};
use tokio::sync::broadcast::{self, Receiver, Sender, error::RecvError};
use tokio::time::{Instant, timeout_at};

use crate::access::identity::IdentityStore;
use crate::access::policy::PolicyStore;
use crate::access::token::TokenStore;
use crate::base::SystemHandler::SyncHandler;
use crate::base::{NodeContext, SystemApi, SystemEndpoint, keys};
use coffer_barrier::Txn;
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::Operation::Read;
use coffer_sdk::{Body, ByteStream, Call, Caller, EngineError, Field, FieldType, Fields, Reply, StreamedBody};
use coffer_state_machine::AppliedEntry;
use coffer_types::text::glob;
use coffer_types::{Scope, Secret};

/// Events that a client may be behind.
const EVENTS_BEHIND_MAX: usize = 1024;
/// Maximum number of clients. Each event is authorized for each of them.
const CLIENTS_MAX: usize = 1000;
/// How often the token of a client is checked while there are no events.
const TOKEN_CHECK: Duration = Duration::from_secs(10);

/// An event.
#[derive(Debug)]
pub struct Event {
    /// Type, such as `kv-v2/data-write`.
    pub kind: String,
    /// Path that a client needs the capability `subscribe` for.
    pub path: String,
    /// Path of the namespace, with the final slash; empty for root.
    pub namespace: String,
    /// Details of the event.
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
    events: Sender<Arc<Event>>,
}

type Endpoint = SystemEndpoint<EventsApi>;

const FIELDS: Fields = Fields::Typed(&[&[
    Field::new("json", FieldType::Flag, "Accepted without effect: events are always JSON.").with_default("true"),
    Field::new("namespaces", FieldType::List, "Accepted without effect."),
    Field::new("filter", FieldType::Text, "Not supported."),
]]);

static ENDPOINTS: &[Endpoint] = &[Endpoint::new(
    "events/subscribe/*type",
    &[Read],
    "Sends events whose type matches a pattern such as kv-v2/data-*, over a WebSocket or as lines of JSON.",
    SyncHandler(|api, call, _| api.subscribe(call)),
)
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
        Self { context, tokens, policies, identities, events: broadcast::channel(EVENTS_BEHIND_MAX).0 }
    }

    /// Reports whether a client is subscribed.
    pub fn has_clients(&self) -> bool {
        self.events.receiver_count() > 0
    }

    /// Sends the event that `build` returns, if there are clients.
    pub fn publish(&self, build: impl FnOnce() -> Option<Event>) {
        if self.has_clients()
            && let Some(event) = build()
        {
            // Fails if the last client has just disconnected.
            let _ = self.events.send(Arc::new(event));
        }
    }

    /// Sends events about the leases that an applied entry has changed. Expired leases are revoked without a request.
    pub fn publish_leases(&self, applied: &AppliedEntry) {
        if !self.has_clients() {
            return;
        }
        let leases = keys::leases("").path;
        for row in applied.rows.iter().filter(|row| row.key.scope == Scope::Local) {
            let Some(id) = row.key.path.strip_prefix(&*leases) else { continue };
            let operation = match (&row.value, row.existed) {
                (Some(_), false) => "create",
                (Some(_), true) => "renew",
                (None, _) => "revoke",
            };
            self.publish(|| {
                let metadata = json!({ "operation": operation, "lease_id": id, "path": id, "modified": "true" });
                Some(Event {
                    kind: format!("lease/{operation}"),
                    path: id.to_owned(),
                    namespace: self.context.namespaces().map(|namespaces| namespaces.of_path(id).path.clone()).unwrap_or_default(),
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
        if call.request.data.text("filter")?.is_some_and(|filter| !filter.is_empty()) {
            return Err(EngineError::invalid("filter is not supported: filter the events that you receive"));
        }
        if self.events.receiver_count() >= CLIENTS_MAX {
            return Err(EngineError::Unavailable(format!("{CLIENTS_MAX} clients are subscribed to events already")));
        }
        let token = call.request.token.clone().ok_or(EngineError::Denied)?;
        let subscription = Subscription { api: self.clone(), events: self.events.subscribe(), pattern, token };
        let lines = futures::stream::unfold(subscription, async |mut subscription| {
            let event = subscription.next().await?;
            Some((Ok(Bytes::from(format!("{event}\n"))), subscription))
        });
        Ok(Body::Streamed(StreamedBody { content_type: "application/x-ndjson", headers: Vec::new(), body: ByteStream::new(lines.boxed()) })
            .into())
    }
}

/// The events of one client.
struct Subscription {
    api: EventsApi,
    events: Receiver<Arc<Event>>,
    pattern: String,
    token: Secret<String>,
}

impl Subscription {
    /// Returns the next event that the client may receive. `None` once the token is invalid, or this node is no longer active.
    async fn next(&mut self) -> Option<Value> {
        loop {
            let received = match timeout_at(Instant::now() + TOKEN_CHECK, self.events.recv()).await {
                Ok(Ok(event)) => Some(event),
                Err(_) | Ok(Err(RecvError::Lagged(_))) => None,
                Ok(Err(RecvError::Closed)) => return None,
            };
            // The token may have been revoked since the last event, and its policies may have changed.
            let caller = self.caller()?;
            if let Some(event) = received
                && glob(&self.pattern, &event.kind)
                && self.api.policies.acl_for_path(&caller, &event.path).is_ok_and(|acl| acl.may_subscribe(&event.path, &event.kind))
            {
                return Some(self.cloud_event(&event));
            }
        }
    }

    fn caller(&self) -> Option<Caller> {
        if !self.api.context.raft.status().borrow().is_leader {
            return None;
        }
        let mut txn: Txn = self.api.context.begin().ok()?;
        let token = self.api.tokens.find(&mut txn, &self.token, self.api.context.now()).ok()?;
        self.api.identities.resolve_caller(token.caller()).ok()
    }

    fn cloud_event(&self, event: &Event) -> Value {
        let id = random_uuid(self.api.context.entropy.as_ref());
        json!({
            "id": id,
            "source": format!("vault://{}", self.api.context.own_name()),
            "specversion": "1.0",
            "type": self.pattern,
            "datacontentype": "application/cloudevents",
            "time": self.api.context.now().rfc3339(),
            "data": {
                "event": { "id": id, "metadata": event.metadata },
                "event_type": event.kind,
                "plugin_info": event.plugin,
                "namespace": event.namespace,
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use coffer_sdk::Operation::Update;

    use super::*;
    use crate::testing::TestCore;

    /// Subscribes with the token and returns the stream of events.
    async fn subscribe(test: &TestCore, token: &Secret<String>, pattern: &str) -> coffer_sdk::ChunkStream {
        let response = test.call_as(token, Read, &format!("sys/events/subscribe/{pattern}"), json!({})).await.unwrap();
        response.streamed.unwrap().body.take().unwrap()
    }

    fn event(path: &str) -> Option<Event> {
        Some(Event {
            kind: "kv-v2/data-write".to_owned(),
            path: path.to_owned(),
            namespace: String::new(),
            metadata: Map::new(),
            plugin: json!({}),
        })
    }

    #[tokio::test]
    async fn clients_receive_the_events_that_their_policies_allow() {
        let test = TestCore::new(&[]).await;
        let rules = r#"path "sys/events/subscribe/*" { capabilities = ["read"] }
            path "secret/data/a" { capabilities = ["subscribe"] subscribe_event_types = ["kv-v2/*"] }
            path "secret/data/b" { capabilities = ["subscribe"] subscribe_event_types = ["kv-v1/*"] }
            path "secret/data/c" { capabilities = ["read"] }"#;
        test.call(Update, "sys/policies/acl/events", json!({ "policy": rules })).await.unwrap();
        let token = test.token(&["events"]).await;
        let mut events = subscribe(&test, &token, "kv*").await;
        for path in ["secret/data/b", "secret/data/c", "secret/data/a"] {
            test.core.pipeline.events.publish(|| event(path));
        }
        let line: Value = serde_json::from_slice(&events.next().await.unwrap().unwrap()).unwrap();
        assert_eq!(
            (&line["data"]["event_type"], &line["type"], &line["specversion"]),
            (&json!("kv-v2/data-write"), &json!("kv*"), &json!("1.0"))
        );

        // The stream ends when the token is revoked.
        test.call(Update, "auth/token/revoke", json!({ "token": token.expose() })).await.unwrap();
        test.core.pipeline.events.publish(|| event("secret/data/a"));
        assert!(events.next().await.is_none());
    }
}
