//! Role changes of a DR secondary: promotion takes over the rows that describe the role of the copied cluster.

use crate::base::cluster_identity::ClusterIdentity;
use crate::base::keys;
use crate::replication::failover::promotions::PromotionRecord;
use crate::replication::record::{Promotion, RoleRecord};
use crate::replication::{Replication, primary};
use coffer_barrier::{BarrierError, Txn, decrypt_value};
use coffer_crypto::cert::ClusterCa;
use coffer_sdk::EngineError;
use coffer_state_machine::{COPIED, Ciphertext, ReplicationRole, WalLog, copied_key, copied_role, decode_role, encode_role};
use coffer_types::{Generation, KeyPrefix, RowKey, Scope, Secret};

/// Reports whether a promoted cluster takes over the row: certificates and rows of performance secondaries, diverged writes, and schedules
/// of snapshots. All others describe the copied cluster itself.
fn is_taken_over(key: &RowKey) -> bool {
    let rows = [keys::secondaries(WalLog::Performance), keys::diverged(), keys::abandoned_histories(), keys::auto_snapshots()];
    rows.iter().any(|rows| rows.contains(key))
}

impl Replication {
    /// Makes this DR primary a DR secondary. Its role in performance replication waits for the next promotion.
    pub(in crate::replication) async fn demote_dr(&self, role: ReplicationRole, record: &RoleRecord) -> Result<(), EngineError> {
        let waiting = encode_role(&self.ctx.store.role());
        let keep = |txn: &mut Txn| {
            txn.put_raw(copied_role(), waiting.into());
            Ok(())
        };
        self.change_roles(role, Some(ReplicationRole::Alone), record, keep).await.map(|_| ())
    }

    /// Makes this DR secondary a cluster without replication.
    pub(in crate::replication) async fn disable_dr_copy(&self) -> Result<(), EngineError> {
        let forget = |txn: &mut Txn| self.forget_copied_rows(txn);
        let alone = ReplicationRole::Alone;
        self.change_roles(alone.clone(), Some(alone), &RoleRecord::default(), forget).await.map(|_| ())
    }

    /// Makes this DR secondary the DR primary, in the role that the copied cluster has in performance replication.
    pub(in crate::replication) async fn take_over(
        &self,
        role: ReplicationRole,
        mut record: RoleRecord,
        performance: &Self,
    ) -> Result<(), EngineError> {
        record.promotions = self.copied_promotions()?;
        let (performance_role, performance_record) = self.performance_role(&record)?;
        let rows = |txn: &mut Txn| {
            txn.put(keys::replication_role(WalLog::Performance), performance_record.row());
            self.take_over_authority(txn)?;
            let stored: Vec<(RowKey, Ciphertext)> = self.copied_rows()?.into_iter().filter(|(key, _)| is_taken_over(key)).collect();
            if !stored.is_empty() {
                // Those of an earlier time as the primary: the copied rows are newer.
                primary::forget_secondaries(txn, WalLog::Performance)?;
            }
            for (key, value) in stored {
                // Diverged writes are records, which contain encrypted values.
                if keys::diverged().contains(&key) {
                    txn.put_raw(key, value);
                } else {
                    txn.put(key.clone(), self.decrypt(&key, &value)?);
                }
            }
            primary::forget_secondaries(txn, WalLog::Dr)?;
            self.forget_copied_rows(txn)
        };
        let positions = self.change_roles(role.clone(), Some(performance_role), &record, rows).await?;
        // The promotion itself is a record.
        let wal = positions.dr.wal.0.saturating_sub(1);
        let cluster_id = ClusterIdentity::of(&self.ctx).map(|identity| identity.id).unwrap_or_default();
        let promoted = PromotionRecord { generation: role.generation().0, cluster_id, wal };
        let exact = self.change_record(|_, record| {
            record.promotions.push(promoted.clone());
            if let Some(promotion) = &mut record.promotion {
                (promotion.wal, promotion.revision) = (wal, Some(0));
            }
            Ok(())
        });
        if let Err(error) = exact.await {
            tracing::warn!(%error, "failed to store the position of the promotion: the replaced cluster cannot count its own writes");
        }
        if let Err(error) = performance.tell_promotion(Some(positions.performance.wal)).await {
            tracing::warn!(%error, "failed to store the promotion in performance replication, the next active node retries");
        }
        Ok(())
    }

    /// The role of the copied cluster in performance replication, and the row that describes it. A primary begins a later generation, so
    /// that the replaced cluster can't ship to performance secondaries any more.
    fn performance_role(&self, record: &RoleRecord) -> Result<(ReplicationRole, RoleRecord), EngineError> {
        let role = match self.ctx.store.get(&copied_role()).map_err(BarrierError::from)? {
            Some(stored) => decode_role(&stored.value).map_err(|_| BarrierError::Damaged(copied_role()))?,
            None => self.ctx.store.role(),
        };
        let copied: Option<RoleRecord> = self.copied(&keys::replication_role(WalLog::Performance))?;
        let mut performance = match copied {
            Some(copied) => copied,
            None => RoleRecord::read(&mut self.begin()?, WalLog::Performance)?,
        };
        let ReplicationRole::Primary { set, generation, fenced_by: None } = role else { return Ok((role, performance)) };
        let generation = Generation(generation.0 + 1);
        let wal = self.ctx.store.positions().performance.wal.0;
        performance.promotion = record.promotion.clone().map(|dr| Promotion { generation: generation.0, wal, revision: None, ..dr });
        performance.primary_cluster_addr.clone_from(&record.primary_cluster_addr);
        Ok((ReplicationRole::Primary { set, generation, fenced_by: None }, performance))
    }

    /// Takes over the copied certificate authority, which performance secondaries trust. Nodes trust the former one too.
    fn take_over_authority(&self, txn: &mut Txn) -> Result<(), EngineError> {
        let key = keys::cluster_ca();
        let Some(copied) = self.copied::<ClusterCa>(&key)? else { return Ok(()) };
        let own: Option<ClusterCa> = txn.get_json(&key)?;
        txn.put_json(key, &own.map_or_else(|| copied.clone(), |own| copied.also_trusting(&own.trusted())));
        Ok(())
    }

    fn forget_copied_rows(&self, txn: &mut Txn) -> Result<(), EngineError> {
        let held = self.ctx.keys().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        // The copied cluster may have encrypted values with keys that it had before it followed a performance primary.
        txn.put_raw(keys::former_keys(), held.keyring.encrypt_with_former_keys(&held.root.cipher, self.ctx.entropy.as_ref()).into());
        for path in self.ctx.store.reader().list(&KeyPrefix::new(Scope::Node, COPIED), None, usize::MAX).map_err(BarrierError::from)? {
            txn.delete(RowKey::node(path));
        }
        txn.delete(copied_role());
        txn.delete(keys::dr_operation_token());
        Ok(())
    }

    /// Copied rows of the primary, with their original keys.
    fn copied_rows(&self) -> Result<Vec<(RowKey, Ciphertext)>, EngineError> {
        let reader = self.ctx.store.reader();
        let mut rows = Vec::new();
        for path in reader.list(&KeyPrefix::new(Scope::Node, COPIED), None, usize::MAX).map_err(BarrierError::from)? {
            let original = RowKey::node(&path[COPIED.len()..]);
            rows.extend(reader.get(&RowKey::node(path)).map_err(BarrierError::from)?.map(|stored| (original, stored.value)));
        }
        Ok(rows)
    }

    /// The copied row of the primary with the original key `key`.
    fn copied<T: serde::de::DeserializeOwned>(&self, key: &RowKey) -> Result<Option<T>, EngineError> {
        let copy = copied_key(key).unwrap_or_else(|| key.clone());
        let Some(stored) = self.ctx.store.get(&copy).map_err(BarrierError::from)? else { return Ok(None) };
        let value = self.decrypt(key, &stored.value)?;
        Ok(Some(serde_json::from_slice(value.expose()).map_err(|_| BarrierError::Damaged(copy))?))
    }

    fn decrypt(&self, key: &RowKey, value: &[u8]) -> Result<Secret<Vec<u8>>, EngineError> {
        let held = self.ctx.keys().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        Ok(decrypt_value(&held.keyring, key, value)?)
    }

    /// Promotions that the copied DR primary knows. A demoted cluster that has followed none knows them itself.
    fn copied_promotions(&self) -> Result<Vec<PromotionRecord>, EngineError> {
        let copied: Option<RoleRecord> = self.copied(&keys::replication_role(WalLog::Dr))?;
        let record = copied.map_or_else(|| self.known_record(), Ok)?;
        Ok(record.promotions)
    }

    fn begin(&self) -> Result<Txn, EngineError> {
        self.ctx.begin().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))
    }
}
