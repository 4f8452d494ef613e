//! State in memory that a job's task shares with requests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::job::ProgressCounter;
use crate::base::{DerivedState, keys};
use coffer_sdk::EngineError;
use coffer_types::RowKey;

#[derive(Default)]
pub(super) struct JobHandle {
    /// Signals changes of the job's row, and the stop of the runner.
    pub changed: watch::Sender<()>,
    pub progress: ProgressCounter,
    /// The last error, whose variant selects the HTTP status. Locked while a result is stored, so that no request times out between
    /// [`Self::is_awaited`] and that commit.
    pub outcome: tokio::sync::Mutex<Option<EngineError>>,
    waiters: AtomicUsize,
}

impl JobHandle {
    pub fn add_waiter(&self) -> WaiterGuard<'_> {
        self.waiters.fetch_add(1, Ordering::SeqCst);
        WaiterGuard(self)
    }

    pub fn is_awaited(&self) -> bool {
        self.waiters.load(Ordering::SeqCst) > 0
    }
}

pub(super) struct WaiterGuard<'a>(&'a JobHandle);

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        self.0.waiters.fetch_sub(1, Ordering::SeqCst);
    }
}

#[derive(Default)]
struct State {
    handles: BTreeMap<String, Arc<JobHandle>>,
    /// `None` if any job may have changed.
    changed_ids: Option<BTreeSet<String>>,
}

/// The handles of all jobs, by id.
#[derive(Default)]
pub(super) struct JobHandles {
    state: Mutex<State>,
    pub wake_runner: Notify,
}

impl JobHandles {
    pub fn get(&self, id: &str) -> Option<Arc<JobHandle>> {
        self.state.lock().handles.get(id).cloned()
    }

    pub fn get_or_insert(&self, id: &str) -> Arc<JobHandle> {
        self.state.lock().handles.entry(id.to_owned()).or_default().clone()
    }

    /// Drops the handle of a task that has returned, unless a request uses it. The job may have been submitted again since.
    pub fn release(&self, id: &str) {
        let mut state = self.state.lock();
        if state.handles.get(id).is_some_and(|handle| Arc::strong_count(handle) == 1) {
            state.handles.remove(id);
        }
        if let Some(changed_ids) = &mut state.changed_ids {
            changed_ids.insert(id.to_owned());
        }
    }

    pub fn take_changed_ids(&self) -> Option<BTreeSet<String>> {
        self.state.lock().changed_ids.replace(BTreeSet::new())
    }
}

impl DerivedState for JobHandles {
    fn invalidate(&self, changed: &[&RowKey]) {
        let mut state = self.state.lock();
        let folders = keys::jobs();
        for id in changed.iter().filter_map(|key| folders.iter().find_map(|folder| key.path.strip_prefix(&folder.path))) {
            if let Some(handle) = state.handles.get(id) {
                handle.changed.send_replace(());
            }
            if let Some(changed_ids) = &mut state.changed_ids {
                changed_ids.insert(id.to_owned());
            }
        }
        self.wake_runner.notify_one();
    }

    fn invalidate_all(&self) {
        let mut state = self.state.lock();
        state.changed_ids = None;
        state.handles.retain(|_, handle| Arc::strong_count(handle) > 1);
        state.handles.values().for_each(|handle| handle.changed.send_replace(()));
        self.wake_runner.notify_one();
    }
}
