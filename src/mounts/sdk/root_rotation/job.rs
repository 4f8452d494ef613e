//! Rotation jobs: a row `root-rotation/job/PATH` for each schedule, and a queue by time.
//!
//! A rotation has two transactions. The first stores the engine's external task in the job, and the second runs it. The job is replicated
//! with its mount, so a promoted secondary completes a rotation that the former primary has started.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::account::check_exclusive;
use super::initial::Fingerprint;
use crate::toolkit::Schedule;
use crate::{AlarmClock, BarrierError, Engine, EngineError, ExternalTask, FieldData, Mount, Page, Storage};
use coffer_types::{Backoff, Timestamp, Ttl, object};

pub(super) const JOBS: &str = "root-rotation/job/";
pub(super) const QUEUE: &str = "root-rotation/due/";
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_secs(600));

/// Times are in seconds since the epoch.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct RotationJob {
    schedule: Schedule,
    is_disabled: bool,
    /// Time of the next rotation, at which its window begins.
    scheduled: u64,
    /// Time of the next attempt.
    due: u64,
    rotated: Option<u64>,
    task: Option<ExternalTask>,
    failures: u32,
    error: Option<String>,
    pub(super) initial: Option<Fingerprint>,
    /// Whether a client has requested a rotation.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) was_requested: bool,
}

/// The queue is flat, so that one listing returns all entries that are due.
fn queue_row(due: u64, path: &str) -> String {
    format!("{QUEUE}{due:012}.{}", path.replacen('/', ":", 1))
}

fn split_queue_entry(entry: &str) -> Option<(u64, String)> {
    let (due, path) = entry.split_once('.')?;
    Some((due.parse().ok()?, path.replacen(':', "/", 1)))
}

impl RotationJob {
    pub(super) fn load(storage: &mut Storage<'_>, path: &str) -> Result<Option<Self>, BarrierError> {
        storage.get_json(&[JOBS, path].concat())
    }

    /// Loads a job and deletes its rows.
    pub(super) fn take(storage: &mut Storage<'_>, path: &str) -> Result<Option<Self>, BarrierError> {
        Ok(Self::load(storage, path)?.inspect(|job| {
            storage.delete(&queue_row(job.due, path));
            storage.delete(&[JOBS, path].concat());
        }))
    }

    pub(super) fn store(&self, storage: &mut Storage<'_>, path: &str) {
        if self.is_active() {
            storage.put_json(&queue_row(self.due, path), &true);
        }
        if self.is_active() || self.is_disabled || self.has_rotated() {
            storage.put_json(&[JOBS, path].concat(), self);
        }
    }

    pub(super) fn has_generated(&self, credential: &Fingerprint) -> bool {
        self.has_rotated() && self.initial.as_ref() != Some(credential)
    }

    fn has_rotated(&self) -> bool {
        self.was_requested || self.rotated.is_some()
    }

    pub(super) fn rows(&self, path: &str) -> [String; 2] {
        [[JOBS, path].concat(), queue_row(self.due, path)]
    }

    fn is_active(&self) -> bool {
        !self.is_disabled && self.schedule != Schedule::default()
    }

    /// Returns the time between the next two rotations.
    pub(super) fn interval(&self) -> Option<Ttl> {
        self.is_active().then(|| Ttl(self.schedule.due(self.scheduled, self.scheduled).saturating_sub(self.scheduled)))
    }

    /// Applies a write of the configuration. An unfinished rotation starts again at once, because the credential may be another one.
    pub(super) fn update(&mut self, data: &FieldData, now: u64) -> Result<(), EngineError> {
        let (previous, was_active) = (self.schedule.clone(), self.is_active());
        self.schedule.read_optional(data, now)?;
        self.is_disabled = data.flag("disable_automated_rotation")?.unwrap_or(self.is_disabled);
        if self.schedule != previous || !was_active {
            self.scheduled = self.schedule.due(now, now);
        }
        (self.due, self.task, self.failures) = (self.scheduled, None, 0);
        self.error.take_if(|_| self.schedule == Schedule::default() && previous != self.schedule);
        Ok(())
    }

    /// Takes the schedule of `former`, and reports whether that has changed it. A restored schedule begins at `now`.
    pub(super) fn restore_schedule(&mut self, former: &Self, now: u64) -> bool {
        let has_changed = self.schedule != former.schedule || self.is_disabled != former.is_disabled;
        if has_changed {
            self.schedule = former.schedule.clone();
            self.is_disabled = former.is_disabled;
            self.scheduled = self.schedule.due(now, now);
            self.due = self.scheduled;
        }
        has_changed
    }

    fn schedule_next(&mut self, now: u64, interval_min: Ttl) {
        let earliest = now + interval_min.0;
        self.scheduled = self.schedule.due(now, earliest).max(earliest);
        (self.due, self.failures) = (self.scheduled, 0);
    }

    fn has_missed_window(&self, now: u64) -> bool {
        self.schedule.end_of_window(self.scheduled).is_some_and(|end| now > end)
    }

    pub(super) fn to_response_data(&self) -> Map<String, Value> {
        let mut data = object(json!({
            "rotation_period": 0, "rotation_schedule": "", "rotation_window": 0, "disable_automated_rotation": self.is_disabled,
        }));
        data.extend(self.schedule.to_response_data());
        let time = |seconds| Timestamp::from_secs(seconds).rfc3339();
        let status = [
            ("next_vault_rotation", self.is_active().then(|| time(self.due))),
            ("last_scheduled_rotation", self.rotated.map(time)),
            ("last_rotation_error", self.error.clone()),
        ];
        data.extend(status.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?.into()))));
        data
    }
}

/// Result of [`advance`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The job has changed since it was queued.
    NotDue,
    /// The rotation waits for the next window.
    MissedWindow,
    /// The next call changes the external system.
    Started,
    /// The credential has been replaced.
    Rotated,
}

/// Returns the API path of the configuration that a row of a job belongs to; `None` for other rows.
pub fn api_path(engine: &dyn Engine, row: &str) -> Option<String> {
    engine.root_credential()?;
    row.strip_prefix(JOBS).map(str::to_owned).or_else(|| Some(split_queue_entry(row.strip_prefix(QUEUE)?)?.1))
}

/// Returns up to `limit` entries of the queue that are due, each with its time and the path of its configuration.
///
/// # Errors
/// If storage fails.
pub fn due_paths(storage: &mut Storage<'_>, clock: &AlarmClock, limit: usize) -> Result<Vec<(u64, String)>, BarrierError> {
    let entries = storage.list(QUEUE, &Page { after: None, limit })?;
    let entries = entries.iter().filter_map(|entry| split_queue_entry(entry));
    Ok(entries.take_while(|(due, _)| clock.has_reached(Timestamp::from_secs(*due))).collect())
}

/// A rotation whose last attempt has failed.
#[derive(Clone, Debug)]
pub struct FailingRotation {
    /// The path of the credential in its mount.
    pub path: String,
    /// The error, if it is stored.
    pub error: Option<String>,
}

/// Returns the configurations whose last attempt has failed, among the first `limit` of the queue.
///
/// # Errors
/// If storage fails.
pub fn failing_paths(storage: &mut Storage<'_>, limit: usize) -> Result<Vec<FailingRotation>, BarrierError> {
    let mut paths = Vec::new();
    for (_, path) in storage.list(QUEUE, &Page { after: None, limit })?.iter().filter_map(|entry| split_queue_entry(entry)) {
        if let Some(job) = RotationJob::load(storage, &path)?.filter(|job| job.failures > 0) {
            paths.push(FailingRotation { path, error: job.error });
        }
    }
    Ok(paths)
}

/// Runs the next transaction for an entry of the queue.
///
/// # Errors
/// Those of the engine. The caller discards the writes, and calls [`record_failure`].
pub async fn advance(
    engine: &dyn Engine,
    mount: &Mount,
    (due, path): (u64, &str),
    now: Timestamp,
    storage: &mut Storage<'_>,
) -> Result<Progress, EngineError> {
    // After a hand-over of diverged writes, the queue can have entries of both primaries.
    storage.delete(&queue_row(due, path));
    let (Some(credential), Some(mut job)) = (engine.root_credential(), RotationJob::take(storage, path)?) else {
        return Ok(Progress::NotDue);
    };
    let progress = if !job.is_active() || job.due > now.secs() {
        Progress::NotDue
    } else if job.has_missed_window(now.secs()) {
        job.error.get_or_insert_with(|| "the rotation window has passed without an attempt".to_owned());
        job.schedule_next(now.secs(), Ttl::ZERO);
        Progress::MissedWindow
    } else if let Some(task) = job.task.take() {
        engine.run_external_task(&task, now, storage).await?;
        (job.rotated, job.error) = (Some(now.secs()), None);
        job.schedule_next(now.secs(), credential.interval_min());
        Progress::Rotated
    } else {
        check_exclusive(credential, mount, path, &job, &mount.namespace.id, storage)?;
        let task = credential.start_rotation(path, mount, now, storage).await?.intent;
        job.task = Some(task.ok_or_else(|| EngineError::Internal("the rotation has no external task".to_owned()))?);
        Progress::Started
    };
    job.store(storage, path);
    Ok(progress)
}

/// Stores the error of an attempt, and schedules a retry.
///
/// # Errors
/// If storage fails.
pub fn record_failure(
    storage: &mut Storage<'_>,
    (due, path): (u64, &str),
    error: &EngineError,
    now: Timestamp,
) -> Result<(), BarrierError> {
    storage.delete(&queue_row(due, path));
    let Some(mut job) = RotationJob::take(storage, path)? else { return Ok(()) };
    // A commit with an unknown outcome may have completed the rotation.
    if job.due <= now.secs() {
        job.task.take_if(|_| matches!(error, EngineError::Invalid(_) | EngineError::RolledBack(_)));
        job.due = now.secs() + RETRY_BACKOFF.delay(job.failures).as_secs();
        (job.failures, job.error) = (job.failures.saturating_add(1), Some(error.to_string()));
    }
    job.store(storage, path);
    Ok(())
}

/// Stores the outcome of a rotation that a client has requested for the configuration at `path`.
///
/// # Errors
/// If storage fails.
pub fn record_outcome(storage: &mut Storage<'_>, path: &str, error: Option<&EngineError>) -> Result<(), BarrierError> {
    let error = error.map(ToString::to_string);
    if let Some(job) = RotationJob::load(storage, path)?.filter(|job| job.error != error) {
        storage.put_json(&[JOBS, path].concat(), &RotationJob { error, ..job });
    }
    Ok(())
}
