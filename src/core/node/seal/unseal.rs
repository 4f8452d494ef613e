//! Unsealing: combines key shares and decrypts the keys. Each node is unsealed separately, so requests are never forwarded.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use serde::Deserialize;

use super::collector::{Collector, ShareOutcome, parse_share};
use super::stored::UnsealKey;
use super::{Seal, SealError, SealStatus};
use coffer_barrier::KeyringError;
use coffer_crypto::entropy;
use coffer_types::Secret;

/// Error for shares that combine to a wrong key. Gives no further details.
pub(in super::super) const WRONG_SHARES: &str = "Unseal failed, invalid key";

/// `POST sys/unseal`.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub struct UnsealRequest {
    /// Unseal share.
    pub key: Option<String>,
    /// Whether to clear the shares that were provided so far.
    pub reset: bool,
    /// Whether to migrate the cluster to the seal in this node's configuration.
    pub migrate: bool,
}

impl fmt::Debug for UnsealRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UnsealRequest(***)")
    }
}

/// Share for an operation in progress: `sys/generate-root/update`, `sys/rekey/update`.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub struct ShareRequest {
    /// Key share.
    pub key: Option<String>,
    /// Nonce of the operation.
    pub nonce: String,
    /// Whether the new shares must be verified, if this share completes a rekey.
    pub require_verification: bool,
}

impl fmt::Debug for ShareRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ShareRequest(***)")
    }
}

impl ShareRequest {
    pub(super) fn share(&self) -> Result<Secret<Vec<u8>>, SealError> {
        let key = self.key.as_deref().filter(|key| !key.is_empty());
        parse_share(key.ok_or_else(|| SealError::invalid("'key' must be specified in request body as JSON"))?).map_err(SealError::Invalid)
    }
}

impl Seal {
    /// `sys/unseal`: adds a share, and unseals the node or joins the cluster with the last one.
    ///
    /// # Errors
    /// If the share is invalid, or the shares are wrong, which clears them.
    pub async fn unseal(self: &Arc<Self>, request: UnsealRequest) -> Result<SealStatus, SealError> {
        if request.reset {
            if !self.ctx.is_sealed() {
                return Err(SealError::invalid("vault is unsealed"));
            }
            self.forget_shares();
            return self.status();
        }
        let migration = self.migration()?;
        if request.migrate && migration.is_none() {
            return Err(SealError::invalid("can't perform a seal migration, no migration seal found"));
        }
        let key = request.key.as_deref().filter(|key| !key.is_empty());
        let key = key.ok_or_else(|| SealError::invalid("'key' must be specified in request body as JSON, or 'reset' set to true"))?;
        let share = parse_share(key).map_err(SealError::Invalid)?;

        let _turn = self.turn.lock().await;
        if !self.ctx.is_sealed() {
            return self.status();
        }
        if self.ctx.raft.status().borrow().is_removed {
            return Err(SealError::invalid("this node was removed from its cluster: erase its data before it joins again"));
        }
        if let Some(migration) = migration.filter(|_| !request.migrate) {
            return Err(SealError::Invalid(format!("migrate option not provided and seal migration is pending: {migration}")));
        }
        if !self.has_joined() {
            self.refresh_seal_config().await;
        }
        if self.pending_join().is_some_and(|join| join.seal.kept.is_some()) {
            return Err(SealError::invalid(
                "this node joins with auto-unseal and needs no shares: its seal-status contains the problem, if there is one",
            ));
        }
        let not_initialized = || [vec!["Vault is not initialized".to_owned()], self.join_warnings()].concat().join("\n");
        let config = self.seal_config()?.ok_or_else(|| SealError::Invalid(not_initialized()))?;
        let collected = {
            let mut progress = self.progress();
            if progress.unseal.nonce().is_empty() {
                progress.unseal = Collector::new(entropy::random_uuid(self.ctx.entropy.as_ref()));
            }
            let collected = progress.unseal.add(share, config.secret_threshold);
            if matches!(collected, ShareOutcome::Combined(_) | ShareOutcome::Unfit(_)) {
                progress.unseal = Collector::default();
            }
            collected
        };
        match collected {
            ShareOutcome::More => tracing::info!(threshold = config.secret_threshold, "received an unseal share"),
            ShareOutcome::Duplicate => tracing::warn!("received the same unseal share again"),
            ShareOutcome::Unfit(error) => return Err(SealError::Invalid(format!("invalid key: failed to compute combined key: {error}"))),
            ShareOutcome::Combined(combined) => {
                let unseal_key = UnsealKey::new(combined).ok_or_else(|| SealError::invalid(WRONG_SHARES))?;
                self.auto.migrates.store(request.migrate, Ordering::Relaxed);
                match self.join_to_complete()? {
                    Some(join) => self.finish_join(join, unseal_key).await?,
                    None => self.unseal_with(&unseal_key)?,
                }
                if !self.ctx.is_sealed() {
                    self.settle().await;
                }
            }
        }
        self.status()
    }

    fn wrong_shares(&self) -> SealError {
        if self.ctx.store.role().is_secondary() || self.ctx.store.dr_role().is_secondary() {
            return SealError::Invalid(format!(
                "{WRONG_SHARES}: this cluster is a replication secondary, so it needs the unseal keys of its primary"
            ));
        }
        SealError::invalid(WRONG_SHARES)
    }

    /// Decrypts the root key and the keyring.
    pub(in super::super) fn unseal_with(&self, unseal_key: &UnsealKey) -> Result<(), SealError> {
        let root = self.open_root_key(unseal_key)?.ok_or_else(|| self.wrong_shares())?;
        let keys = match self.open_keyring(&root)? {
            Some(Ok(keys)) => keys,
            Some(Err(KeyringError::WrongRootKey)) => return Err(SealError::failed("the stored keyring belongs to another root key")),
            Some(Err(error)) => return Err(SealError::Failed(error.to_string())),
            None => return Err(SealError::failed("the keyring was not received yet")),
        };
        let taking = self.taking();
        self.ctx.set_keys(keys);
        self.unseals.fetch_add(1, Ordering::Relaxed);
        self.auto.is_held.store(false, Ordering::Relaxed);
        self.progress().join = None;
        // A rotation may have been applied since the keyring was read.
        self.follow_while(&taking);
        drop(taking);
        tracing::info!("unsealed");
        self.announce();
        Ok(())
    }
}
