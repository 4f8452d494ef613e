//! The first recovery shares of a self-initialized cluster: a rekey that a token authorizes, because there are no shares yet.

use super::auto::guard_root_key;
use super::stored::{SealConfig, internal};
use super::{RekeyRequest, RekeyResponse, RekeyTarget, Seal, SealError};
use crate::base::{RootKey, keys};
use coffer_barrier::Txn;
use coffer_sdk::EngineError;

/// Warning of `sys/seal-status`, and error of operations that need shares.
pub(super) const NO_SHARES: &str = "this cluster has no recovery keys: create them with sys/rotate/recovery/init";

impl Seal {
    /// `POST sys/rotate/recovery/init`.
    ///
    /// # Errors
    /// If the cluster has shares, or the request is invalid.
    pub async fn create_first_shares(&self, request: RekeyRequest) -> Result<RekeyResponse, SealError> {
        if !self.lacks_shares()? {
            return Err(SealError::invalid("this cluster has key shares already: replace them with `operator rekey`"));
        }
        let (config, nonce, plan) =
            self.begin_attempt(&RekeyRequest { target: RekeyTarget::Recovery, replace_root_key: Some(false), ..request })?;
        self.issue_shares(None, config, nonce, &plan).await.inspect_err(|_| self.progress().rekey = None)
    }

    /// Returns an error if the cluster has no shares.
    pub(super) fn needs_shares(&self) -> Result<(), SealError> {
        if self.lacks_shares()? { Err(SealError::invalid(NO_SHARES)) } else { Ok(()) }
    }

    pub(crate) fn lacks_shares(&self) -> Result<bool, SealError> {
        Ok(self.seal_config()? == Some(SealConfig::NO_SHARES))
    }

    /// Returns the root key if the cluster has no shares. The write conflicts if shares are created concurrently.
    pub(super) fn root_key_without_shares(&self, txn: &mut Txn) -> Result<Option<RootKey>, EngineError> {
        let config = txn.get_raw(&keys::seal_config())?.and_then(|row| serde_json::from_slice(&row).ok());
        if config != Some(SealConfig::NO_SHARES) {
            return Ok(None);
        }
        let keys = self.ctx.keys().map_err(internal)?;
        guard_root_key(txn, &keys)?;
        Ok(Some(keys.root.clone()))
    }
}
