//! Lease count service: on the active node, starts and stops lease counts after changes of quotas in any cluster, and records metrics.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use super::{QuotaManager, metrics};
use crate::base::{ActiveNodeService, BackgroundTask, StartError};
use coffer_sdk::EngineError;
use coffer_types::Scope;

/// Interval for metrics, and for retries after a failure.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Changes within this time are checked together.
const PAUSE: Duration = Duration::from_millis(500);

/// Maintains lease counts while this node is active.
pub struct LeaseCountService {
    quotas: Arc<QuotaManager>,
    task: BackgroundTask,
}

impl LeaseCountService {
    /// Creates the service without starting it.
    pub fn new(quotas: Arc<QuotaManager>) -> Self {
        Self { quotas, task: BackgroundTask::default() }
    }
}

#[async_trait]
impl ActiveNodeService for LeaseCountService {
    fn name(&self) -> &'static str {
        "quotas"
    }

    async fn start(&self) -> Result<(), StartError> {
        let quotas = self.quotas.clone();
        self.task.start(async move {
            let mut reported = BTreeSet::new();
            loop {
                if let Err(error) = quotas.update_counts().await {
                    tracing::warn!(%error, "leases are not counted for all quotas yet");
                }
                quotas.report_counts(&mut reported);
                tokio::time::sleep(PAUSE).await;
                // Both a change and the timeout lead to a complete check.
                let _ = tokio::time::timeout(CHECK_INTERVAL, quotas.rules.changed()).await;
            }
        });
        Ok(())
    }

    async fn stop(&self) {
        self.task.stop().await;
        // Only the active node counts.
        self.quotas.rules().lease_counts.all().for_each(|quota| metrics::forget(&quota.name));
    }
}

impl QuotaManager {
    /// Starts missing counts and deletes unused ones.
    async fn update_counts(&self) -> Result<(), EngineError> {
        // A secondary that is being filled has no leases yet.
        if !self.ctx.store.capabilities().may_write(Scope::Local) {
            return Ok(());
        }
        let folders: BTreeSet<String> = self.rules().lease_counts.all().map(|quota| quota.folder.clone()).collect();
        for folder in &folders {
            self.leases.begin(folder).await?;
        }
        self.leases.keep(&folders).await.map_err(EngineError::from)
    }

    fn report_counts(&self, reported: &mut BTreeSet<String>) {
        let rules = self.rules();
        let names: BTreeSet<String> = rules.lease_counts.all().map(|quota| quota.name.clone()).collect();
        reported.difference(&names).for_each(|gone| metrics::forget(gone));
        for quota in rules.lease_counts.all() {
            if let Ok(Some(count)) = self.leases.of(quota) {
                metrics::counted(&quota.name, count, quota.rule.max_leases);
            }
        }
        *reported = names;
    }
}
