//! Runs the undo function of one object, on the views that it compares.

use super::UndoRun;
use super::timeline::Target;
use crate::base::history_keys::{self, Stamp};
use crate::history::History;
use crate::history::catalog::{Catalog, Handler, Object};
use crate::history::objects::CoreUndo;
use crate::history::objects::kinds::{core_row_kind, engine_row_kind};
use crate::history::reader::HistoryReader;
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::undo::{Phase, StateVisitor, Timeline, Undo, UndoOutcome, UndoReport};
use coffer_sdk::{EngineError, EngineKind, Mount};
use coffer_storage::StorageError;
use coffer_types::RowKey;

/// The states of one mount from `since` on.
struct MountTimeline<'a> {
    history: &'a History,
    reader: &'a HistoryReader,
    present: Txn,
    mount: &'a Mount,
    kind: &'a EngineKind,
    since: Stamp,
}

impl Timeline for MountTimeline<'_> {
    fn visit(&self, row: &str, visitor: &mut StateVisitor<'_>) -> Result<(), EngineError> {
        let Self { mount, kind, .. } = self;
        let mut visit = |mut txn: Txn| match visitor(&mut txn.storage(&mount.id, mount.scope, kind.local)) {
            Err(EngineError::Barrier(BarrierError::Storage(StorageError::NotRetained(_)))) => Ok(false),
            visited => visited,
        };
        if visit(self.present.fork())? {
            return Ok(());
        }
        let key = RowKey::new(mount.scope, format!("{}/{row}", mount.id));
        for stamp in self.reader.stamps(&key, self.since)?.into_iter().rev() {
            if visit(self.history.begin_for_undo(&self.present, stamp, kind.history)?)? {
                break;
            }
        }
        Ok(())
    }
}

impl UndoRun<'_> {
    /// Starts a transaction on the state before all selected changes.
    pub(super) fn begin_initial(&self, txn: &Txn, row: &RowKey) -> Result<Txn, EngineError> {
        let Catalog { history, reader, .. } = &self.catalog;
        history.begin_for_undo(txn, history.start(reader, row.scope)?.max(Stamp::at(self.selection.from)), &[])
    }

    /// Removes the conflict from `target` if the function has kept the later changes of others.
    pub(super) fn run_handler(
        &self,
        object: &Object,
        row: &RowKey,
        target: &mut Target,
        current: &mut Txn,
        report: &mut UndoReport,
    ) -> Result<UndoOutcome, EngineError> {
        let Catalog { history, call, reader, .. } = &self.catalog;
        let engine = if let Handler::Engine(.., mounted) = &object.handler { mounted.engine() } else { None };
        let rows = engine.map(|(kind, _)| kind.history).unwrap_or_default();
        let former = &mut history.begin_for_undo(current, target.before, rows)?;
        let latest = &mut if current.exists(row)? { current.fork() } else { history.begin_for_undo(current, target.last, rows)? };
        let time = target.before.time();
        let includes_credentials = self.named_credential(object).is_some();
        let mut damaged = target.first_conflict.map(|stamp| history.begin_for_undo(current, stamp, rows)).transpose()?;
        let (outcome, has_conflict) = match (&object.handler, engine) {
            (Handler::Core(_, kind), _) => {
                let mut undo = CoreUndo {
                    call,
                    options: self.options,
                    mounts: &history.mounts,
                    reader,
                    namespace: &object.namespace,
                    row,
                    name: core_row_kind(row.scope, &row.path).map_or("", |(_, name)| name),
                    time,
                    initial: &mut self.begin_initial(current, row)?,
                    former,
                    damaged: damaged.as_mut(),
                    latest,
                    current,
                    includes_credentials,
                    report,
                };
                (kind.undo(&mut undo), undo.damaged.is_some())
            }
            (Handler::Engine(phase, restore, mounted), Some((kind, backend))) => {
                let mount = &mounted.mount;
                let timeline = &MountTimeline { history, reader, present: current.fork(), mount, kind, since: target.before };
                let deletions = if *phase == Phase::Keys { reader.deletions(row, target.before)? } else { Vec::new() };
                let mut views =
                    deletions.into_iter().map(|stamp| history.begin_for_undo(current, stamp, rows)).collect::<Result<Vec<_>, _>>()?;
                let deleted = views.iter_mut().map(|txn| txn.storage(&mount.id, mount.scope, kind.local)).collect();
                let [former, latest, current] = [former, latest, current].map(|txn| txn.storage(&mount.id, mount.scope, kind.local));
                let mut undo = Undo {
                    call,
                    mount,
                    engine: backend.engine(),
                    row: &row.path[history_keys::partition(&row.path).len()..],
                    name: engine_row_kind(rows, &row.path).map_or("", |(_, name)| name),
                    time,
                    former,
                    latest,
                    damaged: damaged.as_mut().map(|txn| txn.storage(&mount.id, mount.scope, kind.local)),
                    deleted,
                    timeline,
                    current,
                    includes_credentials,
                    report,
                };
                (restore(&mut undo), undo.damaged.is_some())
            }
            _ => return Ok(UndoOutcome::Unchanged),
        };
        if !has_conflict {
            target.conflict = None;
        }
        outcome
    }
}
