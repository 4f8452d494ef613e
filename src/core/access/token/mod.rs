//! Token store.
//!
//! Tokens are stored by their HMAC only. They are created, used and revoked in the caller's transaction, so that token, lease and secret
//! are committed together or not at all.
//!
//! Revocation has two steps. The request's transaction *marks* the token with its descendants, which invalidates them. The sweep deletes
//! their rows and leases later, in a transaction that begins after the mark. A concurrent request that creates a child or a lease has read
//! the token without the mark, so its write conflicts.
//!
//! Not here: authorization (`access::policy`), the schedule of the sweep (`access::lease::ExpirationWorker`).

pub(crate) mod activity;
mod batch;
mod client_id;
pub(crate) mod create;
pub(crate) mod entry;
mod error;
mod exposure;
mod former;
pub(crate) mod id;
pub(crate) mod identify;
pub(crate) mod jwt;
pub(crate) mod lookup;
mod metrics;
mod pending;
mod renew;
pub(crate) mod repeatable;
pub(crate) mod request;
pub(crate) mod revoke;
pub(crate) mod role;
mod salts;
pub(crate) mod spec;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
mod token_type;
mod usage;

use std::fmt;
use std::sync::Arc;

pub use client_id::client_id;
pub use entry::TokenEntry;
pub use error::TokenError;
pub use identify::ValidToken;
pub use role::TokenRole;
pub use spec::{CreatedToken, TokenSpec};
pub use token_type::TokenType;
pub use usage::{CountByLabel, TokenCounts, ttl_range};

use super::mount_directory::MountDirectory;
use crate::base::{NodeContext, ParsedRows, RowCache, WriteError, prove_sync};
use activity::ActivityLog;
use coffer_types::Scope;
use salts::TokenKeys;

/// Creates, validates, renews and revokes the tokens of this cluster.
pub struct TokenStore {
    ctx: Arc<NodeContext>,
    mounts: Arc<dyn MountDirectory>,
    keys: RowCache<TokenKeys>,
    entries: ParsedRows<TokenEntry>,
    activity: Arc<ActivityLog>,
}

prove_sync!(TokenStore: ctx, mounts, keys, entries, activity);

impl fmt::Debug for TokenStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenStore")
    }
}

impl TokenStore {
    /// Creates a store without reading anything.
    pub fn new(ctx: Arc<NodeContext>, mounts: Arc<dyn MountDirectory>) -> Self {
        let activity = Arc::new(ActivityLog::new(ctx.clone()));
        Self { keys: TokenKeys::cache(&ctx.caches), entries: ParsedRows::new(ctx.clone(), "tokens"), ctx, mounts, activity }
    }

    /// Returns the active clients of this cluster.
    pub fn activity(&self) -> &Arc<ActivityLog> {
        &self.activity
    }

    /// Generates missing keys for hashing, encrypting and signing tokens, and replaces outdated ones, if this cluster may write them. The
    /// active node calls it when it starts.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn ensure_keys(&self) -> Result<(), WriteError> {
        self.ctx
            .write(|txn| {
                let role = txn.reader().role();
                if role.may_write(Scope::Local) {
                    self.salt(txn)?;
                    self.batch_key(txn)?;
                }
                if role.may_write(Scope::Shared) {
                    jwt::key_or_new(txn)?;
                }
                Ok(())
            })
            .await?;
        self.replace_outdated_keys().await
    }
}
