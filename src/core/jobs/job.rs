//! Stored jobs.

use std::sync::atomic::{AtomicU64, Ordering};

use serde::{Deserialize, Serialize};

use crate::base::{author_of, keys};
use coffer_barrier::Author;
use coffer_sdk::Caller;
use coffer_types::NamespaceId;

const ID_CHARS: usize = 20;

/// The work of a job. Paths are complete, with the final slash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "kebab-case")]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum JobKind {
    /// Revokes all leases below a prefix.
    RevokePrefix { prefix: String },
    /// Also deletes the leases whose revocation fails.
    RevokeForce { prefix: String },
    /// Revokes the leases of a mount, then disables it.
    DisableMount { mount_id: String },
    /// Revokes the leases of a mount, then moves it.
    MoveMount { mount_id: String, to_namespace: NamespaceId, to: String },
    /// Revokes the leases and deletes the rows that a removed mount has left.
    CleanUpMount { mount_id: String },
    /// Does the same for a namespace.
    CleanUpNamespace { id: NamespaceId },
    /// Writes the rows that a large change of a group, or a deletion of many entities, has left.
    CleanUpIdentity { id: String },
    /// Finds the tokens and leases of revoked entities.
    RevokeEntities,
    /// Runs the periodic function of a mount until it has no more work.
    TidyMount { mount_id: String },
    /// Publishes the reports of a mount to the other clusters until it has no more.
    ReportMount { mount_id: String },
    /// Plans and writes the pages of an undo, with the token of its request. Only that token reads the result.
    Undo { request_id: String, token_hash: String },
}

impl JobKind {
    /// Returns the id of the job. Equal work has one id, so a repeated request joins the running job.
    pub fn job_id(&self) -> String {
        let encoded = serde_json::to_vec(self).expect("texts are JSON");
        let prefix = if self.is_undo() { keys::UNDO_JOB_ID } else { "" };
        [prefix, &blake3::hash(&encoded).to_hex()[..ID_CHARS]].concat()
    }

    /// Returns the type in responses and logs.
    pub fn name(&self) -> &'static str {
        match self {
            Self::RevokePrefix { .. } => "revoke-prefix",
            Self::RevokeForce { .. } => "revoke-force",
            Self::DisableMount { .. } => "disable-mount",
            Self::MoveMount { .. } => "move-mount",
            Self::CleanUpMount { .. } => "clean-up-mount",
            Self::CleanUpNamespace { .. } => "clean-up-namespace",
            Self::CleanUpIdentity { .. } => "clean-up-identity",
            Self::RevokeEntities => "revoke-entities",
            Self::TidyMount { .. } => "tidy-mount",
            Self::ReportMount { .. } => "report-mount",
            Self::Undo { .. } => "undo",
        }
    }

    /// Reports whether the job follows a committed change. It is then retried until it succeeds.
    pub fn is_cleanup(&self) -> bool {
        !matches!(
            self,
            Self::RevokePrefix { .. } | Self::RevokeForce { .. } | Self::DisableMount { .. } | Self::MoveMount { .. } | Self::Undo { .. }
        )
    }

    /// Reports whether the job is an undo, which sends requests with its caller's token.
    pub fn is_undo(&self) -> bool {
        matches!(self, Self::Undo { .. })
    }
}

/// State of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    /// In its first attempt.
    Running,
    /// In or before a later attempt.
    Retrying,
    /// Complete.
    Succeeded,
    /// Stopped by an error.
    Failed,
    /// Stopped by an operator.
    Cancelled,
}

impl JobState {
    /// Reports whether the job continues without an operator.
    pub fn is_active(self) -> bool {
        matches!(self, Self::Running | Self::Retrying)
    }

    /// Returns the state in responses and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Retrying => "retrying",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }
}

/// The submitted part of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobSpec {
    /// The work.
    pub kind: JobKind,
    /// The job is visible in this namespace, and in those above it.
    pub namespace: NamespaceId,
    /// Complete path of the target; empty if it is unknown.
    pub path: String,
    /// Name of the caller that has submitted the job; empty if the server has.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub started_by: String,
    /// Accessor of that caller's token.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub accessor: String,
    /// Entity of that caller.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub entity_id: String,
}

impl JobSpec {
    /// Creates a job that the server submits by itself.
    pub fn new(kind: JobKind, namespace: NamespaceId, path: String) -> Self {
        Self { kind, namespace, path, started_by: String::new(), accessor: String::new(), entity_id: String::new() }
    }

    /// Records that `caller` submits the job.
    #[must_use]
    pub fn started_by(self, caller: &Caller) -> Self {
        self.with_author(author_of(caller))
    }

    pub(super) fn with_author(self, Author { accessor, entity_id, display_name }: Author) -> Self {
        Self { started_by: display_name, accessor, entity_id, ..self }
    }

    /// Returns the author of the job's changes.
    pub fn author(&self) -> Author {
        Author { accessor: self.accessor.clone(), entity_id: self.entity_id.clone(), display_name: self.started_by.clone() }
    }
}

/// Row of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// Work and target.
    pub spec: JobSpec,
    /// Current state.
    pub state: JobState,
    /// An attempt completes the job only if this number is unchanged: a later submission may concern items that the attempt has passed.
    pub submissions: u64,
    /// Failed attempts since the last submission.
    pub failures: u32,
    /// Error of the last attempt.
    pub error: String,
    /// Whether an undo has stopped while it planned, before its first write.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub changed_nothing: bool,
    /// Progress at the end of the last attempt.
    pub progress: Progress,
    /// Time of the first submission.
    pub started_ms: u64,
    /// Time of the last change; zero once the result was expired early.
    pub updated_ms: u64,
}

impl Job {
    /// Reports whether the job only waits for the deletion of its result.
    pub fn is_expired(&self) -> bool {
        self.updated_ms == 0
    }
}

/// Progress of an attempt, in leases, rows or objects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Completed items.
    pub done: u64,
    /// Items that were found so far.
    pub total: u64,
}

/// Counts the [`Progress`] of a running attempt.
#[derive(Debug, Default)]
pub struct ProgressCounter {
    done: AtomicU64,
    total: AtomicU64,
}

impl ProgressCounter {
    /// Adds items to the total.
    pub fn add_total(&self, items: usize) {
        self.total.fetch_add(items as u64, Ordering::Relaxed);
    }

    /// Counts completed items.
    pub fn advance(&self, items: usize) {
        self.done.fetch_add(items as u64, Ordering::Relaxed);
        metrics::counter!("coffer_job_items_total").increment(items as u64);
    }

    /// Replaces both counts.
    pub fn set(&self, done: usize, total: usize) {
        self.done.store(done as u64, Ordering::Relaxed);
        self.total.store(total as u64, Ordering::Relaxed);
    }

    pub(super) fn get(&self) -> Progress {
        let done = self.done.load(Ordering::Relaxed);
        Progress { done, total: self.total.load(Ordering::Relaxed).max(done) }
    }
}
