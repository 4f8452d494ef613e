//! Follows the rows of secrets sync: runs a worker for each destination, passes marks to the workers, and deletes those that are done.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::index::split_association;
use super::metrics::Gauges;
use super::queue::{MarkHold, Task};
use super::rows::{Destination, SecretId};
use super::source::Source;
use super::worker::{REPEAT_AFTER, Worker};
use crate::base::{DerivedState, keys, sync_keys};
use crate::mounts::all_paths;
use coffer_barrier::Txn;
use coffer_rules::Action;
use coffer_sdk::EngineError;
use coffer_types::{Generation, Revision, RowKey, Scope, Timestamp};

/// Interval at which a cluster with destinations checks its role.
const TICK: Duration = Duration::from_secs(1);
/// Interval of the deletion of marks, and their minimum age: the mark of a secret that keeps changing would cause conflicts.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// The rows that have changed since the last refresh; `None` if any may have.
#[derive(Default)]
struct Inbox {
    rows: Mutex<Option<BTreeSet<RowKey>>>,
    changed: Notify,
}

impl DerivedState for Inbox {
    fn invalidate(&self, changed: &[&RowKey]) {
        self.rows.lock().iter_mut().for_each(|rows| rows.extend(changed.iter().copied().cloned()));
        self.changed.notify_one();
    }

    fn invalidate_all(&self) {
        *self.rows.lock() = None;
        self.changed.notify_one();
    }
}

/// A stored mark that the workers have received.
struct Mark {
    revision: Revision,
    since: Timestamp,
    received: Instant,
    hold: MarkHold,
}

struct RunningWorker {
    worker: Arc<Worker>,
    gauges: Gauges,
    _task: AbortOnDropHandle<()>,
}

/// The workers of the active node.
pub(super) struct Sender {
    source: Arc<Source>,
    /// `None` while the service is stopped.
    inbox: Option<Arc<Inbox>>,
    /// The generation in which the workers were started; `None` if this cluster sends nothing.
    generation: Option<Generation>,
    /// By the id of their destination.
    workers: BTreeMap<String, RunningWorker>,
    marks: BTreeMap<SecretId, Mark>,
}

impl Sender {
    pub fn new(source: Arc<Source>) -> Self {
        Self { source, inbox: None, generation: None, workers: BTreeMap::new(), marks: BTreeMap::new() }
    }

    /// Returns the workers, which have received every change that was applied before this call.
    pub fn workers(&mut self) -> Result<impl Iterator<Item = &Arc<Worker>>, EngineError> {
        self.refresh().inspect_err(|_| self.reset())?;
        Ok(self.workers.values().map(|running| &running.worker))
    }

    fn reset(&mut self) {
        self.generation = None;
        self.workers.clear();
        self.marks.clear();
    }

    fn refresh(&mut self) -> Result<(), EngineError> {
        let Some(inbox) = &self.inbox else { return Ok(()) };
        let changed = inbox.rows.lock().replace(BTreeSet::new());
        let generation = self.source.is_responsible().then(|| self.source.ctx.store.role().generation());
        let mut txn = self.source.begin()?;
        match changed {
            Some(rows) if generation.is_some() && generation == self.generation && !rows.contains(&sync_keys::exposure()) => {
                self.follow(&mut txn, &rows)
            }
            _ => {
                self.reset();
                self.generation = generation;
                if generation.is_some() { self.load(&mut txn) } else { Ok(()) }
            }
        }
    }

    fn load(&mut self, txn: &mut Txn) -> Result<(), EngineError> {
        for secret in SecretId::all_in(txn, &sync_keys::marks())? {
            self.receive_mark(txn, &secret)?;
        }
        all_paths(txn, &sync_keys::destinations())?.iter().try_for_each(|key| self.restart_worker(txn, key))
    }

    fn follow(&mut self, txn: &mut Txn, rows: &BTreeSet<RowKey>) -> Result<(), EngineError> {
        let (destinations, marks) = (sync_keys::destinations(), sync_keys::marks());
        for key in rows {
            if destinations.contains(key) {
                self.restart_worker(txn, key)?;
            } else if let Some(secret) = SecretId::of_row(&marks, &key.path) {
                self.receive_mark(txn, &secret)?;
            } else if let Some((destination_id, secret)) = split_association(&key.path) {
                self.workers.get(destination_id).into_iter().for_each(|running| running.worker.examine([secret.clone()]));
            }
        }
        // A mount or a namespace has changed.
        if rows.iter().any(|key| !key.path.starts_with(sync_keys::OWN)) {
            self.workers.values().try_for_each(|running| running.worker.examine_all(txn))?;
        }
        Ok(())
    }

    fn receive_mark(&mut self, txn: &mut Txn, secret: &SecretId) -> Result<(), EngineError> {
        let key = sync_keys::mark(secret.as_str());
        let Some((revision, since)) = txn.revision(&key)?.zip(txn.get_json(&key)?.map(Timestamp)) else {
            self.marks.remove(secret);
            return Ok(());
        };
        let hold = self.marks.remove(secret).map(|mark| mark.hold).unwrap_or_default();
        for (destination_id, _) in self.source.index.associations_of(secret)? {
            let Some(running) = self.workers.get(&destination_id) else { continue };
            running.worker.send(Task { hold: Some(hold.clone()), ..Task::new(secret.clone(), since) });
        }
        self.marks.insert(secret.clone(), Mark { revision, since, received: Instant::now(), hold });
        Ok(())
    }

    /// A new worker sends all marked secrets twice, because calls of its predecessor may still be on their way.
    fn restart_worker(&mut self, txn: &mut Txn, key: &RowKey) -> Result<(), EngineError> {
        self.workers.retain(|_, running| running.worker.destination.key() != *key);
        let Some(destination) = txn.get_json::<Destination>(key)? else { return Ok(()) };
        let (id, gauges) = (destination.id.clone(), Gauges::of(&destination));
        let worker = Arc::new(Worker::new(self.source.clone(), destination, txn)?);
        let repeat_at = Some(self.source.ctx.now().plus(REPEAT_AFTER));
        for (secret, mark) in &self.marks {
            if self.source.index.associations_of(secret)?.iter().any(|(destination_id, _)| *destination_id == id) {
                worker.send(Task { secret: secret.clone(), since: mark.since, repeat_at, hold: Some(mark.hold.clone()) });
            }
        }
        worker.examine_all(txn)?;
        let _task = AbortOnDropHandle::new(tokio::spawn(worker.clone().run()));
        self.workers.insert(id, RunningWorker { worker, gauges, _task });
        Ok(())
    }

    fn finished_marks(&self) -> Vec<(RowKey, Revision)> {
        let is_finished = |mark: &Mark| Arc::strong_count(&mark.hold) == 1 && mark.received.elapsed() >= SWEEP_INTERVAL;
        self.marks
            .iter()
            .filter(|(_, mark)| is_finished(mark))
            .map(|(secret, mark)| (sync_keys::mark(secret.as_str()), mark.revision))
            .collect()
    }
}

/// Stops all workers when the service is cancelled.
struct StopOnDrop<'s>(&'s Mutex<Sender>);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        let mut sender = self.0.lock();
        sender.inbox = None;
        sender.reset();
    }
}

/// Runs until it is cancelled.
pub(super) async fn run(source: &Source, sender: &Mutex<Sender>) {
    let inbox = Arc::<Inbox>::default();
    let layout = [keys::all_mounts(Scope::Shared), keys::mount_tombstones(Scope::Shared), keys::namespaces(), keys::namespace_tombstones()];
    source.ctx.caches.watch("secrets sync", layout.into_iter().chain([sync_keys::all()]).map(Into::into), &inbox);
    sender.lock().inbox = Some(inbox.clone());
    let _stop = StopOnDrop(sender);
    let follow = async {
        loop {
            let result = sender.lock().workers().map(drop);
            if let Err(error) = &result {
                tracing::warn!(%error, "failed to read the state of secrets sync, retrying");
            }
            let is_idle = result.is_ok() && !has_work(source);
            tokio::select! {
                () = inbox.changed.notified() => {}
                () = sleep(TICK), if !is_idle => {}
            }
        }
    };
    let sweep = async {
        loop {
            sleep(SWEEP_INTERVAL).await;
            sender.lock().workers.values().for_each(|running| running.gauges.set(&running.worker.status(), source.ctx.now()));
            if !source.has_rival() {
                sender.lock().workers.values().for_each(|running| running.worker.examine_after_rival());
            }
            let finished = sender.lock().finished_marks();
            if let Err(error) = delete_marks(source, &finished).await {
                tracing::debug!(%error, "failed to delete the marks of sent secrets, retrying");
            }
        }
    };
    tokio::join!(follow, sweep);
}

fn has_work(source: &Source) -> bool {
    source.ctx.has_rows(&sync_keys::destinations()).unwrap_or(true)
}

/// Deletes the marks that still have these revisions.
async fn delete_marks(source: &Source, marks: &[(RowKey, Revision)]) -> Result<(), EngineError> {
    if marks.is_empty() || source.ctx.permits(Action::AcceptWrite, Scope::Shared).is_err() {
        return Ok(());
    }
    let deleted = source.ctx.write_each(marks, |txn, (key, revision)| {
        // Only an unchanged mark becomes a precondition.
        if txn.peek(key, |txn| txn.revision(key))? == Some(*revision) && txn.exists(key)? {
            txn.delete(key.clone());
        }
        Ok(())
    });
    Ok(deleted.await?)
}
