//! Undo: restores the objects of selected changes by new writes, one page for each request.
//!
//! Each object is restored in a fork of the request's transaction, which is merged only if the caller is allowed all of its effects. So a
//! dry run takes the same steps. An undo is idempotent: after an interruption, it is repeated at any site.

mod cursor;
mod timeline;

use std::collections::HashSet;

use serde::Serialize;

pub(crate) use cursor::UndoCursor;

use super::catalog::{Catalog, Handler, Object};
use super::objects::{CoreObject, CoreUndo, UndoOptions, engine_row_kind};
use super::past_view::explain;
use super::selection::{Change, ChangeScan, Selection};
use crate::base::history_keys::{self, Stamp};
use coffer_barrier::Txn;
use coffer_sdk::undo::{Phase, Undo, UndoOutcome, UndoReport};
use coffer_sdk::{EngineError, Operation};
use coffer_types::limits::BATCH_BYTES_MAX;
use coffer_types::{RowKey, Scope};
use timeline::{Target, Timelines};

const PAGE_OBJECTS_MAX: usize = 250;
/// A larger object has a page of its own.
const PAGE_BYTES_MAX: usize = BATCH_BYTES_MAX / 8;
/// Leaves capacity for encryption and preconditions.
const OBJECT_BYTES_MAX: usize = BATCH_BYTES_MAX / 8 * 7;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Action {
    Restored,
    Deleted,
    /// Left as it is on purpose.
    Kept,
    /// In a dry run: restored if another object is.
    Dependent,
    Failed,
}

#[derive(Debug, Serialize)]
pub(crate) struct ObjectResult {
    path: String,
    action: Action,
    notes: Vec<String>,
}

#[derive(Debug, Default)]
pub(crate) struct UndoPage {
    pub objects: Vec<ObjectResult>,
    /// Objects that have their former state already.
    pub unchanged: usize,
    /// Objects that the caller may not read.
    pub hidden: usize,
    /// The paths in `include_credentials` that name an object of this page.
    pub matched_credentials: Vec<String>,
    /// The former paths in `mount_paths` that name a disabled or restored mount of this page.
    pub matched_mounts: Vec<String>,
    pub next: Option<UndoCursor>,
}

/// One request of an undo.
pub(crate) struct UndoRun<'a> {
    catalog: Catalog<'a>,
    selection: &'a Selection,
    options: &'a UndoOptions,
    timelines: Timelines<'a>,
    visited: HashSet<RowKey>,
}

impl<'a> UndoRun<'a> {
    pub fn new(catalog: Catalog<'a>, selection: &'a Selection, options: &'a UndoOptions) -> Self {
        Self { timelines: Timelines::new(catalog.reader.clone(), selection), catalog, selection, options, visited: HashSet::new() }
    }

    /// Writes the page at `cursor` to `txn`. A page has objects of one rank, so that all of earlier ranks are committed.
    pub fn run_page(mut self, txn: &mut Txn, scope: Scope, mut cursor: UndoCursor) -> Result<UndoPage, EngineError> {
        let scopes = [scope];
        let mut scan = ChangeScan::new(&self.catalog.reader, &scopes, self.selection, cursor.position);
        let mut page = UndoPage::default();
        let mut writes = txn.fork();
        let mut postponed = None;
        while page.objects.len() + page.unchanged < PAGE_OBJECTS_MAX
            && let Some(change) = scan.next_change()?
        {
            let Some(object) = self.select(&change, &mut cursor)? else { continue };
            if !self.catalog.is_visible(&object) {
                page.hidden += 1;
                continue;
            }
            self.record_matched_options(&object, &mut page);
            let mut fork = txn.fork();
            let result = self.undo_object(&object, &change, &mut fork)?;
            let is_full = !writes.is_read_only() && writes.bytes_written() + fork.bytes_written() > PAGE_BYTES_MAX;
            if is_full || writes.invalidates(&fork) {
                postponed = Some(change.position);
                break;
            }
            let Some(result) = result else {
                page.unchanged += 1;
                continue;
            };
            if matches!(result.action, Action::Restored | Action::Deleted) && !self.options.is_dry_run {
                writes.merge(fork);
            }
            page.objects.push(result);
        }
        txn.merge(writes);
        txn.history_notes().undo_id = Some(self.timelines.undo_id);
        Ok(UndoPage { next: cursor.advance(postponed.or(scan.position())), ..page })
    }

    /// Returns the object of `change`, if the undo handles it at this change and in this scan.
    fn select(&mut self, change: &Change, cursor: &mut UndoCursor) -> Result<Option<Object>, EngineError> {
        let Some(kind) = change.kind.filter(|_| !self.visited.contains(&change.row)) else { return Ok(None) };
        let Some(object) = self.catalog.object(&change.row)?.filter(|object| object.is_below(&self.selection.path)) else {
            return Ok(None);
        };
        if !cursor::rank(&object, kind).is_some_and(|rank| cursor.visit(rank)) {
            return Ok(None);
        }
        let first = self.timelines.first_selected(&change.row)?;
        if first <= Some(change.position.stamp) {
            self.visited.insert(change.row.clone());
        }
        Ok((first == Some(change.position.stamp)).then_some(object))
    }

    fn record_matched_options(&self, object: &Object, page: &mut UndoPage) {
        if self.options.include_credentials.contains(&object.path) {
            page.matched_credentials.push(self.relative(&object.path).to_owned());
        }
        let Some((path, new_path)) = object.short_path.as_ref().and_then(|path| self.options.mount_paths.get_key_value(path)) else {
            return;
        };
        let is_matched = match object.handler {
            Handler::Core(_, CoreObject::MountTombstone) => true,
            // An undo that is repeated has removed the tombstone.
            Handler::Core(_, CoreObject::Mount) => self.catalog.has_restored_mount_at(new_path),
            _ => false,
        };
        if is_matched {
            page.matched_mounts.push(self.relative(path).trim_end_matches('/').to_owned());
        }
    }

    /// Returns `None` if the object has its former state.
    fn undo_object(&mut self, object: &Object, change: &Change, fork: &mut Txn) -> Result<Option<ObjectResult>, EngineError> {
        let target = self.timelines.target(&change.row, change.position.stamp, self.options.is_forced)?;
        let mut report = UndoReport::default();
        let outcome = self.restore(object, &change.row, &target, fork, &mut report).map_err(explain);
        if matches!(outcome, Ok(UndoOutcome::Unchanged)) && report.notes.is_empty() {
            return Ok(None);
        }
        report.notes.extend(target.interleaved.map(|change| format!("as it was after {change}")));
        let (action, notes) = match (outcome, target.conflict) {
            (Err(error), _) if !matches!(error, EngineError::Invalid(_) | EngineError::AsFailure(_)) => return Err(error),
            (_, Some(conflict)) => (Action::Kept, vec![conflict]),
            (Ok(UndoOutcome::Unchanged), None) => (Action::Kept, report.notes),
            (Ok(UndoOutcome::Restored), None) => (Action::Restored, report.notes),
            (Ok(UndoOutcome::Deleted), None) => (Action::Deleted, report.notes),
            (Ok(UndoOutcome::Kept(reason)), None) => (Action::Kept, vec![reason]),
            (Ok(UndoOutcome::Blocked(reason)), None) if self.options.is_dry_run => (Action::Dependent, vec![reason]),
            (Ok(UndoOutcome::Blocked(reason)), None) => (Action::Failed, vec![reason]),
            (Err(error), None) => (Action::Failed, vec![error.to_string()]),
        };
        Ok(Some(ObjectResult { path: self.relative(&object.path).to_owned(), action, notes }))
    }

    fn restore(
        &self,
        object: &Object,
        row: &RowKey,
        target: &Target,
        fork: &mut Txn,
        report: &mut UndoReport,
    ) -> Result<UndoOutcome, EngineError> {
        // Earlier changes may have been selected too.
        if let Some(horizon) = self.catalog.reader.horizon(row.scope, history_keys::partition(&row.path))?
            && horizon > Stamp::at(self.selection.from)
        {
            return Err(EngineError::Invalid(format!("the byte limit has removed its history before {}", horizon.time().rfc3339())));
        }
        if self.catalog.is_in_deleted_namespace(object) {
            return Ok(UndoOutcome::Blocked("its namespace is deleted".to_owned()));
        }
        let exists = fork.exists(row)?;
        let outcome = self.run_handler(object, row, target, fork, report)?;
        let operations: &[Operation] = match outcome {
            UndoOutcome::Restored if exists => &[Operation::Update],
            UndoOutcome::Restored => &[Operation::Create, Operation::Update],
            UndoOutcome::Deleted => &[Operation::Delete],
            _ => return Ok(outcome),
        };
        report.permissions.extend(operations.iter().map(|operation| (*operation, object.path.clone())));
        self.authorize(object, report)?;
        if fork.bytes_written() > OBJECT_BYTES_MAX {
            return Err(EngineError::Invalid(format!("it has {} bytes, the limit of an undo is {OBJECT_BYTES_MAX}", fork.bytes_written())));
        }
        Ok(if object.is_in_disabled_mount { UndoOutcome::Blocked("its mount is disabled".to_owned()) } else { outcome })
    }

    fn authorize(&self, object: &Object, report: &UndoReport) -> Result<(), EngineError> {
        if self.catalog.controls_recovery(object) {
            return Err(EngineError::invalid("permission denied: a control group applies to its recovery"));
        }
        match report.permissions.iter().find(|(operation, path)| !self.catalog.allows(object, *operation, path)) {
            Some((operation, path)) => Err(EngineError::Invalid(format!(
                "permission denied: requires {} on {}, without a control group or limits on parameters",
                operation.name(),
                self.relative(path)
            ))),
            None => Ok(()),
        }
    }

    fn run_handler(
        &self,
        object: &Object,
        row: &RowKey,
        target: &Target,
        current: &mut Txn,
        report: &mut UndoReport,
    ) -> Result<UndoOutcome, EngineError> {
        let Catalog { history, call, reader, .. } = &self.catalog;
        let engine = if let Handler::Engine(.., mounted) = &object.handler { mounted.engine() } else { None };
        let (rows, local) = engine.map(|(kind, _)| (kind.history, kind.local)).unwrap_or_default();
        let former = &mut history.begin_before(current, target.before, rows)?;
        let latest = &mut if current.exists(row)? { current.fork() } else { history.begin_before(current, target.last, rows)? };
        let first_stamp = history.start(reader, row.scope)?.max(Stamp::at(self.selection.from));
        let time = target.before.time();
        let includes_credentials = self.options.include_credentials.contains(&object.path);
        match &object.handler {
            Handler::Core(_, kind) => kind.undo(&mut CoreUndo {
                call,
                options: self.options,
                mounts: &history.mounts,
                reader,
                namespace: &object.namespace,
                row,
                time,
                initial: &mut history.begin_before(current, first_stamp, rows)?,
                former,
                latest,
                current,
                includes_credentials,
                report,
            }),
            Handler::Engine(phase, undo, mounted) => {
                let mount = &mounted.mount;
                let deletions = if *phase == Phase::Keys { reader.deletions(row, target.before)? } else { Vec::new() };
                let mut views =
                    deletions.into_iter().map(|stamp| history.begin_before(current, stamp, rows)).collect::<Result<Vec<_>, _>>()?;
                let deleted = views.iter_mut().map(|txn| txn.storage(&mount.id, mount.scope, local)).collect();
                let [former, latest, current] = [former, latest, current].map(|txn| txn.storage(&mount.id, mount.scope, local));
                let name = engine_row_kind(rows, &row.path).map_or("", |(_, name)| name);
                let row = &row.path[history_keys::partition(&row.path).len()..];
                undo(&mut Undo { call, mount, row, name, time, former, latest, deleted, current, includes_credentials, report })
            }
            Handler::None => Ok(UndoOutcome::Unchanged),
        }
    }

    fn relative<'p>(&self, path: &'p str) -> &'p str {
        self.catalog.call.mount.namespace.relative(path)
    }
}
