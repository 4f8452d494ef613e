//! Rows and keys that a secondary retains: those of the cluster that a DR secondary copies, and former encryption keys.

use super::LocalSite;
use crate::base::keys;
use crate::set::record::{PromotionRecord, RoleRecord};
use coffer_barrier::{BarrierError, Txn, decrypt_value};
use coffer_sdk::EngineError;
use coffer_state_machine::{COPIED, Ciphertext, ReplicationRole, WalLog, copied_key, copied_role, decode_role};
use coffer_types::{KeyPrefix, RowKey, Scope, Secret};

impl LocalSite {
    /// Stores all keys that this cluster has as former keys. The primary's keyring may lack some, after a promotion or a restore, and local
    /// rows and diverged writes are encrypted with them.
    pub fn retain_keys(&self, txn: &mut Txn) -> Result<(), EngineError> {
        let barrier_keys = self.ctx.keys().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        txn.put_raw(keys::former_keys(), barrier_keys.former_keys_row(&barrier_keys.keyring, self.ctx.entropy.as_ref()).into());
        Ok(())
    }

    pub fn copied_performance_role(&self) -> Result<ReplicationRole, EngineError> {
        Ok(match self.ctx.store.get(&copied_role()).map_err(BarrierError::from)? {
            Some(stored) => decode_role(&stored.value).map_err(|_| BarrierError::Damaged(copied_role()))?,
            None => self.ctx.store.role(),
        })
    }

    pub fn forget_copied_rows(&self, txn: &mut Txn) -> Result<(), EngineError> {
        // The copied cluster may have encrypted values with keys that it had before it followed a performance primary.
        self.retain_keys(txn)?;
        for path in self.ctx.store.reader().list(&KeyPrefix::new(Scope::Node, COPIED), None, usize::MAX).map_err(BarrierError::from)? {
            txn.delete(RowKey::node(path));
        }
        txn.delete(copied_role());
        txn.delete(keys::dr_operation_token());
        Ok(())
    }

    /// Copied rows of the primary, with their original keys.
    pub fn copied_rows(&self) -> Result<Vec<(RowKey, Ciphertext)>, EngineError> {
        let reader = self.ctx.store.reader();
        let mut rows = Vec::new();
        for path in reader.list(&KeyPrefix::new(Scope::Node, COPIED), None, usize::MAX).map_err(BarrierError::from)? {
            let original = RowKey::node(&path[COPIED.len()..]);
            rows.extend(reader.get(&RowKey::node(path)).map_err(BarrierError::from)?.map(|stored| (original, stored.value)));
        }
        Ok(rows)
    }

    /// The copied row of the primary with the original key `key`.
    pub fn copied<T: serde::de::DeserializeOwned>(&self, key: &RowKey) -> Result<Option<T>, EngineError> {
        let copy = copied_key(key).unwrap_or_else(|| key.clone());
        let Some(stored) = self.ctx.store.get(&copy).map_err(BarrierError::from)? else { return Ok(None) };
        let value = self.decrypt(key, &stored.value)?;
        Ok(Some(serde_json::from_slice(value.expose()).map_err(|_| BarrierError::Damaged(copy))?))
    }

    pub fn decrypt(&self, key: &RowKey, value: &[u8]) -> Result<Secret<Vec<u8>>, EngineError> {
        let barrier_keys = self.ctx.keys().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        Ok(decrypt_value(&barrier_keys.keyring, key, value)?)
    }

    /// Promotions that the copied DR primary knows. A demoted cluster that has followed none knows them itself.
    pub fn copied_promotions(&self) -> Result<Vec<PromotionRecord>, EngineError> {
        let copied: Option<RoleRecord> = self.copied(&keys::replication_role(WalLog::Dr))?;
        let record = copied.map_or_else(|| self.role_record(), Ok)?;
        Ok(record.promotions)
    }
}
