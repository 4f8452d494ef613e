//! Generates the set's key of batch tokens on the primary, and ends the set's credentials after a site has left it or was stolen.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::sites::Sites;
use crate::access::token::TokenStore;
use crate::base::{LoopService, NodeContext, keys};
use crate::jobs::{JobStore, ProgressCounter};
use coffer_barrier::Txn;
use coffer_sdk::EngineError;
use coffer_types::{RowKey, Scope};

const INTERVAL: Duration = Duration::from_secs(2);

/// Returns the service that keeps the shared credentials of this cluster in line with its membership.
pub(crate) fn shared_credentials(sites: Arc<Sites>, tokens: Arc<TokenStore>, jobs: Arc<JobStore>) -> LoopService {
    LoopService::new("shared key", move || run(sites.clone(), tokens.clone(), jobs.clone()))
}

async fn run(sites: Arc<Sites>, tokens: Arc<TokenStore>, jobs: Arc<JobStore>) {
    loop {
        sleep(INTERVAL).await;
        if let Err(error) = leave_set(&sites.context, &jobs).await {
            tracing::warn!(%error, "failed to delete the portable tokens of the former set, retrying");
        }
        sites.replication.ensure_shared_key().await;
        if let Err(error) = tokens.revoke_exposed_tokens(&jobs).await {
            tracing::warn!(%error, "failed to revoke the portable tokens that a stolen site may have, retrying");
        }
        if let Err(error) = tokens.replace_outdated_keys().await {
            tracing::warn!(%error, "failed to replace the token keys of an earlier root key, retrying");
        }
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
