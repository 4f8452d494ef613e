//! Role changes of a DR secondary: promotion takes over the rows that describe the role of the copied cluster.

use std::cmp::Reverse;

use super::Controller;
use super::role_change::{RoleChange, RoleChanged};
use crate::base::cluster_identity::ClusterIdentity;
use crate::base::keys;
use crate::set::record::{Promotion, PromotionRecord, RoleRecord, forget_secondaries};
use coffer_barrier::Txn;
use coffer_crypto::cert::ClusterCa;
use coffer_rules::{Mandate, RoleEvent, transition};
use coffer_sdk::EngineError;
use coffer_state_machine::{ReplicationRole, WalLog, copied_role, encode_role};
use coffer_types::limits::BATCH_BYTES_MAX;
use coffer_types::{RowKey, Scope};

/// Reports whether a promoted cluster takes over the row: the membership in performance replication, diverged writes, and schedules
/// of snapshots. All others describe the copied cluster itself.
fn is_inherited(key: &RowKey) -> bool {
    let rows = [
        keys::secondaries(WalLog::Performance),
        keys::paths_filters(),
        keys::revoked_members(),
        keys::diverged(),
        keys::abandoned_histories(),
        keys::auto_snapshots(),
    ];
    let single_rows = [
        keys::member_credentials(WalLog::Performance),
        keys::high_watermark(WalLog::Performance),
        keys::replication_config(Scope::Node),
        keys::timelines(WalLog::Performance),
    ];
    single_rows.contains(key) || rows.iter().any(|rows| rows.contains(key))
}

impl Controller {
    /// Completes the demotion of a DR primary: its role in performance replication waits for the next promotion.
    pub(super) fn suspend_performance_role(change: &mut RoleChange<'_>) {
        change.txn.put_raw(copied_role(), encode_role(&change.txn.reader().role()).into());
        change.performance_role = Some(ReplicationRole::Alone);
    }

    /// Takes over the copied diverged writes in entries of their own, if they might not fit into that of the promotion. This cluster keeps
    /// them if the promotion then fails.
    pub(super) async fn inherit_diverged_writes(&self) -> Result<(), EngineError> {
        let mut rows = self.site.copied_rows()?;
        rows.retain(|(key, _)| keys::diverged().contains(key));
        // A row is written under one key, and deleted under another.
        if rows.iter().map(|(key, value)| 2 * key.path.len() + value.len()).sum::<usize>() <= BATCH_BYTES_MAX / 2 {
            return Ok(());
        }
        // So a row of more than half an entry has its own.
        rows.sort_by_key(|(_, value)| Reverse(value.len()));
        let moved = self.ctx.write_each(&rows, |txn, (key, value)| {
            txn.put_raw(key.clone(), value.clone());
            txn.delete(keys::copied(key));
            Ok(())
        });
        Ok(moved.await?)
    }

    /// Completes the promotion of a DR secondary: it gets the role that the copied cluster has in performance replication.
    pub(super) fn inherit_copied_role(&self, change: &mut RoleChange<'_>, mandate: Mandate) -> Result<(), EngineError> {
        let RoleChange { record, performance_role, txn, .. } = change;
        record.promotions = self.site.copied_promotions()?;
        let (role, mut performance_record) = self.performance_role(record)?;
        // A performance secondary confirms records before its DR secondaries have them. Only a switchover waits for the last one.
        if role.is_secondary() && !matches!(mandate, Mandate::Handoff { .. }) {
            performance_record.may_lack_confirmed = true;
        }
        *performance_role = Some(role);
        txn.put(keys::replication_role(WalLog::Performance), performance_record.row());
        self.inherit_authority(txn)?;
        let copied = self.site.copied_rows()?;
        if !copied.is_empty() {
            // Those of an earlier time as the primary: the copied rows are newer.
            forget_secondaries(txn, WalLog::Performance)?;
        }
        for (key, value) in copied.into_iter().filter(|(key, _)| is_inherited(key)) {
            // Diverged writes are records, which contain encrypted values.
            if keys::diverged().contains(&key) {
                txn.put_raw(key, value);
            } else {
                txn.put(key.clone(), self.site.decrypt(&key, &value)?);
            }
        }
        self.site.forget_copied_rows(txn)
    }

    /// Stores the position of a DR promotion, from which the replaced cluster finds its own writes.
    pub(super) async fn publish_dr_promotion(&self, promoted: &RoleChanged) {
        // The promotion itself is a record.
        let wal = promoted.positions.dr.wal.0.saturating_sub(1);
        let cluster_id = ClusterIdentity::of(&self.ctx).map(|identity| identity.id).unwrap_or_default();
        let entry = PromotionRecord { generation: promoted.role.generation().0, cluster_id, wal };
        let stored = self.site.change_record(|_, record| {
            record.promotions.push(entry.clone());
            if let Some(promotion) = &mut record.promotion {
                promotion.wal = wal;
                promotion.revision = Some(Promotion::NO_REVISION);
            }
            Ok(())
        });
        if let Err(error) = stored.await {
            tracing::warn!(%error, "failed to store the position of the promotion: the replaced cluster cannot count its own writes");
        }
    }

    /// The role of the copied cluster in performance replication, and the row that describes it. A primary begins a later generation, so
    /// that the replaced cluster can't ship to performance secondaries any more.
    fn performance_role(&self, record: &RoleRecord) -> Result<(ReplicationRole, RoleRecord), EngineError> {
        let role = self.site.copied_performance_role()?;
        let copied: Option<RoleRecord> = self.site.copied(&keys::replication_role(WalLog::Performance))?;
        let mut performance = match copied {
            Some(copied) => copied,
            None => RoleRecord::read(&mut self.site.begin()?, WalLog::Performance)?,
        };
        // The copy may lack the end of a switchover. It replaces the copied cluster, so it resumes unless the handoff is committed.
        let role = match performance.switchover.take_if(|pending| !pending.is_committed) {
            Some(_) => transition(&role, &RoleEvent::CancelDemotion).unwrap_or(role),
            None => role,
        };
        // The replaced cluster has shipped nothing that this one lacks, and can ship no more. A later generation would displace a
        // performance secondary that was promoted since.
        if role.is_primary() && record.promotion.as_ref().is_some_and(|promotion| promotion.is_lossless) {
            performance.primary_cluster_addr.clone_from(&record.primary_cluster_addr);
            // The position of the promotion still holds. Its revision belongs to the Raft log of the replaced cluster.
            if let Some(revision) = performance.promotion.as_mut().and_then(|promotion| promotion.revision.as_mut()) {
                *revision = Promotion::NO_REVISION;
            }
            return Ok((role, performance));
        }
        let Ok(raised) = transition(&role, &RoleEvent::RaiseGeneration) else { return Ok((role, performance)) };
        let generation = raised.generation();
        let wal = self.ctx.store.positions().performance.wal.0;
        let is_filtered = performance.promotion.as_ref().is_some_and(|promotion| promotion.is_filtered);
        performance.promotion =
            record.promotion.clone().map(|dr| Promotion { generation: generation.0, wal, revision: None, is_filtered, ..dr });
        performance.primary_cluster_addr.clone_from(&record.primary_cluster_addr);
        Ok((raised, performance))
    }

    /// Takes over the copied certificate authority, which performance secondaries trust. Nodes trust the former one too.
    fn inherit_authority(&self, txn: &mut Txn) -> Result<(), EngineError> {
        let key = keys::cluster_ca();
        let Some(copied) = self.site.copied::<ClusterCa>(&key)? else { return Ok(()) };
        let own: Option<ClusterCa> = txn.get_json(&key)?;
        txn.put_json(key, &own.map_or_else(|| copied.clone(), |own| copied.also_trusting(&own.trusted())));
        Ok(())
    }
}
