//! Serves the streams with the stored configuration.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;

use super::last_writes::last_writes;
use crate::base::keys;
use crate::mounts::all_paths;
use crate::set::Replication;
use crate::set::controller::Observation;
use crate::set::site::merge_addrs;
use coffer_rules::Evidence;
use coffer_shipping::{ControlPlane, RowFilter, Shipment};
use coffer_state_machine::Command;
use coffer_types::{Generation, Position, RowKey, Scope, WalIndex};

#[async_trait]
impl ControlPlane for Replication {
    fn primary_addrs(&self) -> Vec<String> {
        self.site.contact.borrow().as_ref().map(|contact| contact.cluster_addrs.clone()).unwrap_or_default()
    }

    async fn store_primary_addrs(&self, addrs: Vec<String>) {
        let stored = self.site.change_record(|_, record| {
            record.primary.iter_mut().for_each(|primary| primary.cluster_addrs = merge_addrs(&addrs, &primary.cluster_addrs));
            Ok(())
        });
        if let Err(error) = stored.await {
            tracing::warn!(%error, "failed to store the primary's addresses");
        }
    }

    fn configured_addrs(&self) -> Option<Vec<String>> {
        self.site.configured_cluster_addrs()
    }

    fn site_report(&self) -> Result<Bytes, String> {
        self.peers.encode_site_report().map_err(|error| error.to_string())
    }

    async fn admit_primary(&self) -> Result<(), String> {
        self.peers.admit_primary().await.map_err(|error| error.to_string())
    }

    fn admit(&self, id: &str, report: &[u8]) -> Result<(), String> {
        self.peers.check_site_report(id, report).map_err(|error| error.to_string())
    }

    async fn register(&self, id: &str, report: Bytes) -> Result<(), String> {
        let last_record = self.peers.store_site_report(id, &report).await.map_err(|error| error.to_string())?;
        let Some(last_record) = last_record else { return Ok(()) };
        self.in_sync.check_rollback(id, &last_record).await.map_err(|error| error.to_string())
    }

    async fn observe_generation(&self, generation: Generation) {
        if let Err(error) = self.controller.observe(&Observation::new(generation, Evidence::Unnamed)).await {
            tracing::warn!(%error, "failed to fence this primary, retrying with the next greeting");
        }
    }

    fn filter(&self, id: &str) -> Result<Option<Arc<dyn RowFilter>>, String> {
        Ok(self.filters.filter_of(id)?.map(|filter| Arc::new(filter) as Arc<dyn RowFilter>))
    }

    async fn until_shippable(&self, id: &str, shipment: Shipment) {
        self.gate.until_shippable(self.log, id, shipment).await;
        // A stream outlives its revocation for a moment, and that record has the new key of batch tokens.
        if !matches!(self.ctx.store.get(&keys::secondary(self.log, id)), Ok(Some(_))) {
            std::future::pending::<()>().await;
        }
    }

    async fn store_own_filter(&self, encoded: Bytes) {
        self.filters.store_filter(&encoded).await;
    }

    fn encoded_promotions(&self) -> Bytes {
        self.reconciler.encode_promotions()
    }

    fn encoded_timelines(&self) -> Bytes {
        self.reconciler.encode_timelines()
    }

    async fn store_timelines(&self, encoded: Bytes) -> Result<(), String> {
        self.reconciler.copy_timelines(&encoded).await.map_err(|error| error.to_string())
    }

    async fn prepare_resync(&self, promotions: Bytes, timelines: Bytes, history_start: WalIndex) -> Result<(), String> {
        self.reconciler.preserve_diverged_writes(&promotions, &timelines, history_start).await.map_err(|error| error.to_string())?;
        if self.site.is_dr() {
            self.activation.follow_keys().await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// The keys that decrypt all other rows, then the mounts, so that they are retired before their configuration is deleted. A new root key
    /// opens the earlier keyring too, so it comes first.
    fn priority_rows(&self) -> Vec<RowKey> {
        let mounts = self.site.begin().ok().and_then(|txn| all_paths(&txn, &keys::all_mounts(Scope::Shared)).ok());
        [keys::root_key(), keys::seal_config(), keys::keyring(), keys::join_key()].into_iter().chain(mounts.unwrap_or_default()).collect()
    }

    async fn prepare_apply(&self, command: &Command) -> Result<(), String> {
        let keyring = keys::keyring();
        // A DR secondary revokes no leases.
        let is_mount = |key: &RowKey| !self.site.is_dr() && keys::split_mount(&key.path).is_some();
        let revocations = keys::shared_revocations();
        let is_revocation = |key: &RowKey| !self.site.is_dr() && revocations.contains(key);
        let mut writes = last_writes(command, |op| *op.key() == keyring || is_mount(op.key()) || is_revocation(op.key()));
        if let Some(row) = writes.remove(&keyring).flatten() {
            Box::pin(self.prepare_keyring(&row)).await.map_err(|reason| format!("failed to take the primary's root key: {reason}"))?;
        }
        let (revocations, writes) = writes.into_iter().partition(|(key, _)| is_revocation(key));
        Box::pin(self.apply_revocations(revocations)).await.map_err(|error| format!("failed to apply a revocation: {error}"))?;
        if let Err(error) = self.retire_removed_mounts(command, writes).await {
            tracing::warn!(%error, "failed to retire a mount that the primary removes, its leases may become irrevocable");
        }
        Ok(())
    }

    async fn journal(&self, after: Position, command: &Command) {
        if let Err(error) = self.divergence.journal(after, command).await {
            tracing::debug!(%error, "failed to write the journal of a filtered secondary");
        }
    }

    fn diverged_writes(&self) -> u64 {
        self.reconciler.count_diverged_writes()
    }
}
