//! History: the former values of declared rows, with the time and the caller of each change. Serves reads at an earlier time, and undo.
//!
//! History consists of ordinary rows, which are committed with their change. So it is replicated, compared and filtered like other rows.
//! A former value states that a row had this value before a stamp. The value at a time is the first former value after it, or else the
//! present one.
//!
//! Not here: row keys (`base::history_keys`), how engines restore their objects (`coffer_sdk::undo`), the API (`api::history`).

mod catalog;
mod config;
mod listing;
mod objects;
mod past_view;
mod purge;
mod reader;
mod recorder;
mod retention;
mod rows;
mod selection;
#[cfg(test)]
mod tests;
mod undo;

use std::sync::Arc;

pub(crate) use catalog::{Catalog, Shortening};
pub(crate) use config::HistoryConfig;
pub(crate) use listing::list_changes;
pub(crate) use objects::UndoOptions;
pub(crate) use past_view::explain;
pub(crate) use purge::purge;
pub(crate) use reader::{HistoryReader, Retention};
pub(crate) use retention::history_retention;
pub(crate) use selection::{Position, Selection};
pub(crate) use undo::{UndoCursor, UndoJob, UndoRun};

use crate::base::{NodeContext, RowValue, WriteError, history_keys};
use crate::mounts::MountTable;
use coffer_barrier::Txn;
use coffer_sdk::EngineError;
use coffer_types::Scope;
use recorder::StampClock;
use retention::Usage;

/// The scopes that have history.
pub(crate) const SCOPES: [Scope; 3] = [Scope::Shared, Scope::Local, Scope::Node];

/// The history of this cluster.
pub struct History {
    ctx: Arc<NodeContext>,
    mounts: Arc<MountTable>,
    config: RowValue<HistoryConfig>,
    clock: StampClock,
    usage: Usage,
}

impl History {
    /// Creates the history, and makes it the recorder of `ctx`.
    pub(crate) fn new(ctx: Arc<NodeContext>, mounts: Arc<MountTable>) -> Arc<Self> {
        let config = RowValue::new(&ctx.caches, "history", [history_keys::config().into()]);
        let history = Arc::new(Self { ctx, mounts, config, clock: StampClock::default(), usage: Usage::default() });
        history.ctx.set_recorder(&(history.clone() as _));
        history
    }

    fn begin(&self) -> Result<Txn, WriteError> {
        Ok(self.ctx.begin()?)
    }

    pub(crate) fn reader(&self, txn: &Txn) -> Result<HistoryReader, EngineError> {
        HistoryReader::new(&self.ctx, txn)
    }
}
