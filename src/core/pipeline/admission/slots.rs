//! Admission control: limits the requests that run at the same time, queues the others fairly, and sheds load.
//!
//! A request's latency follows from the work that is in progress, in the runtime and in the Raft log. With that work bounded, a flood
//! waits in its own queue. Not here: rate limits (`rate_limit`), when a request releases its slot (`coffer_pool::Slot`).

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::Admission;
use super::request_class::{Arrival, RequestClass, SizePredictor, id_of};
use crate::base::RequestError;
use coffer_pool::{FairSemaphore, Permit, SemaphoreLimits, Slot, Tenant, processors};
use coffer_types::Secret;
use coffer_types::limits::API_CONNECTIONS_MAX;

/// Error text of a request that was shed.
pub const OVERLOADED: &str = "the server is overloaded and has not run this request, try again later";

const SLOTS_PER_PROCESSOR: usize = 64;
const OPERATOR_SLOTS: usize = 32;
/// Most queued requests of each class: one for each connection of a listener. An overflow is rejected at once, so clients that retry at
/// once would spend the processors on rejections.
const QUEUE_LEN_MAX: usize = API_CONNECTIONS_MAX;
/// A namespace with a shorter queue has a burst, and its requests wait longer than those of a flood.
const BURST_LEN_MAX: usize = 64;
const BURST_WAIT_MAX: Duration = Duration::from_secs(20);
const FLOOD_WAIT_MAX: Duration = Duration::from_secs(1);
/// How long capacity stays reserved after requests of different namespaces.
const RESERVATION: Duration = Duration::from_secs(10);
const WAITED: &str = "coffer_admission_wait_seconds";
const REJECTED: &str = "coffer_admission_rejected_total";

#[derive(Default)]
struct NamespaceActivity {
    latest: Option<u64>,
    changed_at: Option<Instant>,
}

/// The slots and queues of a node.
pub struct AdmissionController {
    /// Indexed by [`RequestClass`].
    slots: [FairSemaphore; 3],
    waits: [metrics::Histogram; 3],
    /// Learns from responses which requests are long.
    pub sizes: SizePredictor,
    activity: Mutex<NamespaceActivity>,
}

impl AdmissionController {
    /// `max_concurrent_requests` overrides the number of slots for short requests.
    pub fn new(max_concurrent_requests: Option<usize>) -> Self {
        let processors = processors();
        let short = max_concurrent_requests.unwrap_or(SLOTS_PER_PROCESSOR * processors);
        let slots =
            |permits, permits_per_namespace| FairSemaphore::new(SemaphoreLimits { permits, permits_per_namespace, waiters: QUEUE_LEN_MAX });
        Self {
            slots: [slots(OPERATOR_SLOTS, OPERATOR_SLOTS), slots(short, short / 4), slots(2 * processors, processors - 1)],
            waits: [RequestClass::Operator, RequestClass::Short, RequestClass::Long]
                .map(|class| metrics::histogram!(WAITED, "class" => class.name())),
            sizes: SizePredictor::new(),
            activity: Mutex::default(),
        }
    }

    /// Records a request, and reports whether several namespaces are active.
    fn record_activity(&self, namespace: u64) -> bool {
        let mut activity = self.activity.lock();
        if activity.latest.replace(namespace).is_some_and(|latest| latest != namespace) {
            activity.changed_at = Some(Instant::now());
        }
        activity.changed_at.take_if(|at| at.elapsed() > RESERVATION);
        activity.changed_at.is_some()
    }

    async fn queue(&self, class: RequestClass, tenant: Tenant) -> Result<Permit<'_>, RequestError> {
        let waiter = self.slots[class as usize].enqueue(tenant);
        let began = Instant::now();
        let wait_max = if waiter.backlog < BURST_LEN_MAX { BURST_WAIT_MAX } else { FLOOD_WAIT_MAX };
        let Ok(Some(permit)) = timeout(wait_max, waiter.acquire()).await else {
            metrics::counter!(REJECTED, "class" => class.name()).increment(1);
            return Err(RequestError::TooMany(OVERLOADED.to_owned()));
        };
        self.waits[class as usize].record(began.elapsed());
        Ok(permit)
    }
}

impl Admission {
    /// Waits for a slot. `caller` returns the id of an authenticated client, and is called only if the request must queue. Other clients
    /// are identified by their address, so invented tokens gain no share.
    ///
    /// # Errors
    /// If the request is shed.
    pub async fn acquire_slot(&self, arrival: &Arrival<'_>, caller: impl FnOnce() -> Option<u64>) -> Result<Slot<'_>, RequestError> {
        let bytes = self.controller.sizes.predict_bytes(arrival);
        let class = RequestClass::of(arrival, bytes);
        let (namespace, descendant) = self.namespace_ids(arrival.path).unwrap_or_default();
        let has_neighbors = class != RequestClass::Operator && self.controller.record_activity(namespace);
        let mut tenant =
            Tenant { namespace, descendant, caller: id_of(arrival.remote.rsplit_once(':').map(|(host, _)| host)), has_neighbors };
        let permit = match self.controller.slots[class as usize].try_acquire(tenant) {
            Some(permit) => permit,
            None => {
                tenant.caller = caller().unwrap_or(tenant.caller);
                // Boxed: the future would make every request larger.
                Box::pin(self.controller.queue(class, tenant)).await?
            }
        };
        Ok(Slot { permit, tenant, is_blocking: class == RequestClass::Long && bytes > arrival.size_limits().inline })
    }

    /// Returns the ids of the outermost and the innermost namespace of `path`; `None` in root.
    fn namespace_ids(&self, path: &str) -> Option<(u64, u64)> {
        let namespaces = self.context.namespaces().ok()?;
        let mut ids = namespaces.along(path).map(|entry| id_of(&entry.namespace.id));
        let outermost = ids.next()?;
        Some((outermost, ids.last().unwrap_or(outermost)))
    }

    /// Returns the id of the client with this token; `None` if the token is invalid.
    pub fn caller_of_token(&self, token: &Secret<String>) -> Option<u64> {
        let token = self.tokens.find(&mut self.context.begin().ok()?, token, self.context.now()).ok()?;
        Some(caller_id(&token.entry.entity_id, &token.key))
    }
}

/// All tokens of an entity have one share.
pub fn caller_id(entity_id: &str, token_id: &str) -> u64 {
    id_of(if entity_id.is_empty() { token_id } else { entity_id })
}
