//! Rows of auto-unseal. One has the auto-unseal key, encrypted by the unsealer, and the root key, encrypted by the auto-unseal key. The other
//! has the auto-unseal key as a regular encrypted value, for unsealed nodes.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use crate::base::{NodeContext, RootKey, UnsealedKeys, WriteError, keys};
use crate::node::seal::stored::{UnsealKey, internal};
use crate::node::seal::unsealer::{SHAMIR, Unsealer, WrappedKey};
use crate::node::seal::{Seal, SealError};
use coffer_barrier::{BarrierError, Keyring, Txn};
use coffer_crypto::Entropy;
use coffer_crypto::aead::AeadKey;
use coffer_sdk::EngineError;
use coffer_state_machine::{Ciphertext, Op};
use coffer_types::Secret;

/// An encrypted auto-unseal key, with the unsealer that can decrypt it. Not secret: joining nodes receive it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in super::super) struct WrappedUnsealKey {
    #[serde(rename = "type")]
    pub(in super::super) kind: String,
    pub(in super::super) name: String,
    #[serde(flatten)]
    pub(in super::super) wrapped: WrappedKey,
}

/// The raw row `keys::auto_seal`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in super::super) struct AutoSeal {
    #[serde(flatten)]
    pub(in super::super) kept: WrappedUnsealKey,
    /// The root key, encrypted by the auto-unseal key, in base64.
    root_key: String,
    /// The next root key, under a key that no row has: a stolen site could decrypt that row.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) next: Option<Box<Self>>,
}

impl AutoSeal {
    pub(in super::super) fn new(
        unsealer: &dyn Unsealer,
        wrapped: WrappedKey,
        key: &UnsealKey,
        source: &dyn Entropy,
        root: &RootKey,
    ) -> Self {
        let kept = WrappedUnsealKey { kind: unsealer.kind().to_owned(), name: unsealer.name(), wrapped };
        Self { kept, root_key: STANDARD.encode(key.root_key_row(source, root)), next: None }
    }

    fn row(&self) -> Ciphertext {
        serde_json::to_vec(self).expect("texts are JSON").into()
    }

    /// Decrypts the root key; `None` if `key` is wrong.
    pub(in super::super) fn open_root_key(&self, key: &UnsealKey) -> Option<RootKey> {
        key.open_root_key(&STANDARD.decode(&self.root_key).ok()?).or_else(|| self.next.as_ref()?.open_root_key(key))
    }

    /// Writes the rows, which puts this auto-unseal in force.
    pub(in super::super) fn write(&self, txn: &mut Txn, key: &UnsealKey) {
        txn.put_raw(keys::auto_seal(), self.row());
        txn.put(keys::auto_unseal_key(), Secret::new(key.expose().to_vec()));
    }
}

/// Returns the row of auto-unseal for another root key, for the adoption of a primary's keys. `None` without auto-unseal.
///
/// # Errors
/// If the rows cannot be read.
pub fn auto_seal_for(ctx: &NodeContext, root: &RootKey) -> Result<Option<Op>, EngineError> {
    let mut txn = ctx.begin().map_err(internal)?;
    let Some(seal) = read(&mut txn)? else { return Ok(None) };
    let key = auto_key(&mut txn)?.ok_or_else(|| internal("the auto-unseal key is missing"))?;
    let seal = AutoSeal { root_key: STANDARD.encode(key.root_key_row(ctx.entropy.as_ref(), root)), next: None, ..seal };
    Ok(Some(Op::Put { key: keys::auto_seal(), value: seal.row() }))
}

fn read(txn: &mut Txn) -> Result<Option<AutoSeal>, BarrierError> {
    let row = txn.get_raw(&keys::auto_seal())?;
    row.map(|row| serde_json::from_slice(&row).map_err(|_| BarrierError::Damaged(keys::auto_seal()))).transpose()
}

fn auto_key(txn: &mut Txn) -> Result<Option<UnsealKey>, EngineError> {
    Ok(txn.get(&keys::auto_unseal_key())?.and_then(UnsealKey::new))
}

impl Seal {
    /// Returns the stored auto-unseal; `None` if the cluster has none.
    pub(in super::super) fn auto_seal(&self) -> Result<Option<AutoSeal>, SealError> {
        match self.raw(&keys::auto_seal())? {
            None => Ok(None),
            Some(row) => serde_json::from_slice(&row).map(Some).map_err(|_| SealError::failed("the stored auto-unseal is damaged")),
        }
    }

    /// Returns the encrypted auto-unseal key, and the configured unsealer that can decrypt it. `None` without auto-unseal, or if the
    /// configuration lacks the unsealer.
    pub(in super::super) fn unsealer(&self) -> Result<Option<(WrappedUnsealKey, &Arc<dyn Unsealer>)>, SealError> {
        let Some(AutoSeal { kept, .. }) = self.auto_seal()? else { return Ok(None) };
        let keeper = self.seals.keeper(&kept.kind, &kept.name);
        Ok(keeper.map(|keeper| (kept, keeper)))
    }

    /// Returns type and name of the seal of this cluster, or of the cluster to join; `None` before there is one.
    pub(in super::super) fn present_seal(&self) -> Result<Option<(String, String)>, SealError> {
        if self.seal_config()?.is_none() {
            return Ok(None);
        }
        let kept = match self.pending_join() {
            Some(join) => join.seal.kept.clone(),
            None => self.auto_seal()?.map(|seal| seal.kept),
        };
        Ok(Some(kept.map_or_else(|| (SHAMIR.to_owned(), SHAMIR.to_owned()), |kept| (kept.kind, kept.name))))
    }

    /// Returns the key that encrypts the challenges of joining nodes. Only the cluster's shares or its unsealer lead to that key.
    pub(in super::super) fn join_cipher(&self) -> Result<AeadKey, EngineError> {
        let mut txn = self.ctx().begin().map_err(internal)?;
        // A stolen site has the join key, and a node would receive the next root key.
        if txn.exists(&keys::exposed_keys())? {
            return Err(EngineError::Unavailable(
                "no node can join until the root key is replaced, because a site was compromised".to_owned(),
            ));
        }
        let key = match auto_key(&mut txn)? {
            Some(key) => Some(key.join_key()),
            None => txn.get(&keys::join_key())?,
        };
        let key = key.ok_or_else(|| EngineError::Unavailable("the join key was not received yet".to_owned()))?;
        AeadKey::new(key.expose()).map_err(internal)
    }

    /// Generates an auto-unseal key, and encrypts it for its row. `None` if `unsealer` uses shares.
    pub(in super::super) async fn fresh_auto_key(&self, unsealer: &dyn Unsealer) -> Result<Option<(UnsealKey, WrappedKey)>, SealError> {
        if !unsealer.is_auto() {
            return Ok(None);
        }
        let key = UnsealKey::fresh(self.ctx().entropy.as_ref());
        let wrapped = unsealer.encrypt(key.secret()).await.map_err(SealError::Failed)?;
        Ok(wrapped.map(|wrapped| (key, wrapped)))
    }

    /// Replaces the auto-unseal key of this cluster with one that `unsealer` encrypts, or removes it if `unsealer` uses shares.
    pub(in super::super) async fn renew_auto_seal(&self, unsealer: &Arc<dyn Unsealer>) -> Result<(), SealError> {
        let fresh = self.fresh_auto_key(unsealer.as_ref()).await?;
        let ctx = self.ctx();
        // Read before the transaction begins, whose keyring must not be older than this root key.
        let held = ctx.keys()?;
        ctx.write(|txn| {
            let Some((key, wrapped)) = &fresh else {
                txn.delete(keys::auto_seal());
                txn.delete(keys::auto_unseal_key());
                return Ok(());
            };
            guard_root_key(txn, &held)?;
            let expects_root_key = ctx.keys().map_err(internal)?.next_root.is_some();
            let next = read(txn)?.and_then(|stored| stored.next).filter(|_| expects_root_key);
            let seal = AutoSeal::new(unsealer.as_ref(), wrapped.clone(), key, ctx.entropy.as_ref(), &held.root);
            AutoSeal { next, ..seal }.write(txn, key);
            Ok(())
        })
        .await?;
        tracing::warn!(seal = unsealer.kind(), name = unsealer.name(), "the seal of the cluster has changed");
        Ok(())
    }

    /// Returns the unsealer of this cluster; `None` without auto-unseal.
    pub(in super::super) fn required_unsealer(&self) -> Result<Option<&Arc<dyn Unsealer>>, SealError> {
        let Some(AutoSeal { kept, .. }) = self.auto_seal()? else { return Ok(None) };
        let unsealer = self.seals.keeper(&kept.kind, &kept.name);
        unsealer.map(Some).ok_or_else(|| SealError::failed("the configuration of this node lacks the cluster's seal"))
    }

    /// Checks that the auto-unseal could take another root key.
    pub(crate) async fn check_auto_seal(&self) -> Result<(), SealError> {
        let Some(unsealer) = self.required_unsealer()? else { return Ok(()) };
        let fresh = self.fresh_auto_key(unsealer.as_ref()).await;
        fresh.map(drop).map_err(|error| SealError::Unavailable(format!("the auto-unseal service fails: {error}")))
    }

    /// Lets nodes unseal themselves with the root key in force, and with `next`.
    pub(in super::super) async fn store_next_auto_seal(&self, next: &RootKey) -> Result<(), SealError> {
        let Some(unsealer) = self.required_unsealer()? else { return Ok(()) };
        let Some((key, wrapped)) = self.fresh_auto_key(unsealer.as_ref()).await? else { return Ok(()) };
        let next = Box::new(AutoSeal::new(unsealer.as_ref(), wrapped, &key, self.ctx().entropy.as_ref(), next));
        let stored = self.ctx().write(|txn| {
            if let Some(seal) = read(txn)? {
                txn.put_raw(keys::auto_seal(), AutoSeal { next: Some(next.clone()), ..seal }.row());
            }
            Ok(())
        });
        Ok(stored.await?)
    }

    /// Reports whether the auto-unseal key belongs to another root key than the one in force.
    pub(super) fn is_auto_seal_outdated(&self) -> Result<bool, SealError> {
        let Some(seal) = self.auto_seal()? else { return Ok(false) };
        let held = self.ctx().keys()?;
        let key = self.ctx().begin()?.get(&keys::auto_unseal_key()).map_err(WriteError::from)?.and_then(UnsealKey::new);
        Ok(key.and_then(|key| seal.open_root_key(&key)).is_some_and(|root| root != held.root))
    }
}

/// Makes the write conflict if the root key changes concurrently, because the cluster adopts another primary's keys.
pub(in super::super) fn guard_root_key(txn: &mut Txn, held: &UnsealedKeys) -> Result<(), EngineError> {
    let row = txn.get_raw(&keys::keyring())?.ok_or_else(|| internal("there is no stored keyring"))?;
    Keyring::decrypt(&held.root.cipher, &row).map(|_| ()).map_err(internal)
}
