//! Passes each transaction to the history before it is committed.

use std::sync::{Arc, Weak};

use super::NodeContext;
use coffer_barrier::Txn;
use coffer_sdk::EngineError;

/// Records the values that transactions replace.
pub trait ChangeRecorder: Send + Sync {
    /// Adds the history of its writes to `txn`. Returns the history that doesn't fit, as transactions to commit before it.
    ///
    /// # Errors
    /// If storage cannot be read.
    fn record(&self, txn: &mut Txn) -> Result<Vec<Txn>, EngineError>;
}

impl NodeContext {
    /// Connects the history, once.
    pub fn set_recorder(&self, recorder: &Arc<dyn ChangeRecorder>) {
        self.recorder.get_or_init(|| Arc::downgrade(recorder));
    }

    pub(super) fn record_changes(&self, txn: &mut Txn) -> Result<Vec<Txn>, EngineError> {
        if txn.is_read_only() && !txn.has_history_notes() {
            return Ok(Vec::new());
        }
        match self.recorder.get().and_then(Weak::upgrade) {
            Some(recorder) => recorder.record(txn),
            None => Ok(Vec::new()),
        }
    }
}
