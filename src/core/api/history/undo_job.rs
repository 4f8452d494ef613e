//! Starts an undo as a job, and returns its result.

use serde_json::{Value, json};

use super::HistoryApi;
use crate::access::control_group::Payload;
use crate::base::keys;
use crate::history::{Selection, UndoJob};
use crate::jobs::{JobKind, JobSpec};
use coffer_barrier::Txn;
use coffer_sdk::FieldType::Integer;
use coffer_sdk::{Call, EngineError, Field, Reply, WriteScope};
use coffer_types::object;
use coffer_types::undo::UndoPager;

/// Of one namespace. A job keeps its result for a day, unless a new one needs its place.
const STORED_JOBS_MAX: usize = 100;

pub(super) const FIELDS: &[Field] = &[Field::new("page", Integer, "Number of the page of the result.").with_default("0")];

pub(super) fn start(api: &HistoryApi, call: &Call<'_>, txn: &mut Txn, selection: &Selection) -> Result<Reply, EngineError> {
    let data = call.data();
    if data.0.contains_key("after") {
        return Err(EngineError::invalid("a job sends all pages: omit after"));
    }
    let mut stored = api.jobs.requested(&mut txn.fork())?;
    stored.retain(|job| job.spec.kind.is_undo() && job.spec.namespace == call.mount.namespace.id && !job.is_expired());
    if stored.len() >= STORED_JOBS_MAX {
        let oldest = stored.into_iter().filter(|job| !job.state.is_active()).min_by_key(|job| job.updated_ms);
        let is_full =
            || EngineError::Invalid(format!("this namespace has {STORED_JOBS_MAX} running undo jobs: wait for one, or cancel it"));
        api.jobs.expire(txn, oldest.ok_or_else(is_full)?);
    }

    let (from, to) = (selection.from.rfc3339(), selection.to.rfc3339());
    let mut fields = data.0.clone();
    fields.remove("job");
    fields.extend(object(json!({ "from": from, "to": to, "dry_run": data.flag("dry_run")?.unwrap_or(false) })));
    fields.extend(data.texts("include_credentials")?.map(|paths| ("include_credentials".to_owned(), json!(paths))));
    fields.extend(data.text_map("mount_paths")?.map(|paths| ("mount_paths".to_owned(), json!(paths))));

    let namespace = &call.mount.namespace;
    let path = if selection.path.is_empty() { &namespace.path } else { &selection.path };
    let spec = JobSpec::new(UndoJob::kind(call.request), namespace.id.clone(), path.clone()).started_by(call.caller);
    let id = spec.kind.job_id();
    let job = UndoJob {
        payload: Payload::of(call.request).ok_or(EngineError::Denied)?,
        namespace: namespace.path.clone(),
        approval: None,
        pager: UndoPager::new(fields, call.route.writes == WriteScope::Local),
        next_page: 0,
        generation: txn.reader().role().generation().0,
        updated_ms: call.now.0,
    };
    job.write(txn, &id);
    api.jobs.submit(txn, &spec)?;
    Ok(Reply::json(json!({ "job_id": id, "from": from, "to": to })))
}

/// Needs no policy, so that a control group doesn't defer each call: the result is that of the caller's own request.
pub(super) fn read(api: &HistoryApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    if !call.caller.has_token() {
        return Err(EngineError::Denied);
    }
    let id = call.captures.get("id");
    let number = u64::try_from(call.data().integer("page")?.unwrap_or(0)).map_err(|_| EngineError::invalid("page must not be negative"))?;
    let own_hash = UndoJob::token_hash(call.request);
    let job = api.jobs.get(txn, id)?.filter(|job| matches!(&job.spec.kind, JobKind::Undo { token_hash, .. } if *token_hash == own_hash));
    let job = job.ok_or_else(|| EngineError::NotFound(format!("this cluster has no undo {id:?} of your token")))?;
    Ok(Reply::json(json!({
        "state": job.state.name(),
        "done": job.progress.done,
        "total": job.progress.total,
        "error": job.error,
        "changed_nothing": job.changed_nothing,
        "page": txn.get_json::<Value>(&keys::job_result(id, number))?,
    })))
}
