//! Runs replication on the active node, and deletes the root key that an adoption leaves for standbys.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::{Replication, dr};
use crate::base::{ActiveNodeService, StartError, keys};
use coffer_shipping::{ActiveServices, AuditProbe};

/// Time for standbys to read the new root key before it is deleted.
const ROOT_KEY_TTL: Duration = Duration::from_secs(120);
const DIRECTORY_INTERVAL: Duration = Duration::from_secs(2);
const ROOT_KEY_POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Replication as a service of the active node.
pub struct ReplicationService {
    replication: Arc<Replication>,
    audit: Arc<dyn AuditProbe>,
    /// Delete the root key for standbys, notify replaced primaries, keep track of the members, and continue switchovers.
    tasks: Mutex<Vec<JoinHandle<()>>>,
}

impl ReplicationService {
    /// Creates the service. It does nothing until it is started.
    pub fn new(replication: Arc<Replication>, audit: Arc<dyn AuditProbe>) -> Self {
        Self { replication, audit, tasks: Mutex::default() }
    }
}

#[async_trait]
impl ActiveNodeService for ReplicationService {
    fn name(&self) -> &'static str {
        "replication"
    }

    fn runs_on_dr_secondary(&self) -> bool {
        self.replication.site.is_dr()
    }

    async fn start(&self) -> Result<(), StartError> {
        self.replication.site.refresh();
        if let Err(error) = self.replication.controller.publish_promotion(None).await {
            tracing::warn!(%error, "failed to store the promotion, the next active node retries");
        }
        // Before secondaries compare their rows with those of a restore.
        if let Err(error) = self.replication.peers.publish_directory().await {
            tracing::warn!(%error, "failed to publish the members of the replication set, retrying");
        }
        if let Err(error) = self.replication.in_sync.publish_config().await {
            tracing::warn!(%error, "failed to publish the replication settings, retrying");
        }
        self.replication.streams.start(ActiveServices { control: self.replication.clone(), audit: self.audit.clone() });
        let mut tasks = vec![
            tokio::spawn(self.replication.controller.clone().watch_peers()),
            tokio::spawn(self.replication.clone().maintain_directory()),
            tokio::spawn(self.replication.controller.clone().run_switchovers()),
            tokio::spawn(self.replication.in_sync.clone().maintain_durability()),
        ];
        // On a DR secondary, performance replication doesn't run.
        if !self.replication.site.is_dr() || self.replication.site.role().is_secondary() {
            tasks.push(tokio::spawn(delete_root_key_for_standbys(self.replication.clone())));
        }
        *self.tasks.lock() = tasks;
        Ok(())
    }

    async fn stop(&self) {
        let tasks = std::mem::take(&mut *self.tasks.lock());
        tasks.iter().for_each(JoinHandle::abort);
        self.replication.controller.reset_notifications();
        self.replication.in_sync.measure_in_sync(None);
        self.replication.controller.responded_members().clear();
        if self.replication.site.is_dr() {
            dr::token_expiry::measure_token_expiry(&self.replication.site, false);
        }
        self.replication.streams.stop().await;
        self.replication.site.contact.send_replace(None);
    }
}

/// Deletes the root key for standbys after [`ROOT_KEY_TTL`]. Retries after errors.
async fn delete_root_key_for_standbys(replication: Arc<Replication>) {
    let ctx = &replication.ctx;
    let is_stored = || matches!(ctx.store.get(&keys::root_key_handover()), Ok(Some(_)));
    loop {
        tokio::time::sleep(ROOT_KEY_POLL_INTERVAL).await;
        if !is_stored() {
            continue;
        }
        tokio::time::sleep(ROOT_KEY_TTL).await;
        let removed = ctx
            .write(|txn| {
                txn.delete(keys::root_key_handover());
                Ok(())
            })
            .await;
        match removed {
            Ok(()) => tracing::info!("deleted the root key for standbys"),
            Err(error) => tracing::warn!(%error, "failed to delete the root key for standbys, retrying"),
        }
    }
}

impl Replication {
    /// Publishes the promotions and the directory after each change, and when this cluster's own addresses may have changed. Runs until it
    /// is dropped.
    async fn maintain_directory(self: Arc<Self>) {
        loop {
            if let Err(error) = self.controller.retain_promotions().await {
                tracing::warn!(%error, "failed to store the promotions of this history, retrying");
            }
            if let Err(error) = self.peers.publish_directory().await {
                tracing::warn!(%error, "failed to publish the members of the replication set, retrying");
            }
            if self.site.is_dr() {
                dr::token_expiry::measure_token_expiry(&self.site, true);
            }
            let _ = timeout(DIRECTORY_INTERVAL, self.directory_changed.notified()).await;
        }
    }
}
