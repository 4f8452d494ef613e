//! Encrypts diverged writes again when this cluster adopts the keys of another set, so that they stay readable.

use super::Divergence;
use crate::base::keys;
use coffer_barrier::{BarrierError, Keyring, decrypt_value, encrypt_value};
use coffer_sdk::EngineError;
use coffer_state_machine::{Op, WalRecord, decode_record, encode_record};
use coffer_types::RowKey;
use coffer_types::limits::BATCH_BYTES_MAX;

/// Maximum size of these rows, in bytes: adopting keys is one entry with other contents as well.
const BYTES_MAX: usize = BATCH_BYTES_MAX / 2;
const TOO_MUCH: &str = "this cluster keeps many writes that its last primary lacked, more than can be taken along: hand them over, or export and \
                        discard them, first (sys/replication/performance/divergence)";

impl Divergence {
    /// Returns the rows, encrypted with `new` instead of `old`.
    ///
    /// # Errors
    /// If there are too many rows, or one cannot be read.
    pub fn reencrypt(&self, old: &Keyring, new: &Keyring) -> Result<Vec<Op>, EngineError> {
        let reader = self.ctx.store.reader();
        let mut ops = Vec::new();
        let mut bytes = 0;
        for name in reader.list(&keys::diverged(), None, usize::MAX).map_err(BarrierError::from)? {
            let key = RowKey::node(name);
            let Some(stored) = reader.get(&key).map_err(BarrierError::from)? else { continue };
            bytes += key.path.len() + stored.value.len();
            if bytes > BYTES_MAX {
                return Err(EngineError::invalid(TOO_MUCH));
            }
            let WalRecord { wal, at, ops: written } = decode_record(&stored.value).map_err(|_| BarrierError::Damaged(key.clone()))?;
            let again = written.into_iter().map(|op| match op {
                Op::Put { key, value } => {
                    let plain = decrypt_value(old, &key, &value)?;
                    Ok(Op::Put { value: encrypt_value(new, self.ctx.entropy.as_ref(), &key, plain.expose()), key })
                }
                Op::Delete { key } => Ok(Op::Delete { key }),
            });
            let again = again.collect::<Result<Vec<Op>, BarrierError>>()?;
            ops.push(Op::Put { key, value: encode_record(&WalRecord { wal, at, ops: again }) });
        }
        Ok(ops)
    }
}
