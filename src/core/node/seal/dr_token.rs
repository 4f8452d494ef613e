//! DR operation token: authorizes operations on a DR secondary, where the tokens of clients are not valid. There is at most one.

use super::{Seal, SealError};
use crate::base::{WriteError, keys};
use coffer_crypto::entropy;
use coffer_sdk::EngineError;
use coffer_types::Secret;

/// Number of random characters, as in a root token.
const TOKEN_CHARS: usize = 24;

fn hash(token: &str) -> String {
    hex::encode(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, token.as_bytes()))
}

impl Seal {
    /// Reports whether this cluster is a DR secondary.
    pub fn is_dr_secondary(&self) -> bool {
        self.ctx.store.dr_role().is_secondary()
    }

    /// Creates the token, and replaces an earlier one.
    pub(super) async fn create_dr_token(&self) -> Result<Secret<String>, SealError> {
        let token = format!("hvs.{}", entropy::random_base62(self.ctx.entropy.as_ref(), TOKEN_CHARS));
        let hash = hash(&token);
        self.ctx
            .write(|txn| {
                txn.put_json(keys::dr_operation_token(), &hash);
                Ok(())
            })
            .await?;
        Ok(Secret::new(token))
    }

    /// Reports whether `token` is the current DR operation token.
    ///
    /// # Errors
    /// If this node is sealed, or storage cannot be read.
    pub fn is_dr_token(&self, token: &Secret<String>) -> Result<bool, EngineError> {
        let mut txn = self.ctx.begin().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        let stored: Option<String> = txn.get_json(&keys::dr_operation_token())?;
        Ok(stored.is_some_and(|stored| Secret::new(stored).ct_eq(hash(token.expose()).as_bytes())))
    }

    /// Deletes the token.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn delete_dr_token(&self) -> Result<(), WriteError> {
        self.ctx
            .write(|txn| {
                txn.delete(keys::dr_operation_token());
                Ok(())
            })
            .await
    }
}
