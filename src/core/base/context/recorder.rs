//! Passes each transaction to the history and to secrets sync before it is committed.

use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;

use super::NodeContext;
use coffer_barrier::Txn;
use coffer_sdk::EngineError;

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Each write holds the current token from before its recorders run until its outcome is known.
#[derive(Default)]
pub(super) struct RunningWrites {
    current: ArcSwap<()>,
    earlier: Mutex<Vec<Weak<()>>>,
}

impl RunningWrites {
    pub fn enter(&self) -> Arc<()> {
        self.current.load_full()
    }
}

/// Records the changes of transactions.
pub trait ChangeRecorder: Send + Sync {
    /// Adds rows about its writes to `txn`. Returns those that don't fit, as transactions to commit before it.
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

    /// Connects secrets sync, once.
    pub fn set_marker(&self, marker: &Arc<dyn ChangeRecorder>) {
        self.marker.get_or_init(|| Arc::downgrade(marker));
    }

    /// Waits for the writes that have passed the recorders before this call. Delays no write.
    pub(crate) async fn wait_for_earlier_writes(&self) {
        let tokens = {
            let mut earlier = self.running_writes.earlier.lock();
            earlier.retain(|token| token.strong_count() > 0);
            earlier.push(Arc::downgrade(&self.running_writes.current.swap(Arc::new(()))));
            earlier.clone()
        };
        while tokens.iter().any(|token| token.strong_count() > 0) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    pub(super) fn record_changes(&self, txn: &mut Txn) -> Result<Vec<Txn>, EngineError> {
        if txn.is_read_only() && !txn.has_history_notes() {
            return Ok(Vec::new());
        }
        let mut write_ahead = Vec::new();
        for recorder in [&self.marker, &self.recorder].into_iter().filter_map(|recorder| recorder.get()?.upgrade()) {
            write_ahead.extend(recorder.record(txn)?);
        }
        Ok(write_ahead)
    }
}
