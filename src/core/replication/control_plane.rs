//! Serves the streams with the stored configuration.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;

use super::Replication;
use super::addresses::merge_addrs;
use coffer_replication::{ControlPlane, RowFilter};
use coffer_types::WalIndex;

#[async_trait]
impl ControlPlane for Replication {
    fn primary_addrs(&self) -> Vec<String> {
        self.contact.borrow().as_ref().map(|contact| contact.cluster_addrs.clone()).unwrap_or_default()
    }

    async fn store_primary_addrs(&self, addrs: Vec<String>) {
        let stored = self.change_record(|_, record| {
            record.primary.iter_mut().for_each(|primary| primary.cluster_addrs = merge_addrs(&addrs, &primary.cluster_addrs));
            Ok(())
        });
        if let Err(error) = stored.await {
            tracing::warn!(%error, "failed to store the primary's addresses");
        }
    }

    fn configured_addrs(&self) -> Option<Vec<String>> {
        self.configured_cluster_addrs()
    }

    fn site_report(&self) -> Result<Bytes, String> {
        self.encode_site_report().map_err(|error| error.to_string())
    }

    async fn register(&self, id: &str, report: Bytes) -> Result<(), String> {
        self.store_site_report(id, &report).await.map_err(|error| error.to_string())
    }

    fn filter(&self, id: &str) -> Result<Option<Arc<dyn RowFilter>>, String> {
        Ok(self.filter_of(id)?.map(|filter| Arc::new(filter) as Arc<dyn RowFilter>))
    }

    async fn store_own_filter(&self, encoded: Bytes) {
        self.store_filter(&encoded).await;
    }

    fn encoded_promotions(&self) -> Bytes {
        self.encode_promotions()
    }

    async fn prepare_resync(&self, promotions: Bytes, history_start: WalIndex) -> Result<(), String> {
        self.preserve_diverged_writes(&promotions, history_start).await.map_err(|error| error.to_string())
    }

    fn diverged_writes(&self) -> u64 {
        self.count_diverged_writes()
    }
}
