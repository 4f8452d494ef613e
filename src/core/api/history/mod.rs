//! `sys/history`: lists, undoes and purges changes.
//!
//! The primary undoes and purges shared data. Each site does so for its local mounts and its own settings, at `sys/history/local`.

mod config;
mod undo_job;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::json;

use super::mounts::{check_path, is_reserved};
use crate::access::policy::PolicyStore;
use crate::base::SystemHandler::{AsyncHandler, SyncHandler};
use crate::base::history_keys::Stamp;
use crate::base::{NodeContext, SystemApi, SystemEndpoint};
use crate::history::{self, Catalog, History, Position, SCOPES, Selection, Shortening, UndoCursor, UndoOptions, UndoRun};
use crate::jobs::{Job, JobStore};
use crate::mounts::MountPath;
use crate::set::Replication;
use coffer_barrier::Txn;
use coffer_sdk::FieldType::{Flag, Integer, List, Map, Text};
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::{Access, Call, EngineError, Field, Fields, MountClass, Reply, WriteScope};
use coffer_types::limits::PAGE_NAMES_MAX;
use coffer_types::{ApiPath, Scope, Timestamp, point_in_time};

type Endpoint = SystemEndpoint<HistoryApi>;

const REPLACED: &str = "another cluster has replaced this primary, so its history lacks later changes. Undo at another site, or use -local";

const PAGE: &[Field] = &[
    Field::new("path", Text, "Path of an object, a folder, a mount or a namespace. Required for a purge."),
    Field::new("after", Text, "The field next of the previous page. Send its from and to as well."),
];
const SELECTION: &[Field] = &[
    Field::new("from", Text, "Time of the first change: RFC 3339, an age such as -1h, or a time in UTC. Required for an undo."),
    Field::new("to", Text, "Time of the last change.").with_default("now"),
    Field::new("accessor", Text, "Accessor of the token that made the changes."),
    Field::new("entity_id", Text, "Entity that made the changes."),
];
const LIST: Fields =
    Fields::Typed(&[SELECTION, PAGE, &[Field::new("limit", Integer, "Maximum number of changes in the page.").with_default("1000")]]);
const UNDO: Fields = Fields::Typed(&[
    SELECTION,
    PAGE,
    &[
        Field::new("dry_run", Flag, "Whether to only report the result.").with_default("false"),
        Field::new("force", Flag, "Whether to replace later changes of other callers too.").with_default("false"),
        Field::new("include_undos", Flag, "Whether to take back the writes of earlier undos too.").with_default("false"),
        Field::new("include_credentials", List, "Paths whose former password, key, role ID or min_decryption_version returns too."),
        Field::new("mount_paths", Map, "New paths of disabled mounts, by their former ones."),
        Field::new("job", Flag, "Whether a job plans and writes all pages, then those of local data. The response has its job_id.")
            .with_default("false"),
    ],
]);

/// Unknown fields are rejected: a misspelled criterion would select the changes of all callers.
static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("config/history", &[Read], "Returns the settings of the history, and what it covers.", SyncHandler(config::read))
        .access(Access::Sudo),
    Endpoint::new(
        "config/history",
        &[Update],
        "Sets how long former values are kept.",
        AsyncHandler(|api, call, txn| Box::pin(config::write(api, call, txn))),
    )
    .fields(Fields::Typed(&[config::FIELDS]))
    .rejects_unknown_fields()
    .access(Access::Sudo),
    Endpoint::new("history", &[Read], "Lists who changed what and when, without values.", SyncHandler(list))
        .fields(LIST)
        .rejects_unknown_fields(),
    Endpoint::new("history/undo", &[Update], "Undoes one page of the selected changes, or starts a job for all.", SyncHandler(undo))
        .undoes()
        .spans_mounts()
        .fields(UNDO)
        .rejects_unknown_fields(),
    Endpoint::new(
        "history/local/undo",
        &[Update],
        "Undoes one page of the selected changes in local mounts and in this cluster's settings.",
        SyncHandler(undo),
    )
    .undoes()
    .spans_mounts()
    .fields(UNDO)
    .rejects_unknown_fields()
    .writes(WriteScope::Local),
    Endpoint::new(
        "history/undo/:id",
        &[Read],
        "Returns the state of an undo job and one page of its result, to the token that has started it.",
        SyncHandler(undo_job::read),
    )
    .fields(Fields::Typed(&[undo_job::FIELDS]))
    .rejects_unknown_fields()
    .access(Access::Unauthenticated)
    .id("history-read-undo-job"),
    Endpoint::new("history/purge", &[Update], "Removes one page of the former values at a path.", SyncHandler(purge))
        .spans_mounts()
        .fields(Fields::Typed(&[PAGE]))
        .rejects_unknown_fields()
        .access(Access::Sudo),
    Endpoint::new(
        "history/local/purge",
        &[Update],
        "Removes one page of the former values in local mounts and in this cluster's settings.",
        SyncHandler(purge),
    )
    .spans_mounts()
    .fields(Fields::Typed(&[PAGE]))
    .rejects_unknown_fields()
    .access(Access::Sudo)
    .writes(WriteScope::Local),
];

/// `sys/history` and `sys/config/history`.
pub(crate) struct HistoryApi {
    pub context: Arc<NodeContext>,
    pub history: Arc<History>,
    pub jobs: Arc<JobStore>,
    pub policies: Arc<PolicyStore>,
    pub replication: Arc<Replication>,
}

impl SystemApi for HistoryApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

impl HistoryApi {
    fn catalog<'a>(&'a self, call: &'a Call<'a>, txn: &Txn) -> Result<Catalog<'a>, EngineError> {
        Catalog::new(&self.history, call, self.policies.acl_for_caller(call.caller)?, txn)
    }

    /// Describes the parts of the selected time that the history lacks.
    fn gaps(
        &self,
        call: &Call<'_>,
        catalog: &mut Catalog<'_>,
        scopes: &[Scope],
        selection: &Selection,
    ) -> Result<Vec<String>, EngineError> {
        let scope = scopes[0];
        let mut starts = Vec::new();
        let mut gaps = Vec::new();
        let is_selected = |path: &str| path.ends_with("sys/") || selection.overlaps(&complete(call, path));
        for Shortening { path, start, values_start } in catalog.shortened(scopes)?.into_iter().filter(|found| is_selected(&found.path)) {
            if start > selection.from.max(values_start) {
                gaps.push(format!("The history of {path} lacks names that a loop has created before {}. They stay.", start.rfc3339()));
            }
            starts.push((path, values_start));
        }
        if scope == Scope::Shared || catalog.has_local_mounts()? {
            let subject = if scope == Scope::Shared { "this cluster" } else { "this site's local mounts" };
            let start = self.history.start(&catalog.reader, scope)?;
            starts.push((subject.to_owned(), start.time()));
            match catalog.reader.full_start(scope)? {
                None => gaps.push(format!("The history of {subject} has no configurations yet.")),
                Some(full) if full > start => starts.push((format!("configurations in {subject}"), full.time())),
                Some(_) => {}
            }
        }
        starts.retain(|(_, start)| *start > selection.from);
        gaps.extend(starts.iter().map(|(subject, start)| format!("The history of {subject} begins at {}.", start.rfc3339())));
        Ok(gaps)
    }

    /// Describes the selected jobs that still run: their changes are not in the history yet.
    fn running_jobs(&self, call: &Call<'_>, catalog: &Catalog<'_>, txn: &Txn, selection: &Selection) -> Result<Vec<String>, EngineError> {
        let namespace = &call.mount.namespace;
        let mut descriptions = Vec::new();
        let jobs = self.jobs.requested(&mut txn.fork())?;
        for Job { spec, started_ms, .. } in jobs.into_iter().filter(|job| job.state.is_active() && !job.spec.kind.is_undo()) {
            let is_selected = selection.matches(Stamp::at(Timestamp(started_ms)), &spec.author()) && selection.overlaps(&spec.path);
            if is_selected && catalog.reaches(&spec.path) {
                let (kind, path, id) = (spec.kind.name(), namespace.relative(&spec.path), spec.kind.job_id());
                descriptions.push(format!("The job {kind} of {path} still runs. To stop it: coffer jobs -cancel {id}"));
            }
        }
        Ok(descriptions)
    }
}

fn scopes_of(call: &Call<'_>) -> &'static [Scope] {
    if call.route.writes == WriteScope::Local { &[Scope::Local, Scope::Node] } else { &[Scope::Shared] }
}

fn complete(call: &Call<'_>, path: &str) -> String {
    [&call.mount.namespace.path, path.trim_matches('/')].concat()
}

/// An unset variable of a script must not select everything.
fn criterion(call: &Call<'_>, field: &str) -> Result<Option<String>, EngineError> {
    let text = call.data().text(field)?.filter(|text| !text.trim_matches(['/', ' ']).is_empty());
    if text.is_none() && call.data().0.contains_key(field) {
        return Err(EngineError::Invalid(format!("{field} is empty: omit it, or give it a value")));
    }
    Ok(text)
}

fn time(call: &Call<'_>, field: &str) -> Result<Option<Timestamp>, EngineError> {
    let Some(text) = criterion(call, field)? else { return Ok(None) };
    let time = point_in_time::parse_utc(&text, call.now).map_err(|error| EngineError::Invalid(format!("{field}: {error}")))?;
    Ok(Some(if field == "to" { point_in_time::end_of(&text, time) } else { time }))
}

fn selection(api: &HistoryApi, call: &Call<'_>, default_from: Timestamp) -> Result<Selection, EngineError> {
    let from = time(call, "from")?.unwrap_or(default_from);
    let to = time(call, "to")?.unwrap_or(api.history.now()?);
    if from > to {
        return Err(EngineError::Invalid(format!("from is {}, which is after to, {}", from.rfc3339(), to.rfc3339())));
    }
    Ok(Selection {
        from,
        to,
        path: criterion(call, "path")?.map(|path| complete(call, &path)).unwrap_or_default(),
        accessor: criterion(call, "accessor")?.unwrap_or_default(),
        entity_id: criterion(call, "entity_id")?.unwrap_or_default(),
    })
}

fn cursor<T: Default>(call: &Call<'_>, parse: fn(&str) -> Option<T>) -> Result<T, EngineError> {
    let Some(text) = call.data().text("after")? else { return Ok(T::default()) };
    parse(&text).ok_or_else(|| EngineError::invalid("after must be the field next of the previous page"))
}

fn list(api: &HistoryApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let mut catalog = api.catalog(call, txn)?;
    let selection = selection(api, call, api.history.start(&catalog.reader, Scope::Shared)?.time().min(call.now))?;
    let limit = match call.data().integer("limit")?.map(usize::try_from) {
        None => PAGE_NAMES_MAX,
        Some(Ok(limit @ 1..=PAGE_NAMES_MAX)) => limit,
        Some(_) => return Err(EngineError::Invalid(format!("limit must be between 1 and {PAGE_NAMES_MAX}"))),
    };
    let (changes, next) = history::list_changes(&mut catalog, &selection, cursor(call, Position::parse)?, limit)?;
    let mut gaps = api.gaps(call, &mut catalog, &SCOPES, &selection)?;
    gaps.extend(api.running_jobs(call, &catalog, txn, &selection)?);
    Ok(Reply::json(json!({
        "from": selection.from.rfc3339(),
        "to": selection.to.rfc3339(),
        "changes": changes,
        "gaps": gaps,
        "next": next.map(|next| next.to_string()),
    })))
}

fn undo(api: &HistoryApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    call.data().required_text("from")?;
    let scopes = scopes_of(call);
    let selection = selection(api, call, call.now)?;
    let options = UndoOptions {
        is_dry_run: call.data().flag("dry_run")?.unwrap_or(false),
        is_forced: call.data().flag("force")?.unwrap_or(false),
        includes_undos: call.data().flag("include_undos")?.unwrap_or(false),
        include_credentials: call.data().texts("include_credentials")?.iter().flatten().map(|path| complete(call, path)).collect(),
        mount_paths: mount_paths(api, call)?,
    };
    if call.data().flag("job")? == Some(true) {
        return undo_job::start(api, call, txn, &selection);
    }
    let is_shared = scopes == [Scope::Shared];
    // A page that writes nothing would never meet the fence.
    if is_shared && txn.reader().role().fenced_by().is_some() {
        return Err(EngineError::invalid(REPLACED));
    }
    let mut catalog = api.catalog(call, txn)?;
    api.history.check_time(&catalog.reader, Scope::Shared, selection.from)?;
    let mut gaps = api.gaps(call, &mut catalog, scopes, &selection)?;
    gaps.extend(api.running_jobs(call, &catalog, txn, &selection)?);
    let doubt = api.replication.gate.primary_lease_warning().filter(|_| is_shared);
    gaps.extend(doubt.map(|reason| format!("Another site may have later changes: {reason}.")));
    let page = UndoRun::new(catalog, &selection, &options).run_page(txn, scopes, cursor(call, UndoCursor::parse)?)?;
    Ok(Reply::json(json!({
        "from": selection.from.rfc3339(),
        "to": selection.to.rfc3339(),
        "dry_run": options.is_dry_run,
        "objects": page.objects,
        "unchanged": page.unchanged,
        "hidden": page.hidden,
        "matched_credentials": page.matched_credentials,
        "matched_mounts": page.matched_mounts,
        "gaps": gaps,
        "next": page.next.map(|next| next.to_string()),
    })))
}

fn mount_paths(api: &HistoryApi, call: &Call<'_>) -> Result<BTreeMap<String, String>, EngineError> {
    let namespaces = api.context.namespaces()?;
    let mut paths = BTreeMap::new();
    for (former, new) in call.data().text_map("mount_paths")?.unwrap_or_default() {
        let [former, new] = [former, new].map(|path| complete(call, &path) + "/");
        let [source, target] = [&former, &new].map(|path| MountPath::parse(&namespaces, path));
        check_path(target.path)?;
        let is_valid = !target.path.is_empty() && ApiPath::parse(&new).is_ok_and(|parsed| parsed.as_str() == new);
        if !is_valid || source.class != target.class || target.class == MountClass::Secret && is_reserved(target.path) {
            return Err(EngineError::Invalid(format!("mount_paths: {:?} cannot return at {:?}", source.full(), target.full())));
        }
        for (site, filter) in api.replication.filters.filters()? {
            if scopes_of(call) == [Scope::Shared] && filter.selects_mount(&new) && !filter.selects_mount(&former) {
                let (source, target) = (source.full(), target.full());
                return Err(EngineError::Invalid(format!(
                    "mount_paths: the paths filter of {site:?} excludes {source:?}, but not {target:?}: add that path to the filter first"
                )));
            }
        }
        paths.insert(former, new);
    }
    Ok(paths)
}

fn purge(api: &HistoryApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    call.data().required_text("path")?;
    let selection = selection(api, call, Timestamp(0))?;
    let mut catalog = api.catalog(call, txn)?;
    let page = history::purge(&mut catalog, txn, scopes_of(call), &selection, cursor(call, Position::parse)?)?;
    Ok(Reply::json(json!({
        "matched": page.has_matched,
        "values": page.values,
        "mounts": page.mounts,
        "retained": page.retained,
        "next": page.next.map(|next| next.to_string()),
    })))
}
