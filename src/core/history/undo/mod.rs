//! Undo: restores the objects of selected changes by new writes, one page for each request.
//!
//! Each object is restored in a fork of the request's transaction, which is merged only if the caller is allowed all of its effects. So a
//! dry run takes the same steps. An undo is idempotent: its job continues after an interruption, and any site can repeat it.

mod containers;
mod cursor;
mod handler;
mod job;
mod timeline;

use std::collections::HashSet;

use serde::Serialize;

pub(crate) use cursor::UndoCursor;
pub(crate) use job::UndoJob;

use super::catalog::{Catalog, Handler, Object};
use super::objects::{CoreObject, UndoOptions};
use super::past_view::explain;
use super::reader::Coverage;
use super::selection::{Change, ChangeScan, Selection};
use crate::base::history_keys::{self, Stamp};
use coffer_barrier::Txn;
use coffer_sdk::undo::{Phase, UndoOutcome, UndoReport};
use coffer_sdk::{EngineError, Operation};
use coffer_types::limits::BATCH_BYTES_MAX;
use coffer_types::{RowKey, Scope};
use timeline::{Target, Timelines};

const PAGE_OBJECTS_MAX: usize = 250;
/// A larger object has a page of its own.
const PAGE_BYTES_MAX: usize = BATCH_BYTES_MAX / 8;
/// Leaves capacity for encryption and preconditions.
const OBJECT_BYTES_MAX: usize = BATCH_BYTES_MAX / 8 * 7;

const IN_REPLACEMENT: &str = "its mount has replaced another one, so applications may depend on it";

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
    #[serde(skip_serializing_if = "Option::is_none")]
    name_path: Option<String>,
    action: Action,
    /// Whether all selected changes of the object are undone, apart from revocations and rotations.
    complete: bool,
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

impl UndoPage {
    fn is_empty(&self) -> bool {
        self.objects.is_empty() && self.unchanged == 0 && self.hidden == 0
    }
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
        Self {
            timelines: Timelines::new(catalog.reader.clone(), selection, options.includes_undos),
            catalog,
            selection,
            options,
            visited: HashSet::new(),
        }
    }

    /// Writes the page at `cursor` to `txn`. A page has objects of one rank, so that all of earlier ranks are committed.
    pub fn run_page(mut self, txn: &mut Txn, scopes: &[Scope], cursor: UndoCursor) -> Result<UndoPage, EngineError> {
        let page = self.scan_page(txn, scopes, cursor)?;
        // The first scan usually only finds the first rank. A control group would spend an approval on it.
        match page.next {
            Some(next) if page.is_empty() => self.scan_page(txn, scopes, next),
            _ => Ok(page),
        }
    }

    fn scan_page(&mut self, txn: &mut Txn, scopes: &[Scope], mut cursor: UndoCursor) -> Result<UndoPage, EngineError> {
        self.visited.clear();
        let mut scan = ChangeScan::new(&self.catalog.reader, scopes, self.selection, cursor.position);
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
        page.matched_credentials.extend(self.named_credential(object).map(|path| self.relative(path).to_owned()));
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
        if self.is_transient(object, &change.row)? {
            return Ok(None);
        }
        let has_rotations = object.phase().is_some_and(Phase::has_rotations);
        let mut target = self.timelines.target(&change.row, change.position.stamp, self.options.is_forced, has_rotations)?;
        let mut report = UndoReport::default();
        let outcome = self.restore(object, &change.row, &mut target, fork, &mut report).map_err(explain);
        let is_unchanged = matches!(outcome, Ok(UndoOutcome::Unchanged));
        if is_unchanged && report.notes.is_empty() {
            return Ok(None);
        }
        report.notes.extend(target.interleaved.map(|change| format!("as it was after {change}")));
        let (action, complete, notes) = match (outcome, target.conflict.filter(|_| !is_unchanged || report.is_partial)) {
            (Err(error), _) if !matches!(error, EngineError::Invalid(_) | EngineError::AsFailure(_)) => return Err(error),
            (_, Some(conflict)) => (Action::Kept, false, vec![conflict]),
            (Ok(UndoOutcome::Unchanged), None) => (Action::Kept, !report.is_partial, report.notes),
            (Ok(UndoOutcome::Restored), None) => (Action::Restored, !report.is_partial, report.notes),
            (Ok(UndoOutcome::Deleted), None) => (Action::Deleted, !report.is_partial, report.notes),
            (Ok(UndoOutcome::Kept(reason)), None) => (Action::Kept, false, vec![reason]),
            (Ok(UndoOutcome::Blocked(reason)), None) if self.options.is_dry_run => (Action::Dependent, true, vec![reason]),
            (Ok(UndoOutcome::Blocked(reason)), None) => (Action::Failed, false, vec![reason]),
            (Err(error), None) => (Action::Failed, false, vec![error.to_string()]),
        };
        let name_path = object.name_path.as_ref().map(|path| self.relative(path).to_owned());
        Ok(Some(ObjectResult { path: self.relative(&object.path).to_owned(), name_path, action, complete, notes }))
    }

    fn restore(
        &self,
        object: &Object,
        row: &RowKey,
        target: &mut Target,
        fork: &mut Txn,
        report: &mut UndoReport,
    ) -> Result<UndoOutcome, EngineError> {
        // Earlier changes may have been selected too.
        let horizon = self.catalog.reader.start_of(row.scope, history_keys::partition(&row.path), Coverage::Values)?;
        if horizon > Stamp::at(self.selection.from) {
            return Err(EngineError::Invalid(format!("the byte limit has removed its history before {}", horizon.time().rfc3339())));
        }
        // A guard returns into the retained rows of its mount or namespace, before these do.
        let is_guard = object.phase() == Some(Phase::Guards);
        if self.catalog.is_in_deleted_namespace(object) && !is_guard {
            return Ok(UndoOutcome::Blocked("its namespace is deleted".to_owned()));
        }
        let exists = fork.exists(row)?;
        let outcome = self.run_handler(object, row, target, fork, report)?;
        let operations: &[Operation] = match outcome {
            UndoOutcome::Restored if exists => &[Operation::Update],
            UndoOutcome::Restored => &[Operation::Create, Operation::Update],
            UndoOutcome::Deleted if self.is_in_replacement(object, fork)? => return Ok(UndoOutcome::Kept(IN_REPLACEMENT.to_owned())),
            UndoOutcome::Deleted => &[Operation::Delete],
            _ => return Ok(outcome),
        };
        report.permissions.extend(operations.iter().map(|operation| (*operation, object.path.clone())));
        self.authorize(object, report)?;
        if fork.bytes_written() > OBJECT_BYTES_MAX {
            return Err(EngineError::Invalid(format!("it has {} bytes, the limit of an undo is {OBJECT_BYTES_MAX}", fork.bytes_written())));
        }
        Ok(if object.is_in_disabled_mount && !is_guard { UndoOutcome::Blocked("its mount is disabled".to_owned()) } else { outcome })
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

    /// Returns the entry of `include_credentials` that names the object.
    fn named_credential<'o>(&self, object: &'o Object) -> Option<&'o String> {
        [&object.path].into_iter().chain(&object.name_path).find(|path| self.options.include_credentials.contains(*path))
    }

    fn relative<'p>(&self, path: &'p str) -> &'p str {
        self.catalog.call.mount.namespace.relative(path)
    }
}
