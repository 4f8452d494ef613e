//! Group commit between sites: the commits of concurrent requests share one call, and one log entry of the primary.
//!
//! Calls never wait for each other's responses, so no commit takes a further round trip. Not here: the contents of a commit (`commit`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout};

use super::call::{CommitOutcome, Commits, Replied, SharedWrites};
use super::forwarder::PrimaryForwarder;
use super::release::SingleCommit;
use crate::base::{Durability, Footprint};
use crate::set::CallError;
use coffer_sdk::EngineError;
use coffer_types::Position;

/// Least time between two shared calls. A commit after a longer pause doesn't wait.
const CALL_INTERVAL: Duration = Duration::from_millis(1);
/// Far below the size of a log entry. A larger commit travels alone.
const CALL_BYTES_MAX: usize = 128 * 1024;
/// Longer than a wait for a failover of the primary's node, or for a confirmation.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);

/// The outcome of one commit, with the position of the primary's shared log after it.
type CommitReply = Result<(CommitOutcome, Position), CallError>;

/// Sends the commits of a secondary.
pub struct CommitSender {
    primary: Arc<PrimaryForwarder>,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    /// A task will send these calls. A call has one level.
    calls: BTreeMap<Durability, Vec<SharedCall>>,
    last_sent: Option<Instant>,
}

#[derive(Default)]
struct SharedCall {
    parts: Vec<SharedWrites>,
    bytes: usize,
    waiters: Vec<oneshot::Sender<CommitReply>>,
}

impl CommitSender {
    pub fn new(primary: Arc<PrimaryForwarder>) -> Arc<Self> {
        Arc::new(Self { primary, queue: Mutex::default() })
    }

    /// Sends one commit of the running request.
    pub(in crate::pipeline) async fn send(self: &Arc<Self>, writes: &SharedWrites, needs_confirmation: bool) -> CommitReply {
        let footprint = Footprint::current();
        let durability = footprint.as_ref().map(|footprint| footprint.state().level).unwrap_or_default();
        let context = &self.primary.context;
        if !context.is_upgraded().map_err(CallError::Rejected)? {
            let commit = SingleCommit::new(writes, context.now().0, durability, needs_confirmation);
            let Replied { reply, position, .. } = in_time(self.primary.commit(&commit, needs_confirmation)).await?;
            return Ok((reply.outcome(), position));
        }
        // These calls take further steps for their request.
        if needs_confirmation || footprint.is_some_and(|footprint| footprint.state().is_removal) {
            let (outcomes, position) = self.call(vec![writes.clone()], durability, needs_confirmation).await?;
            return Ok((outcomes[0], position));
        }
        self.enqueue(writes.clone(), durability).await.unwrap_or_else(|_| Err(CallError::Unknown("this node is stopping".to_owned())))
    }

    fn enqueue(self: &Arc<Self>, writes: SharedWrites, durability: Durability) -> oneshot::Receiver<CommitReply> {
        let (waiter, reply) = oneshot::channel();
        let bytes = writes.encoded_len();
        let mut queue = self.queue.lock();
        if queue.calls.is_empty() {
            // A task, because the request that has opened a call may be cancelled.
            tokio::spawn(self.clone().flush(queue.last_sent.map(|sent| sent + CALL_INTERVAL)));
        }
        let calls = queue.calls.entry(durability).or_default();
        let call = match calls.last_mut() {
            Some(call) if call.bytes + bytes <= CALL_BYTES_MAX => call,
            _ => calls.push_mut(SharedCall::default()),
        };
        call.parts.push(writes);
        call.bytes += bytes;
        call.waiters.push(waiter);
        reply
    }

    async fn flush(self: Arc<Self>, due: Option<Instant>) {
        if let Some(due) = due.filter(|due| *due > Instant::now()) {
            sleep_until(due).await;
        }
        let calls = std::mem::replace(&mut *self.queue.lock(), Queue { calls: BTreeMap::new(), last_sent: Some(Instant::now()) }).calls;
        for (durability, call) in calls.into_iter().flat_map(|(level, calls)| calls.into_iter().map(move |call| (level, call))) {
            tokio::spawn(self.clone().call_for_waiters(call, durability));
        }
    }

    async fn call_for_waiters(self: Arc<Self>, call: SharedCall, durability: Durability) {
        let needs_confirmation = false;
        let result = self.call(call.parts, durability, needs_confirmation).await;
        for (index, waiter) in call.waiters.into_iter().enumerate() {
            let _ = waiter.send(result.as_ref().map(|(outcomes, position)| (outcomes[index], *position)).map_err(copy_of));
        }
    }

    /// Returns one outcome for each part.
    async fn call(
        &self,
        parts: Vec<SharedWrites>,
        durability: Durability,
        needs_confirmation: bool,
    ) -> Result<(Vec<CommitOutcome>, Position), CallError> {
        let time_ms = Some(self.primary.context.now().0);
        let commits = Commits { parts, time_ms, durability: durability.to_string(), needs_confirmation };
        let Replied { reply, position, .. } = in_time(self.primary.commit(&commits, needs_confirmation)).await?;
        if reply.outcomes.len() != commits.parts.len() {
            return Err(CallError::Unknown("the primary has not reported each commit".to_owned()));
        }
        Ok((reply.outcomes, position))
    }
}

async fn in_time<T>(call: impl Future<Output = Result<T, CallError>>) -> Result<T, CallError> {
    timeout(RESPONSE_TIMEOUT, call).await.unwrap_or_else(|_| Err(CallError::Unknown("no response in time".to_owned())))
}

fn copy_of(error: &CallError) -> CallError {
    match error {
        CallError::NotSent(reason) => CallError::NotSent(reason.clone()),
        CallError::Unknown(reason) => CallError::Unknown(reason.clone()),
        CallError::Rejected(EngineError::Invalid(reason)) => CallError::Rejected(EngineError::Invalid(reason.clone())),
        CallError::Rejected(error) => CallError::Rejected(EngineError::Unavailable(error.to_string())),
    }
}
