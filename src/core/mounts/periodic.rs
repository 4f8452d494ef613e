//! Periodic functions of engines on the active node, such as key rotation and removal of expired data.
//!
//! Each mount has its own schedule, which restarts when another node becomes active. Each step is one transaction. A run with
//! many steps continues as a job, so that it delays no other mount.

use std::sync::Arc;
use std::time::Duration;

use super::{MountSchedule, MountTable, MountedEngine};
use crate::access::lease::LeaseManager;
use crate::base::{LoopService, NodeContext, WriteError};
use crate::jobs::{JobKind, JobSpec, JobStore, ProgressCounter};
use coffer_rules::Action;
use coffer_sdk::{AlarmClock, EngineError, MountClass, PeriodicContext};
use coffer_types::{Scope, Timestamp};

/// Delay between two steps of a mount, so that requests are served first.
const PAUSE: Duration = Duration::from_millis(10);
/// Steps before a run becomes a job: enough for a few rotations.
const INLINE_STEPS_MAX: usize = 4;

/// Returns the service that runs the periodic functions of all mounts.
pub(crate) fn periodic_functions(
    context: Arc<NodeContext>,
    mounts: Arc<MountTable>,
    leases: Arc<LeaseManager>,
    jobs: Arc<JobStore>,
) -> LoopService {
    LoopService::new("intervals", move || run(context.clone(), mounts.clone(), leases.clone(), jobs.clone()))
}

async fn run(context: Arc<NodeContext>, mounts: Arc<MountTable>, leases: Arc<LeaseManager>, jobs: Arc<JobStore>) {
    let mut schedule = MountSchedule::periodic(mounts);
    loop {
        for mounted in schedule.next().await {
            let run = PeriodicRun { context: &context, leases: &leases, mounted: &mounted, began: context.now() };
            match run.begin(&jobs).await {
                Ok(Step::Idle { alarm }) => schedule.suspend(&mounted.mount.id, alarm),
                Ok(Step::HasMore | Step::Postponed) => {}
                Err(error) => tracing::warn!(%error, path = mounted.mount.path, "periodic function of a mount failed and is retried"),
            }
        }
    }
}

/// The work of a [`JobKind::TidyMount`]. Ends early if the mount is disabled.
pub(crate) async fn tidy_mount(
    context: &NodeContext,
    mounts: &MountTable,
    leases: &LeaseManager,
    mount_id: &str,
    progress: &ProgressCounter,
) -> Result<(), EngineError> {
    let began = context.now();
    while let Some(mounted) = mounts.router()?.by_id(mount_id).filter(|mounted| mounts.has_namespace(mounted)) {
        let step = PeriodicRun { context, leases, mounted, began }.step().await?;
        if step != Step::HasMore {
            break;
        }
        progress.advance(1);
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

#[derive(PartialEq, Eq)]
enum Step {
    HasMore,
    /// The cluster may not do the work at present.
    Postponed,
    Idle {
        alarm: Option<Timestamp>,
    },
}

/// One run of the periodic function of a mount.
struct PeriodicRun<'a> {
    context: &'a NodeContext,
    leases: &'a LeaseManager,
    mounted: &'a MountedEngine,
    began: Timestamp,
}

impl PeriodicRun<'_> {
    async fn begin(&self, jobs: &JobStore) -> Result<Step, WriteError> {
        let mount = &self.mounted.mount;
        let kind = JobKind::TidyMount { mount_id: mount.id.to_string() };
        if jobs.contains(&kind)? {
            return Ok(Step::HasMore);
        }
        for _ in 0..INLINE_STEPS_MAX {
            let step = self.step().await?;
            if step != Step::HasMore {
                return Ok(step);
            }
        }
        jobs.submit_cleanup(&JobSpec::new(kind, mount.namespace.id.clone(), mount.path.clone())).await?;
        Ok(Step::HasMore)
    }

    /// Runs one transaction.
    async fn step(&self) -> Result<Step, WriteError> {
        let Some((kind, engine)) = self.mounted.engine() else { return Ok(Step::Idle { alarm: None }) };
        // In external systems, auth methods only complete rotations that an operator has requested.
        if self.mounted.class == MountClass::Secret && self.context.is_held().unwrap_or(true) {
            return Ok(Step::Postponed);
        }
        let mount = &self.mounted.mount;
        let is_copy = mount.scope == Scope::Shared && !self.context.store.capabilities().may_write(Scope::Shared);
        let has_own_rows = !is_copy || !kind.local.is_empty();
        if !has_own_rows {
            return Ok(Step::Idle { alarm: None });
        }
        if self.context.permits(Action::RunPeriodic, mount.scope).is_err() {
            return Ok(Step::Postponed);
        }
        let due = PeriodicContext { mount, clock: AlarmClock::new(self.began), is_copy };
        let written = self.context.write(|txn| {
            txn.set_allows_portable(true);
            let placement = self.context.placement(txn, mount);
            let has_more =
                engine.engine().periodic(&due, &mut txn.storage(&mount.id, mount.scope, kind.local).with_placement(placement))?;
            if self.mounted.class == MountClass::Secret && self.context.are_rotations_held() {
                due.clock.poll_again();
                return Ok(has_more);
            }
            let Some(task) = engine.engine().next_external_task(&due, &mut txn.storage(&mount.id, mount.scope, kind.local))? else {
                return Ok(has_more);
            };
            self.leases.schedule_task(txn, mount, task, self.began);
            Ok(true)
        });
        let has_more = written.await?;
        Ok(if has_more { Step::HasMore } else { Step::Idle { alarm: due.clock.alarm() } })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use serde_json::{Value, json};

    use super::*;
    use crate::mounts::schedule::TICK;
    use crate::testing::{TestCore, eventually};
    use coffer_sdk::Operation::{Read, Update};
    use coffer_sdk::{Engine, EngineKind, Storage, open};
    use coffer_types::RowKey;

    const BATCHES: usize = 10;
    static IS_BROKEN: AtomicBool = AtomicBool::new(true);

    /// Fails at its last batch while it is broken.
    struct Backlog;

    impl Engine for Backlog {
        fn periodic(&self, _: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<bool, EngineError> {
            let done = storage.list_all("")?.len();
            if done == BATCHES && IS_BROKEN.load(Ordering::SeqCst) {
                return Err(EngineError::invalid("damaged entry"));
            }
            storage.put_json(&done.to_string(), &true);
            Ok(done < BATCHES)
        }
    }

    static BACKLOG: EngineKind =
        EngineKind { interval: Some(TICK), ..EngineKind::new("backlog", MountClass::Secret, |_| open(Backlog, &[])) };
    static KINDS: &[&EngineKind] = &[&BACKLOG];

    #[tokio::test]
    async fn a_long_run_is_a_job_that_lists_its_error() {
        let test = TestCore::new(KINDS).await;
        test.call(Update, "sys/namespaces/team", json!({})).await.unwrap();
        test.call(Update, "team/sys/mounts/backlog", json!({ "type": "backlog" })).await.unwrap();
        let mount_id = test.core.mounts.router().unwrap().scheduled().next().unwrap().mount.id.to_string();
        let last_batch = RowKey::shared(format!("{mount_id}/{BATCHES}"));
        let id = JobKind::TidyMount { mount_id }.job_id();
        let context = &test.node.context;
        let stored = || context.begin().unwrap().get_json::<Value>(&crate::base::keys::job(&id)).unwrap();
        eventually("the job has failed", || stored().is_some_and(|job| job["state"] == "retrying")).await;

        let job = test.call(Read, &format!("team/sys/jobs/{id}"), Value::Null).await.unwrap().data.unwrap();
        assert_eq!([&job["type"], &job["path"], &job["error"]], ["tidy-mount", "backlog/", "damaged entry"]);
        let refused = test.call(Update, &format!("team/sys/jobs/{id}/cancel"), Value::Null).await.unwrap_err();
        assert!(refused.to_string().contains("tidy-cancel"), "{refused}");
        IS_BROKEN.store(false, Ordering::SeqCst);
        eventually("the job has ended", || stored().is_none()).await;
        assert!(context.store.get(&last_batch).unwrap().is_some());
    }
}
