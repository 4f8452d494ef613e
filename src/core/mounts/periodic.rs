//! Periodic functions of engines on the active node, such as key rotation and removal of expired data.
//!
//! Each mount has its own schedule, which restarts when another node becomes active. Each step is one transaction.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

use super::{MountTable, MountedEngine};
use crate::access::lease::LeaseManager;
use crate::base::{ActiveNodeService, BackgroundTask, NodeContext, StartError};
use coffer_sdk::{MountClass, PeriodicContext};
use coffer_sites::Action;
use coffer_types::{MountId, Scope, Timestamp};

/// Interval of the scheduler: no engine has a shorter one.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// Delay between two steps of a mount, so that requests are served first.
const PAUSE: Duration = Duration::from_millis(10);

/// Time of the next run for each mount.
#[derive(Default)]
pub struct PeriodicSchedule(HashMap<MountId, Instant>);

impl PeriodicSchedule {
    /// Waits for `LOOK_EVERY`, and returns the mounts whose interval has passed.
    pub async fn next(&mut self, mounts: &MountTable) -> Vec<Arc<MountedEngine>> {
        tokio::time::sleep(LOOK_EVERY).await;
        let Ok(table) = mounts.router() else { return Vec::new() };
        self.0.retain(|id, _| table.by_id(id.as_str()).is_some());
        let is_due = |mounted: &&Arc<MountedEngine>| {
            let Some(every) = mounted.engine().and_then(|(kind, _)| kind.interval) else { return false };
            let (id, now) = (&mounted.mount.id, Instant::now());
            let due = *self.0.entry(id.clone()).or_insert(now + every);
            if due <= now {
                self.0.insert(id.clone(), now + every);
            }
            due <= now
        };
        table.scheduled().filter(is_due).filter(|mounted| mounts.has_namespace(mounted)).cloned().collect()
    }

    /// Postpones the next run of a mount by `pause`.
    pub fn postpone(&mut self, mount: &MountId, pause: Duration) {
        self.0.insert(mount.clone(), Instant::now() + pause);
    }
}

/// Runs the periodic functions of all mounts.
pub struct PeriodicRunner {
    context: Arc<NodeContext>,
    mounts: Arc<MountTable>,
    leases: Arc<LeaseManager>,
    task: BackgroundTask,
}

impl PeriodicRunner {
    /// Creates the runner, which does nothing until it is started.
    pub fn new(context: Arc<NodeContext>, mounts: Arc<MountTable>, leases: Arc<LeaseManager>) -> Self {
        Self { context, mounts, leases, task: BackgroundTask::default() }
    }
}

#[async_trait]
impl ActiveNodeService for PeriodicRunner {
    fn name(&self) -> &'static str {
        "intervals"
    }

    async fn start(&self) -> Result<(), StartError> {
        self.task.start(run(self.context.clone(), self.mounts.clone(), self.leases.clone()));
        Ok(())
    }

    async fn stop(&self) {
        self.task.stop().await;
    }
}

async fn run(context: Arc<NodeContext>, mounts: Arc<MountTable>, leases: Arc<LeaseManager>) {
    let mut schedule = PeriodicSchedule::default();
    // A mount with more than one step, as in a tidy, continues in a task, so that it delays no other mount.
    let mut tasks = JoinSet::new();
    let mut busy_mounts: HashMap<MountId, AbortHandle> = HashMap::new();
    loop {
        let due = schedule.next(&mounts).await;
        while tasks.try_join_next().is_some() {}
        busy_mounts.retain(|_, task| !task.is_finished());
        let is_held = context.is_held().unwrap_or(true);
        // In external systems, auth methods only complete rotations that an operator has requested.
        for mounted in due.into_iter().filter(|mounted| !is_held || mounted.class == MountClass::Auth) {
            let id = mounted.mount.id.clone();
            let run = PeriodicRun { context: context.clone(), leases: leases.clone(), mounted, began: context.now() };
            if !busy_mounts.contains_key(&id) && run.step().await {
                busy_mounts.insert(id, tasks.spawn(run.complete()));
            }
        }
    }
}

/// One run of the periodic function of a mount.
struct PeriodicRun {
    context: Arc<NodeContext>,
    leases: Arc<LeaseManager>,
    mounted: Arc<MountedEngine>,
    began: Timestamp,
}

impl PeriodicRun {
    async fn complete(self) {
        while self.step().await {
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Runs one transaction. Reports whether another one should follow.
    async fn step(&self) -> bool {
        let Some((kind, engine)) = self.mounted.engine() else { return false };
        let mount = &self.mounted.mount;
        let is_copy = mount.scope == Scope::Shared && !self.context.store.capabilities().may_write(Scope::Shared);
        let has_own_rows = !is_copy || !kind.local.is_empty();
        if !has_own_rows || self.context.permits(Action::RunPeriodic, mount.scope).is_err() {
            return false;
        }
        let due = PeriodicContext { mount, now: self.began, is_copy };
        let written = self.context.write(|txn| {
            txn.set_allows_portable(true);
            let placement = self.context.placement(txn, mount);
            let has_more =
                engine.engine().periodic(&due, &mut txn.storage(&mount.id, mount.scope, kind.local).with_placement(placement))?;
            if self.mounted.class == MountClass::Secret && self.context.are_rotations_held() {
                return Ok(has_more);
            }
            let Some(task) = engine.engine().next_external_task(&due, &mut txn.storage(&mount.id, mount.scope, kind.local))? else {
                return Ok(has_more);
            };
            self.leases.schedule_task(txn, mount, task, self.began);
            Ok(true)
        });
        written.await.unwrap_or_else(|error| {
            tracing::warn!(%error, path = mount.path, "periodic function of a mount failed and is retried");
            false
        })
    }
}
