//! The work for one destination: its queues, its connection, and retries.
//!
//! Not here: one transfer (`transfer`), one check (`checks`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{sleep, sleep_until};

use super::connection::{Connection, Session};
use super::error::Failure;
use super::queue::{Queue, Task};
use super::rows::{CheckRecord, Destination, Ending, SecretId};
use super::source::Source;
use crate::base::sync_keys;
use coffer_barrier::Txn;
use coffer_sdk::EngineError;
use coffer_types::{Backoff, Timestamp, Ttl};

/// Maximum number of concurrent transfers to one destination.
pub(super) const TRANSFERS_MAX: usize = 32;
/// Leaves slots for changes, which go first.
pub(super) const CHECKED_AT_ONCE_MAX: usize = TRANSFERS_MAX - 2;
/// Time after which no call with an unknown outcome is expected to arrive.
pub(super) const REPEAT_AFTER: Ttl = Ttl(300);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(300);
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), RETRY_DELAY_MAX);
const PERMIT_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Bounds the effect of a jump of the wall clock on a timer.
const TIMER_MAX: Duration = Duration::from_secs(60);
const LISTED_REFUSALS_MAX: usize = 10;

/// Tasks, with the signal for their loop.
#[derive(Default)]
pub(super) struct TaskLane {
    pub queue: Mutex<Queue>,
    pub changed: Notify,
}

/// The results of a worker's calls.
#[derive(Default)]
pub(super) struct WorkerState {
    /// The stored reasons, by secret.
    pub refusals: BTreeMap<SecretId, String>,
    /// The stored checks, by association.
    pub checks: BTreeMap<SecretId, CheckRecord>,
    /// The secrets that have a transfer.
    pub locked: BTreeSet<SecretId>,
    /// The last failure, until everything that has failed has succeeded.
    pub failure: Option<Failure>,
    /// Number of copies that checks have compared since the start.
    pub checked_secrets: u64,
    /// Time until which a call of a predecessor, or one with an unknown outcome, may arrive.
    pub unsettled_until: Option<Timestamp>,
    retrying: usize,
    last_contact: Option<Timestamp>,
    credential_expires: Option<Timestamp>,
}

impl WorkerState {
    fn last_check(&self) -> Option<Timestamp> {
        self.checks.values().map(|check| Timestamp(check.checked_ms)).max()
    }
}

/// The state of a destination, for operators.
#[derive(Default)]
pub struct DestinationStatus {
    pub pending_secrets: usize,
    pub pending_checks: usize,
    pub checked_secrets: u64,
    pub refused_secrets: usize,
    /// The first refusals.
    pub refusals: Vec<(SecretId, String)>,
    pub oldest_change: Option<Timestamp>,
    pub last_contact: Option<Timestamp>,
    pub last_check: Option<Timestamp>,
    pub repaired: u64,
    pub credential_expires: Option<Timestamp>,
    pub failure: Option<Failure>,
}

pub(super) struct Worker {
    pub source: Arc<Source>,
    pub destination: Destination,
    pub destination_revision: u64,
    pub generation: u64,
    is_paused: bool,
    pub changes: TaskLane,
    pub checks: TaskLane,
    /// Notified when a mount or a namespace has changed.
    pub layout_changed: Notify,
    pub state: Mutex<WorkerState>,
    /// Only the holder of this lock probes a failing destination.
    connection: tokio::sync::Mutex<Connection>,
    pub slots: Semaphore,
    pub check_slots: Semaphore,
    /// One transfer needs none of the slots that all destinations share.
    pub reserved_slot: Semaphore,
    pub unlocked: Notify,
}

impl Worker {
    pub fn new(source: Arc<Source>, destination: Destination, txn: &mut Txn) -> Result<Self, EngineError> {
        let mut state = WorkerState { unsettled_until: Some(source.ctx.now().plus(REPEAT_AFTER)), ..WorkerState::default() };
        for secret in SecretId::all_in(txn, &sync_keys::refusals(&destination.id))? {
            let reason = txn.get_json(&sync_keys::refusal(&destination.id, secret.as_str()))?;
            state.refusals.extend(reason.map(|reason| (secret, reason)));
        }
        for secret in SecretId::all_in(txn, &sync_keys::checks(&destination.id))? {
            let record = txn.get_json::<CheckRecord>(&sync_keys::check(&destination.id, secret.as_str()))?;
            state.checks.extend(record.filter(|record| record.basis.is_some()).map(|record| (secret, record)));
        }
        state.last_contact = state.last_check();
        let is_paused = destination.is_exposed(txn)?;
        state.failure = is_paused.then(|| Failure::denied("paused, because a site was stolen: write new credentials after the rekey"));
        let connection = Connection::new(&source.ctx, &destination);
        Ok(Self {
            destination_revision: txn.revision(&destination.key())?.map_or(0, |revision| revision.0),
            generation: txn.reader().role().generation().0,
            source,
            destination,
            is_paused,
            changes: TaskLane::default(),
            checks: TaskLane::default(),
            layout_changed: Notify::new(),
            state: Mutex::new(state),
            connection: connection.into(),
            slots: Semaphore::new(TRANSFERS_MAX),
            check_slots: Semaphore::new(CHECKED_AT_ONCE_MAX),
            reserved_slot: Semaphore::new(1),
            unlocked: Notify::new(),
        })
    }

    pub fn now(&self) -> Timestamp {
        self.source.ctx.now()
    }

    /// Queues a changed secret.
    pub fn send(&self, task: Task) {
        self.changes.queue.lock().push(task);
        self.changes.changed.notify_one();
    }

    /// Queues associations, which are checked if that is due.
    pub fn examine(&self, associations: impl IntoIterator<Item = SecretId>) {
        let mut queue = self.checks.queue.lock();
        associations.into_iter().for_each(|association| queue.push(Task::new(association, self.now())));
        self.checks.changed.notify_one();
    }

    pub fn examine_all(&self, txn: &Txn) -> Result<(), EngineError> {
        self.examine(SecretId::all_in(txn, &sync_keys::associations(&self.destination.id))?);
        self.layout_changed.notify_one();
        Ok(())
    }

    /// Queues the associations whose copies a replaced primary may have changed since their last check.
    pub fn examine_after_rival(&self) {
        let due = Vec::from_iter(self.state.lock().checks.iter().filter(|(_, check)| check.had_rival).map(|(secret, _)| secret.clone()));
        self.examine(due);
    }

    /// Runs until the destination is deleted.
    pub async fn run(self: Arc<Self>) {
        let changes = self.drain(&self.changes, |task| self.send_change(task));
        let checks = self.drain(&self.checks, |task| self.run_check(task));
        let may_call = !self.is_paused && self.destination.ending != Some(Ending::Leave);
        tokio::select! {
            () = self.delete_when_ended() => {}
            _ = async { tokio::join!(changes, checks, self.keep_token_valid()) }, if may_call => {}
        }
    }

    /// Runs the tasks of `lane`. Each returns when it must run again.
    async fn drain<F: Future<Output = (Task, Option<Timestamp>)>>(&self, lane: &TaskLane, run: impl Fn(Task) -> F) {
        let mut running = FuturesUnordered::new();
        loop {
            let next_due = {
                let mut queue = lane.queue.lock();
                running.extend(std::iter::from_fn(|| queue.start(self.now())).take(TRANSFERS_MAX - running.len()).map(&run));
                queue.next_due().filter(|_| running.len() < TRANSFERS_MAX)
            };
            tokio::select! {
                Some((task, again_at)) = running.next() => lane.queue.lock().finish(task, again_at),
                () = lane.changed.notified() => {}
                () = sleep(next_due.map_or(TIMER_MAX, |due| due.since(self.now()).min(TIMER_MAX))), if next_due.is_some() => {}
            }
        }
    }

    /// A configured token can't be replaced by a login, so it is renewed also while nothing is sent.
    async fn keep_token_valid(&self) {
        while self.destination.settings.has_token()
            && let Some(renew_at) = self.session().await.renew_at()
        {
            sleep_until(renew_at).await;
        }
    }

    /// Waits until this node may call the destination, and is logged in there.
    pub async fn session(&self) -> Session {
        let (mut connection, mut backoff) = (self.connection.lock().await, RETRY_BACKOFF);
        loop {
            if self.source.permit().is_err() {
                sleep(PERMIT_POLL_INTERVAL).await;
                continue;
            }
            if let Some(session) = connection.session() {
                return session;
            }
            match connection.open(self.now()).await {
                Ok(session) => {
                    let mut state = self.state.lock();
                    (state.last_contact, state.credential_expires) = (Some(self.now()), session.expires());
                    state.failure = state.failure.take().filter(|_| state.retrying > 0);
                    return session;
                }
                Err(failure) => self.back_off(&mut backoff, failure).await,
            }
        }
    }

    /// Repeats `attempt` until it succeeds. Also returns whether an attempt has failed.
    pub async fn retry<T, F: Future<Output = Result<T, Failure>>>(&self, attempt: impl Fn() -> F) -> (T, bool) {
        let (mut backoff, mut has_failed) = (RETRY_BACKOFF, false);
        loop {
            match attempt().await {
                Ok(value) if has_failed => {
                    let mut state = self.state.lock();
                    state.retrying -= 1;
                    state.failure = state.failure.take().filter(|_| state.retrying > 0);
                    return (value, true);
                }
                Ok(value) => return (value, false),
                Err(failure) => {
                    self.state.lock().retrying += usize::from(!std::mem::replace(&mut has_failed, true));
                    self.state.lock().unsettled_until = Some(self.now().plus(REPEAT_AFTER));
                    self.back_off(&mut backoff, failure).await;
                }
            }
        }
    }

    async fn back_off(&self, backoff: &mut Backoff, failure: Failure) {
        let delay = backoff.next_delay().max(failure.retry_after.unwrap_or_default()).min(RETRY_DELAY_MAX);
        if self.state.lock().failure.replace(failure.clone()).is_none() {
            tracing::warn!(destination = self.destination.api_path(), error = failure.text, "secrets sync fails, retrying");
        }
        sleep(delay).await;
    }

    pub fn record_contact(&self) {
        self.state.lock().last_contact = Some(self.now());
    }

    pub fn status(&self) -> DestinationStatus {
        let counts = |lane: &TaskLane| {
            let queue = lane.queue.lock();
            (queue.pending(), queue.oldest())
        };
        let [(pending_secrets, oldest_secret), (pending_checks, oldest_check)] = [&self.changes, &self.checks].map(counts);
        let state = self.state.lock();
        DestinationStatus {
            pending_secrets,
            pending_checks,
            checked_secrets: state.checked_secrets,
            refused_secrets: state.refusals.len(),
            refusals: state.refusals.iter().take(LISTED_REFUSALS_MAX).map(|(secret, reason)| (secret.clone(), reason.clone())).collect(),
            oldest_change: oldest_secret.into_iter().chain(oldest_check).min(),
            last_contact: state.last_contact,
            last_check: state.last_check(),
            repaired: state.checks.values().map(|check| check.repaired).sum(),
            credential_expires: state.credential_expires,
            failure: state.failure.clone(),
        }
    }

    /// Returns the first refusal of a secret that `association` covers.
    pub fn refusal_in(&self, association: &SecretId) -> Option<(SecretId, String)> {
        let state = self.state.lock();
        let (secret, reason) = state.refusals.range(association..).next().filter(|(secret, _)| association.covers(secret))?;
        Some((secret.clone(), reason.clone()))
    }
}
