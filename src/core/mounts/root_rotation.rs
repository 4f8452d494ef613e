//! Scheduler for the root credentials of all mounts. Runs on the active node; shared mounts rotate on the primary only.
//!
//! Not here: schedules and their rows (`sdk::root_rotation`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

use super::{MountSchedule, MountTable, MountedEngine};
use crate::base::row_locks::RowLockGuard;
use crate::base::{LoopService, NodeContext, WriteError};
use coffer_barrier::Txn;
use coffer_rules::Action;
use coffer_sdk::root_rotation::{Progress, advance, due_paths, record_failure};
use coffer_sdk::{AlarmClock, EngineError, Storage};
use coffer_types::limits::CONFLICT_RETRIES_MAX;
use coffer_types::{Scope, Timestamp};

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(90);
const RUNNING_MAX: usize = 256;
/// Lower than [`RUNNING_MAX`], so that one mount with unreachable servers doesn't delay the others.
const RUNNING_PER_MOUNT_MAX: usize = 16;
const HELD: &str = "coffer_rotations_held";
const DELAY: &str = "coffer_root_rotation_delay_seconds";

/// Returns the service that runs the rotations that are due.
pub(crate) fn root_rotations(mounts: Arc<MountTable>) -> LoopService {
    LoopService::new("root rotation", move || run(mounts.clone())).on_stop(|| {
        metrics::gauge!(DELAY).set(0);
        metrics::gauge!(HELD).set(0);
    })
}

fn is_responsible(context: &NodeContext, scope: Scope) -> bool {
    !context.permits(Action::Rotate, scope).is_err_and(|refusal| refusal.is_of_role())
}

fn may_rotate(context: &NodeContext, scope: Scope) -> bool {
    context.permits(Action::Rotate, scope).is_ok()
}

fn storage_of<'t>(mounted: &'t MountedEngine, txn: &'t mut Txn) -> Storage<'t> {
    txn.storage(&mounted.mount.id, mounted.mount.scope, mounted.engine().map_or(&[], |(kind, _)| kind.local))
}

/// Returns the rotations of a mount that are due, and suspends the mount if there are none.
fn poll_queue(context: &NodeContext, schedule: &mut MountSchedule, mounted: &MountedEngine) -> Result<Vec<(u64, String)>, WriteError> {
    let clock = AlarmClock::new(context.now());
    let entries = due_paths(&mut storage_of(mounted, &mut context.begin()?), &clock, RUNNING_PER_MOUNT_MAX)?;
    if entries.is_empty() {
        schedule.suspend(&mounted.mount.id, clock.alarm());
    }
    Ok(entries)
}

async fn run(mounts: Arc<MountTable>) {
    let context = &mounts.context;
    let mut tasks = JoinSet::new();
    let mut running = BTreeMap::<(String, String), AbortHandle>::new();
    let at_each_tick = |mounted: &MountedEngine| mounted.engine()?.1.engine().root_credential().map(|_| Duration::ZERO);
    let mut schedule = MountSchedule::new(mounts.clone(), CHECK_INTERVAL, at_each_tick);
    loop {
        let polled = schedule.next().await;
        while tasks.try_join_next().is_some() {}
        running.retain(|_, task| !task.is_finished());
        let mut delay = Duration::ZERO;
        for mounted in polled {
            let entries = poll_queue(context, &mut schedule, &mounted)
                .inspect_err(|error| tracing::warn!(%error, mount = mounted.mount.path, "failed to read the rotation queue"));
            if !is_responsible(context, mounted.mount.scope) {
                continue;
            }
            for (due, path) in entries.into_iter().flatten() {
                delay = delay.max(context.now().since(Timestamp::from_secs(due)));
                if running.len() < RUNNING_MAX && may_rotate(context, mounted.mount.scope) {
                    let entry = running.entry((mounted.mount.accessor.clone(), path.clone()));
                    entry.or_insert_with(|| tasks.spawn(rotate(context.clone(), mounted.clone(), due, path)));
                }
            }
        }
        metrics::gauge!(DELAY).set(delay);
        metrics::gauge!(HELD).set(u8::from(context.are_rotations_held()));
    }
}

async fn rotate(context: Arc<NodeContext>, mounted: Arc<MountedEngine>, due: u64, path: String) {
    let (entry, config) = ((due, path.as_str()), format!("{}{path}", mounted.mount.path));
    let outcome = match audited_attempt(&context, &mounted, entry).await {
        Ok(Progress::NotDue | Progress::Started) => return,
        Ok(Progress::Rotated) => {
            tracing::info!(config, "rotated a root credential");
            "rotated"
        }
        Ok(Progress::MissedWindow) => {
            tracing::warn!(config, "a root credential was not rotated within its window");
            "missed_window"
        }
        Err(error) => {
            tracing::warn!(config, %error, "failed to rotate a root credential, retrying");
            if let Err(error) = context.write(|txn| Ok(record_failure(&mut storage_of(&mounted, txn), entry, &error, context.now())?)).await
            {
                tracing::warn!(config, %error, "failed to store the result of a rotation");
            }
            "failed"
        }
    };
    metrics::counter!("coffer_root_rotations_total", "outcome" => outcome).increment(1);
}

async fn audited_attempt(context: &NodeContext, mounted: &MountedEngine, (due, path): (u64, &str)) -> Result<Progress, EngineError> {
    let rotation = Box::pin(async {
        let result = timeout(ATTEMPT_TIMEOUT, attempt(context, mounted, (due, path))).await;
        result.map_err(|_| EngineError::Unavailable("the external system did not respond in time".to_owned()))?
    });
    context.auditor()?.audit_rotation(mounted.mount.id.as_str(), path, rotation).await
}

async fn attempt(context: &NodeContext, mounted: &MountedEngine, entry: (u64, &str)) -> Result<Progress, EngineError> {
    let (mount, (_, backend)) = (&mounted.mount, mounted.engine().ok_or(EngineError::Unsupported)?);
    let _rotation_guard = context.rotations.read().await;
    for _ in 0..CONFLICT_RETRIES_MAX {
        let mut txn = context.begin().map_err(WriteError::from)?;
        // The read view may have the next password, which must survive a failover before the external system receives it.
        context.confirm_task(mount.scope, true).await?;
        context.confirm_rotation(mount.scope).await?;
        context.permit_external_change(mount.scope).await?;
        // A deposed leader would set a password that its successor has already replaced.
        context.raft.read_barrier().await.map_err(|error| EngineError::Unavailable(error.to_string()))?;
        if !may_rotate(context, mount.scope) || !txn.exists(&mounted.row_key())? {
            return Ok(Progress::NotDue);
        }
        let now = context.now();
        let progress = advance(backend.engine(), mount, entry, now, &mut storage_of(mounted, &mut txn)).await?;
        if context.commit_with_lock(txn, now, &mut RowLockGuard::default()).await?.is_done() && progress != Progress::Started {
            return Ok(progress);
        }
    }
    Err(WriteError::Conflict.into())
}
