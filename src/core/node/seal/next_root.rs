//! Prepares a cluster for a keyring with another root key of its set.
//!
//! Unsealed nodes receive the key in memory, and the auto-unseal gets it under a new key of its own. No row has it under a key that a stolen
//! site could have. A node that lacks it seals itself, and then needs its auto-unseal or the new shares.

use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use tokio::time::timeout;

use super::stored::internal;
use super::{Seal, SealError};
use crate::base::{NodeCheck, RootKey, UnsealedKeys, keys};
use coffer_chaos::failpoint;
use coffer_raft::Member;

/// The URI of the request with which the active node sends the next root key to another node.
pub const NEXT_ROOT_KEY_URI: &str = "/node/next-root-key";
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

/// Calls the other nodes of this cluster.
#[async_trait]
pub trait RootKeyClient: Send + Sync + 'static {
    /// Sends the result of [`RootKey::encode_for_transfer`] to `node`.
    ///
    /// # Errors
    /// With a text for the log.
    async fn send(&self, node: &Member, encoded: Vec<u8>) -> Result<(), String>;
}

impl Seal {
    /// Checks that all nodes and sites could follow to a new root key, and that no stolen site could.
    ///
    /// # Errors
    /// With a text for the operator that names the node or the site.
    pub async fn check_root_key_replacement(&self) -> Result<(), SealError> {
        let refused = |reason: &dyn std::fmt::Display| SealError::Unavailable(format!("the root key was not replaced: {reason}"));
        if let Ok(sites) = self.ctx.sites() {
            sites.check_certificates().await.map_err(|error| refused(&error))?;
        }
        self.ctx.require_all_nodes(NodeCheck::RootKey).await.map_err(|error| refused(&error))?;
        self.check_auto_seal().await.map_err(|error| refused(&error))
    }

    /// Lets all nodes of this cluster follow to a keyring that `next` encrypts. Must run on the active node, before that keyring is stored.
    pub(crate) async fn prepare_root_key(&self, next: &RootKey) -> Result<(), SealError> {
        let held = self.hold_next_root(next)?;
        if held.root == *next {
            return Ok(());
        }
        // A failover has lost the root key in force, so the former keys must not depend on it.
        if next.common_with(&held.root).as_ref() != Some(&held.root) {
            let retained = self.ctx.write(|txn| {
                let held = self.ctx.keys().map_err(internal)?;
                txn.put_raw(keys::former_keys(), held.former_keys_row(&held.keyring, self.ctx.entropy.as_ref()).into());
                Ok(())
            });
            retained.await?;
        }
        self.store_next_auto_seal(next).await?;
        self.send_to_nodes(next).await;
        failpoint!("root-key-prepare.after", SealError::failed("told to fail"));
        Ok(())
    }

    /// Handles the next root key from the active node.
    pub(crate) fn receive_next_root(&self, encoded: &[u8]) -> Result<(), SealError> {
        let next = self.ctx.keys()?.root.decode_transfer(encoded);
        self.hold_next_root(&next.ok_or_else(|| SealError::invalid("the root key belongs to another set"))?).map(drop)
    }

    fn hold_next_root(&self, next: &RootKey) -> Result<UnsealedKeys, SealError> {
        let _taking = self.taking();
        let held = self.ctx.keys()?;
        let keys = UnsealedKeys { next_root: (held.root != *next).then(|| next.clone()), ..UnsealedKeys::clone(&held) };
        self.ctx.set_keys(keys.clone());
        Ok(keys)
    }

    async fn send_to_nodes(&self, next: &RootKey) {
        let peers = self.ctx.raft.status().borrow().peers.clone();
        let send = async |node: &Member| {
            let sent = timeout(NODE_TIMEOUT, self.root_key_client.send(node, next.encode_for_transfer(self.ctx.entropy.as_ref()))).await;
            if let Err(error) = sent.unwrap_or_else(|_| Err("no response in time".to_owned())) {
                tracing::warn!(node = node.name, error, "a node has not received the next root key, and must be unsealed again");
            }
        };
        let others = peers.iter().map(|peer| &peer.member).filter(|node| node.name != self.me.name);
        join_all(Vec::from_iter(others.map(send))).await;
    }
}
