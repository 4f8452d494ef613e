//! Writes that a hand-over sets aside on the cluster that receives it.

use super::set_aside::diverged_row;
use super::{Divergence, LeftRow};
use crate::base::keys;
use crate::set::record::PromotionRecord;
use coffer_barrier::{Txn, encrypt_value};
use coffer_sdk::EngineError;
use coffer_state_machine::Op;
use coffer_types::{RowKey, Secret};

/// Values by API path and row.
pub(super) type Writes = Vec<(String, RowKey, Option<Secret<Vec<u8>>>)>;

impl Divergence {
    /// Lists `writes` as diverged writes of this cluster, whose history is the one of `summary`.
    pub(super) fn set_aside_in(&self, txn: &mut Txn, writes: Writes, summary: LeftRow) -> Result<(), EngineError> {
        if writes.is_empty() {
            return Ok(());
        }
        let keyring = self.held()?;
        let now = self.ctx.now();
        let positions = txn.reader().positions();
        let history = format!("hand-over-{}-{}", now.0, hex::encode(coffer_crypto::entropy::random::<4>(self.ctx.entropy.as_ref())));
        txn.put_json(keys::abandoned_history(&history), &LeftRow { writes: writes.len() as u64, at_ms: now.0, ..summary });
        for (path, key, value) in writes {
            let op = match value {
                Some(value) => Op::Put { value: encrypt_value(&keyring, self.ctx.entropy.as_ref(), &key, value.expose()), key },
                None => Op::Delete { key },
            };
            let (key, value) = diverged_row(&path, &history, positions.performance.wal, now, op);
            txn.put_raw(key, value);
        }
        Ok(())
    }

    /// Keeps the values that `force` replaces in `txn`.
    pub(super) fn set_aside_replaced(&self, txn: &mut Txn, writes: Writes) -> Result<(), EngineError> {
        let position = txn.reader().positions().performance;
        let parted = PromotionRecord { wal: position.wal.0, ..PromotionRecord::default() };
        self.set_aside_in(txn, writes, LeftRow { parted, parted_history: hex::encode(position.history.0), ..LeftRow::default() })
    }
}
