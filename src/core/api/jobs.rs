//! `sys/jobs`: lists, retries and cancels the jobs of this cluster.

use std::sync::Arc;

use serde_json::{Map, Value, json};

use crate::base::SystemHandler::SyncHandler;
use crate::base::{NodeContext, SystemApi, SystemEndpoint};
use crate::jobs::{Job, JobKind, JobState, JobStore, stored_ids};
use crate::mounts::MountPath;
use coffer_barrier::Txn;
use coffer_sdk::Operation::{List, Read, Update};
use coffer_sdk::{Access, Call, EngineError, Reply, WriteScope};
use coffer_types::Timestamp;

type Endpoint = SystemEndpoint<JobsApi>;

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("jobs", &[List], "Lists the jobs of this namespace and of those below it.", SyncHandler(list)).id("jobs-list"),
    Endpoint::new("jobs/:id", &[Read], "Returns the state and the progress of a job.", SyncHandler(read)).id("jobs-read"),
    Endpoint::new("jobs/:id/retry", &[Update], "Restarts a job that has failed or was cancelled.", SyncHandler(retry))
        .rejects_unknown_fields()
        .access(Access::Sudo)
        .writes(WriteScope::Local)
        .id("jobs-retry"),
    Endpoint::new(
        "jobs/:id/cancel",
        &[Update],
        "Stops a job. Its remaining leases stay, and revoked ones stay revoked.",
        SyncHandler(cancel),
    )
    .rejects_unknown_fields()
    .access(Access::Sudo)
    .writes(WriteScope::Local)
    .id("jobs-cancel"),
];

/// `sys/jobs`.
#[derive(Debug)]
pub struct JobsApi {
    /// Table of all namespaces.
    pub context: Arc<NodeContext>,
    /// The jobs.
    pub jobs: Arc<JobStore>,
}

impl SystemApi for JobsApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

impl JobsApi {
    /// Returns the job `id` if the namespace of the request may see it. Only root sees jobs within deleted namespaces.
    fn find(&self, call: &Call<'_>, txn: &mut Txn, id: &str) -> Result<Option<Job>, EngineError> {
        let own = &call.mount.namespace;
        let namespaces = self.context.namespaces()?;
        let is_below = |job: &Job| namespaces.by_id(&job.spec.namespace).is_some_and(|namespace| namespace.path.starts_with(&own.path));
        Ok(self.jobs.get(txn, id)?.filter(|job| own.is_root() || is_below(job)))
    }

    fn find_incomplete(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Job, EngineError> {
        let id = call.captures.get("id");
        match self.find(call, txn, id)? {
            None => Err(EngineError::NotFound(format!("this cluster has no job {id:?}"))),
            Some(job) if job.state == JobState::Succeeded => Err(EngineError::Invalid(format!("job {id} has already succeeded"))),
            Some(job) => Ok(job),
        }
    }
}

fn describe(call: &Call<'_>, id: &str, job: &Job) -> Value {
    json!({
        "id": id,
        "type": job.spec.kind.name(),
        "path": call.mount.namespace.relative(&job.spec.path),
        "state": job.state.name(),
        "done": job.progress.done,
        "total": job.progress.total,
        "failures": job.failures,
        "error": job.error,
        "start_time": Timestamp(job.started_ms).rfc3339(),
        "started_by": job.spec.started_by,
        "update_time": Timestamp(job.updated_ms).rfc3339(),
    })
}

fn list(api: &JobsApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let mut key_info = Map::new();
    for id in stored_ids(txn, usize::MAX)? {
        if let Some(job) = api.find(call, txn, &id)? {
            key_info.insert(id.clone(), describe(call, &id, &job));
        }
    }
    Ok(Reply::key_info(key_info))
}

fn read(api: &JobsApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let id = call.captures.get("id");
    Ok(api.find(call, txn, id)?.map_or_else(Reply::not_found, |job| Reply::json(describe(call, id, &job))))
}

fn retry(api: &JobsApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let job = api.find_incomplete(call, txn)?;
    if job.spec.kind.is_undo() {
        return Err(EngineError::invalid("an undo acts with the token of its caller, so it can't be retried: run the command undo again"));
    }
    if let JobKind::DisableMount { mount_id } = &job.spec.kind {
        MountPath::parse(&*api.context.namespaces()?, &job.spec.path).check_still_unprotected(txn, mount_id)?;
    }
    api.jobs.submit(txn, &job.spec.started_by(call.caller))?;
    Ok(Reply::empty())
}

fn cancel(api: &JobsApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let job = api.find_incomplete(call, txn)?;
    let obstacle = match job.spec.kind {
        JobKind::TidyMount { .. } => Some("it also starts the mount's rotations. Stop a PKI tidy with tidy-cancel"),
        JobKind::ReportMount { .. } => Some("other clusters would miss revocations. To stop it, turn unified_crl off"),
        _ => None,
    };
    if let Some(reason) = obstacle {
        return Err(EngineError::Invalid(format!("this job can't be cancelled, because {reason}")));
    }
    api.jobs.cancel(txn, job);
    Ok(Reply::empty())
}
