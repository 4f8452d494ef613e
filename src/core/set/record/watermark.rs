//! The stored high watermark: the record up to which a log is confirmed. Standbys and the next active node start from it.

use serde::{Deserialize, Serialize};

use crate::base::{LogMark, keys};
use coffer_barrier::{BarrierError, Txn};
use coffer_state_machine::{SyncState, WalLog};
use coffer_storage::ReadView;
use coffer_types::{Generation, Position, WalIndex};

/// The row at [`keys::high_watermark`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HighWatermark {
    pub set: String,
    pub generation: u64,
    pub wal: u64,
    /// Of a former primary with unconfirmed writes: the end of its log, and the hash of its history in hexadecimal.
    pub tail: Option<(u64, String)>,
}

impl HighWatermark {
    /// Reads the row, unless the cluster has joined another set since.
    pub fn read(txn: &mut Txn, log: WalLog) -> Result<Option<Self>, BarrierError> {
        let stored = txn.get_json::<Self>(&keys::high_watermark(log))?;
        let role = txn.reader().role_in(log);
        Ok(stored.filter(|stored| role.set().is_none_or(|set| set.as_str() == stored.set)))
    }

    pub fn mark(&self) -> LogMark {
        LogMark { generation: Generation(self.generation), wal: WalIndex(self.wal) }
    }

    /// The watermark of a primary that is demoted when its log ends at `end`.
    pub fn with_tail(self, end: Position) -> Self {
        Self { tail: (self.wal < end.wal.0).then(|| (end.wal.0, hex::encode(end.history.0))), ..self }
    }

    /// Of a former primary: the end of its unconfirmed writes, while its successor's rows have not replaced them.
    pub fn tail_in(&self, view: &dyn ReadView, log: WalLog) -> Option<LogMark> {
        let ((wal, history), end) = (self.tail.as_ref()?, view.positions().of(log));
        let is_unchanged = view.role_in(log).sync()? == SyncState::Repairing || hex::encode(end.history.0) == *history;
        (end.wal.0 == *wal && is_unchanged).then(|| LogMark { wal: end.wal, ..self.mark() })
    }
}
