//! Replaces the tokens and the token keys that a stolen site has.

use super::{TokenStore, jwt};
use crate::base::{WriteError, keys};
use crate::jobs::{JobStore, ProgressCounter};
use coffer_barrier::Txn;
use coffer_crypto::aead::KEY_BYTES;
use coffer_crypto::entropy::random_secret;
use coffer_rules::Action;
use coffer_sdk::EngineError;
use coffer_types::{RowKey, Scope};

impl TokenStore {
    /// On a primary, revokes all portable tokens if they are exposed. Sites reject them until then, so none creates another.
    pub(crate) async fn revoke_exposed_tokens(&self, jobs: &JobStore) -> Result<(), EngineError> {
        if !self.ctx.sites()?.has_exposed_tokens() || !self.ctx.store.capabilities().shared_writes {
            return Ok(());
        }
        let tokens = keys::tokens(Scope::Shared);
        let revoke = |txn: &mut Txn, row: &RowKey| Ok(self.revoke_tree(txn, &row.path[tokens.path.len()..], self.ctx.now(), 1)?);
        jobs.change_rows(&tokens, &ProgressCounter::default(), revoke).await?;
        let finished = self.ctx.write(|txn| {
            txn.delete(keys::exposed_tokens());
            Ok(())
        });
        finished.await?;
        tracing::warn!("revoked all portable tokens");
        Ok(())
    }

    /// Replaces the keys of batch tokens and wrapping tokens that a stolen root key opens. A restore can bring those back.
    pub(crate) async fn replace_outdated_keys(&self) -> Result<(), WriteError> {
        let root_epoch = self.ctx.keys()?.root.epoch();
        let epoch = self.ctx.begin()?.get_json(&keys::token_keys_floor())?.unwrap_or(root_epoch);
        // New keys wait for the keyring of their epoch.
        let is_writable = |scope: &Scope| (1..=root_epoch).contains(&epoch) && self.ctx.permits(Action::AcceptWrite, *scope).is_ok();
        for scope in [Scope::Local, Scope::Shared].into_iter().filter(is_writable) {
            self.ctx.write(|txn| self.replace_keys_of(txn, scope, epoch)).await?;
        }
        Ok(())
    }

    fn replace_keys_of(&self, txn: &mut Txn, scope: Scope, epoch: usize) -> Result<(), EngineError> {
        if !txn.reader().role().may_write(scope) || txn.get_json(&keys::token_keys_epoch(scope))? == Some(epoch) {
            return Ok(());
        }
        txn.put_json(keys::token_keys_epoch(scope), &epoch);
        let batch_key = if scope == Scope::Shared { keys::shared_batch_token_key() } else { keys::batch_token_key() };
        if txn.exists(&batch_key)? {
            txn.put(batch_key, random_secret(self.ctx.entropy.as_ref(), KEY_BYTES));
        }
        if scope == Scope::Shared {
            txn.delete(keys::wrapping_jwt_key());
            jwt::key_or_new(txn)?;
        }
        Ok(())
    }
}
