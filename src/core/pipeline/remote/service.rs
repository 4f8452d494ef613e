//! Generates the set's key of batch tokens on the primary, and deletes the set's credentials in a cluster that has left it.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tokio::time::sleep;

use super::sites::Sites;
use crate::base::{ActiveNodeService, BackgroundTask, NodeContext, StartError, keys};
use crate::jobs::{JobStore, ProgressCounter};
use coffer_barrier::Txn;
use coffer_sdk::EngineError;
use coffer_types::{RowKey, Scope};

const INTERVAL: Duration = Duration::from_secs(2);

/// Keeps the shared credentials of this cluster in line with its membership.
pub struct SharedKeyService {
    sites: Arc<Sites>,
    jobs: Arc<JobStore>,
    task: BackgroundTask,
}

impl SharedKeyService {
    /// Creates the service. It does nothing until it is started.
    pub fn new(sites: Arc<Sites>, jobs: Arc<JobStore>) -> Self {
        Self { sites, jobs, task: BackgroundTask::default() }
    }
}

#[async_trait]
impl ActiveNodeService for SharedKeyService {
    fn name(&self) -> &'static str {
        "shared key"
    }

    async fn start(&self) -> Result<(), StartError> {
        let sites = self.sites.clone();
        let jobs = self.jobs.clone();
        self.task.start(async move {
            loop {
                sleep(INTERVAL).await;
                if let Err(error) = leave_set(&sites.context, &jobs).await {
                    tracing::warn!(%error, "failed to delete the portable tokens of the former set, retrying");
                }
                sites.replication.ensure_shared_key().await;
            }
        });
        Ok(())
    }

    async fn stop(&self) {
        self.task.stop().await;
    }
}

async fn leave_set(ctx: &NodeContext, jobs: &JobStore) -> Result<(), EngineError> {
    if !ctx.sites()?.has_left() {
        return Ok(());
    }
    let delete = |txn: &mut Txn, row: &RowKey| {
        // A cluster that is a secondary again has the rows of its new set.
        if row.scope == Scope::Node || txn.reader().capabilities().shared_writes {
            txn.delete(row.clone());
        }
        Ok(())
    };
    for folder in ctx.portable_folders()? {
        jobs.change_rows(&folder, &ProgressCounter::default(), delete).await?;
    }
    Ok(ctx.write_each(&[keys::shared_batch_token_key(), keys::left_set()], delete).await?)
}
