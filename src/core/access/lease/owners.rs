//! The owners of tokens and leases. They have no index, which would cost every login a row: searches scan the leases.

use serde::Serialize;

use super::LeaseManager;
use super::lookup::{LeaseRecord, find};
use crate::access::token::TokenEntry;
use crate::access::token::entry::read_entry;
use crate::access::{StoredLease, entity_epoch};
use crate::base::keys;
use crate::jobs::{JobStore, ProgressCounter};
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::EngineError;
use coffer_types::{RowKey, Scope, Timestamp};

/// A token or a lease with its owners. Unknown ones are empty.
#[derive(Debug, Serialize)]
pub(crate) struct OwnedLease {
    pub entity_id: String,
    /// Role or user of a login, a token role, or the last part of the path of a secret.
    pub role: String,
    /// Path within the namespace.
    pub mount: String,
    /// Accessor of the token, or of the token that has requested the secret.
    pub accessor: String,
    pub is_token: bool,
    pub expire_time: Option<String>,
}

impl LeaseManager {
    pub(crate) fn find_owners(&self, txn: &mut Txn, id: &str) -> Result<Option<OwnedLease>, BarrierError> {
        let Some(record) = find(txn, id)? else { return Ok(None) };
        let mount = self.mounts.facts(record.origin().mount_id).map(|mount| mount.path);
        Ok(Some(match record {
            LeaseRecord::Token(_, token) => OwnedLease {
                role: token.login_role().to_owned(),
                mount: mount.unwrap_or_else(|| "auth/token/".to_owned()),
                expire_time: token.expires_ms.map(|at| Timestamp(at).rfc3339()),
                entity_id: token.entity_id,
                accessor: token.accessor,
                is_token: true,
            },
            LeaseRecord::Secret(lease) => {
                let token = read_entry(txn, &lease.token_key)?.unwrap_or_default();
                OwnedLease {
                    role: lease.path.trim_end_matches('/').rsplit('/').next().unwrap_or_default().to_owned(),
                    mount: mount.unwrap_or_default(),
                    expire_time: Some(Timestamp(lease.expires_ms).rfc3339()),
                    entity_id: lease.entity.map_or(token.entity_id, |(id, _)| id),
                    accessor: token.accessor,
                    is_token: false,
                }
            }
        }))
    }

    /// Passes the tokens and leases from earlier epochs of their entities to the expiration queue. Leases of batch tokens have no
    /// stored token, so both are searched.
    pub(crate) async fn expire_earlier_epochs(&self, jobs: &JobStore, progress: &ProgressCounter) -> Result<(), EngineError> {
        for &scope in self.ctx.swept_scopes() {
            self.expire_earlier_epochs_in(scope, jobs, progress).await?;
        }
        Ok(())
    }

    async fn expire_earlier_epochs_in(&self, scope: Scope, jobs: &JobStore, progress: &ProgressCounter) -> Result<(), EngineError> {
        let tokens = keys::tokens(scope);
        let revoke_token = |txn: &mut Txn, row: &RowKey| {
            if let Some(token) = txn.peek_json::<TokenEntry>(row)?
                && token.entity_epoch < entity_epoch::current(txn, &token.entity_id)?
            {
                self.tokens.revoke_tree(txn, &row.path[tokens.path.len()..], self.ctx.now(), 1)?;
            }
            Ok(())
        };
        jobs.change_rows(&tokens, progress, revoke_token).await?;
        let expire_lease = |txn: &mut Txn, row: &RowKey| {
            if let Some(StoredLease::Secret(lease)) = txn.peek_json(row)?
                && let Some((entity_id, epoch)) = &lease.entity
                && lease.expires_ms > self.ctx.now().0
                && *epoch < entity_epoch::current(txn, entity_id)?
            {
                Self::expire_now(txn, &lease.id, self.ctx.now())?;
            }
            Ok(())
        };
        jobs.change_rows(&keys::leases(scope, ""), progress, expire_lease).await
    }
}
