//! Periodic functions of engines on the active node, such as key rotation and removal of expired data.
//!
//! Each mount has its own schedule, which restarts when another node becomes active. Each step is one transaction.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tokio::time::Instant;

use super::{MountTable, MountedEngine};
use crate::access::lease::LeaseManager;
use crate::base::{ActiveNodeService, BackgroundTask, NodeContext, StartError, WriteError};
use coffer_sdk::{MountClass, PeriodicContext};
use coffer_sites::Action;
use coffer_types::{MountId, Scope};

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
        table.scheduled().filter(is_due).cloned().collect()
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
    loop {
        let is_held = context.is_held().unwrap_or(true);
        for mounted in schedule.next(&mounts).await {
            // In external systems, auth methods only complete rotations that an operator has requested.
            if is_held && mounted.class == MountClass::Secret {
                continue;
            }
            if let Err(error) = work(&context, &leases, &mounted).await {
                tracing::warn!(%error, path = mounted.mount.path, "periodic function of a mount failed and is retried");
            }
        }
    }
}

/// Runs the periodic function of a mount until it has no more work.
async fn work(context: &NodeContext, leases: &LeaseManager, mounted: &MountedEngine) -> Result<(), WriteError> {
    let Some((kind, engine)) = mounted.engine() else { return Ok(()) };
    let (mount, now) = (&mounted.mount, context.now());
    loop {
        let is_copy = mount.scope == Scope::Shared && !context.store.capabilities().may_write(Scope::Shared);
        let has_own_rows = !is_copy || !kind.local.is_empty();
        if !has_own_rows || context.permits(Action::RunPeriodic, mount.scope).is_err() {
            return Ok(());
        }
        let due = PeriodicContext { mount, now, is_copy };
        let part = context.write(|txn| {
            let has_more = engine.engine().periodic(&due, &mut txn.storage(&mount.id, mount.scope, kind.local))?;
            let intent = engine.engine().next_external_task(&due, &mut txn.storage(&mount.id, mount.scope, kind.local))?;
            let has_intent = intent.is_some();
            if let Some(intent) = intent {
                leases.schedule_task(txn, mount, intent, now);
            }
            Ok(has_more || has_intent)
        });
        if !part.await? {
            return Ok(());
        }
        tokio::time::sleep(PAUSE).await;
    }
}
