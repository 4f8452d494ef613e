//! Subscribed clients, each with a bounded queue of the events that it has selected.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use tokio::sync::mpsc::{self, Receiver, Sender};

use super::Event;
use coffer_audit::Filter;
use coffer_sdk::EngineError;
use coffer_types::text::glob;

/// Events that a client may be behind before it is disconnected.
const EVENTS_BEHIND_MAX: usize = 1024;
/// Maximum number of subscriptions. Each event is authorized for each of them.
const SUBSCRIPTIONS_MAX: usize = 1000;
/// Maximum number of subscriptions of one entity, or of all tokens without an entity that have the same policies.
pub(super) const SUBSCRIPTIONS_PER_CLIENT_MAX: usize = SUBSCRIPTIONS_MAX / 4;

/// Fields of an event that a filter can test.
pub(super) const FILTER_FIELDS: [&str; 5] = ["event_type", "operation", "source_plugin_mount", "data_path", "namespace"];

/// The events that a client requests.
pub(super) struct Selector {
    /// Pattern of event types.
    pub(super) kind: String,
    /// Path of the namespace of the request.
    pub(super) namespace: String,
    /// Patterns of further namespaces, relative to `namespace`.
    pub(super) children: Vec<String>,
    pub(super) filter: Option<Filter<5>>,
}

impl Selector {
    fn selects(&self, event: &Event) -> bool {
        let Some(child) = event.namespace.strip_prefix(&self.namespace).map(|child| child.trim_end_matches('/')) else { return false };
        let metadata = |name: &str| event.metadata.get(name).and_then(|value| value.as_str()).unwrap_or_default();
        let mount = event.plugin["mount_path"].as_str().unwrap_or_default();
        let values = [event.kind.as_str(), metadata("operation"), mount, metadata("data_path"), &event.namespace];
        glob(&self.kind, &event.kind)
            && (child.is_empty() || self.children.iter().any(|pattern| glob(pattern.trim_matches('/'), child)))
            && self.filter.as_ref().is_none_or(|filter| filter.matches(values))
    }
}

/// An event, serialized once for all clients.
pub(super) struct EncodedEvent {
    pub(super) event: Event,
    pub(super) line: Bytes,
}

struct Subscriber {
    client_id: String,
    selector: Selector,
    queue: Sender<Arc<EncodedEvent>>,
}

/// All subscriptions of this node.
#[derive(Default)]
pub(super) struct Subscribers(RwLock<Vec<Subscriber>>);

impl Subscribers {
    pub(super) fn is_empty(&self) -> bool {
        self.0.read().is_empty()
    }

    pub(super) fn add(&self, client_id: String, selector: Selector) -> Result<Receiver<Arc<EncodedEvent>>, EngineError> {
        let mut subscribers = self.0.write();
        subscribers.retain(|subscriber| !subscriber.queue.is_closed());
        if subscribers.iter().filter(|subscriber| subscriber.client_id == client_id).count() >= SUBSCRIPTIONS_PER_CLIENT_MAX {
            return Err(EngineError::TooMany(format!("this client has {SUBSCRIPTIONS_PER_CLIENT_MAX} subscriptions to events already")));
        }
        if subscribers.len() >= SUBSCRIPTIONS_MAX {
            return Err(EngineError::Unavailable(format!("{SUBSCRIPTIONS_MAX} clients are subscribed to events already")));
        }
        let (queue, events) = mpsc::channel(EVENTS_BEHIND_MAX);
        subscribers.push(Subscriber { client_id, selector, queue });
        Ok(events)
    }

    /// Queues an event. Ends subscriptions whose queue is full, so that their clients notice the gap.
    pub(super) fn send(&self, encoded: &Arc<EncodedEvent>) {
        self.0.write().retain(
            |Subscriber { selector, queue, .. }| {
                if selector.selects(&encoded.event) { queue.try_send(encoded.clone()).is_ok() } else { !queue.is_closed() }
            },
        );
    }
}
