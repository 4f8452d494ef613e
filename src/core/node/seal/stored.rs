//! The raw rows of the seal: its configuration and the root key, with the keys that encrypt them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Seal, SealError};
use crate::base::{RootKey, UnsealedKeys, WriteError, keys};
use coffer_barrier::KeyringError;
use coffer_crypto::aead::{AeadKey, KEY_BYTES};
use coffer_crypto::{Entropy, entropy, kdf};
use coffer_sdk::EngineError;
use coffer_state_machine::Ciphertext;
use coffer_types::Secret;

const ROOT_KEY_CONTEXT: &[u8] = b"coffer root key v1";
const JOIN_PURPOSE: &str = "coffer join v1";

/// Number of shares and threshold. Not secret.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SealConfig {
    /// Number of shares.
    pub secret_shares: u8,
    /// Number of shares that unseal.
    pub secret_threshold: u8,
    /// Creation time of the shares, in milliseconds.
    ///
    /// Stored by 0.1.0: no time, which reads as 0.
    #[serde(default)]
    pub created_ms: u64,
}

impl SealConfig {
    /// Configuration of a self-initialized cluster until it has recovery shares.
    pub(super) const NO_SHARES: Self = Self { secret_shares: 0, secret_threshold: 0, created_ms: 0 };

    /// Checks a requested configuration. Texts are Vault's.
    ///
    /// # Errors
    /// If the numbers are invalid.
    pub fn checked(shares: i64, threshold: i64) -> Result<Self, &'static str> {
        if shares < 1 {
            return Err("shares must be at least one");
        }
        if threshold < 1 {
            return Err("threshold must be at least one");
        }
        if shares > 1 && threshold == 1 {
            return Err("threshold must be greater than one for multiple shares");
        }
        let shares = u8::try_from(shares).map_err(|_| "shares must be less than 256")?;
        let threshold = u8::try_from(threshold).map_err(|_| "threshold must be less than 256")?;
        if threshold > shares {
            return Err("threshold cannot be larger than shares");
        }
        Ok(Self { secret_shares: shares, secret_threshold: threshold, created_ms: 0 })
    }

    /// Returns the row.
    pub(super) fn row(self) -> Ciphertext {
        serde_json::to_vec(&self).expect("numbers are JSON").into()
    }
}

/// Unseal key: the result of combining shares, or of auto-unseal. Decrypts the root key and nothing else.
pub(in super::super) struct UnsealKey {
    secret: Secret<Vec<u8>>,
    cipher: AeadKey,
}

impl UnsealKey {
    /// Generates a key.
    pub(super) fn fresh(source: &dyn Entropy) -> Self {
        Self::new(entropy::random_secret(source, KEY_BYTES)).expect("a fresh key has the right length")
    }

    /// Creates the key from combined shares; `None` if the length is wrong.
    pub(super) fn new(secret: Secret<Vec<u8>>) -> Option<Self> {
        let cipher = AeadKey::new(secret.expose()).ok()?;
        Some(Self { secret, cipher })
    }

    /// Returns the bytes of the key, for splitting into shares.
    pub(super) fn expose(&self) -> &[u8] {
        self.secret.expose()
    }

    /// Returns the key, for encryption by an unsealer.
    pub(super) fn secret(&self) -> &Secret<Vec<u8>> {
        &self.secret
    }

    /// Compares two keys in constant time.
    pub(super) fn is(&self, other: &Self) -> bool {
        self.secret.ct_eq(other.expose())
    }

    /// Derives the key that joining nodes prove to have.
    pub(in super::super) fn join_key(&self) -> Secret<Vec<u8>> {
        kdf::derive(self.secret.expose(), JOIN_PURPOSE)
    }

    /// Encrypts `root` for its row.
    pub(super) fn root_key_row(&self, source: &dyn Entropy, root: &RootKey) -> Ciphertext {
        self.cipher.encrypt(source, ROOT_KEY_CONTEXT, root.secret.expose()).into()
    }

    /// Decrypts the row of [`Self::root_key_row`]; `None` if this is the wrong key.
    pub(super) fn open_root_key(&self, row: &[u8]) -> Option<RootKey> {
        RootKey::new(self.cipher.decrypt(ROOT_KEY_CONTEXT, row).ok()?).ok()
    }
}

/// Decrypts the `row` with the root key of a snapshot.
pub(crate) fn root_key_of_shares(shares: &[Secret<String>], row: &[u8]) -> Result<RootKey, String> {
    let shares = shares.iter().map(|share| super::collector::parse_share(share.expose())).collect::<Result<Vec<_>, _>>()?;
    let unseal_key = coffer_crypto::shamir::combine(&shares).ok().and_then(UnsealKey::new);
    let root = unseal_key.and_then(|key| key.open_root_key(row));
    root.ok_or_else(|| "these keys don't open the snapshot: it needs those that were valid when it was saved".to_owned())
}

impl Seal {
    /// Reports whether the row with the seal configuration exists.
    pub(super) fn has_seal_config(&self) -> bool {
        matches!(self.ctx.store.get(&keys::seal_config()), Ok(Some(_)))
    }

    /// Returns the seal configuration of this cluster, or of the cluster to join.
    pub(in super::super) fn seal_config(&self) -> Result<Option<SealConfig>, SealError> {
        if let Some(join) = &self.progress().join {
            return Ok(Some(join.seal.config));
        }
        match self.raw(&keys::seal_config())? {
            None => Ok(None),
            Some(row) => serde_json::from_slice(&row).map(Some).map_err(|_| SealError::failed("the stored seal configuration is damaged")),
        }
    }

    /// Reports whether the cluster's state has arrived.
    pub(in super::super) fn has_keyring(&self) -> bool {
        matches!((self.raw(&keys::keyring()), self.raw(&keys::root_key())), (Ok(Some(_)), Ok(Some(_))))
    }

    /// Decrypts the root key with an unseal key or an auto-unseal key. `None` if the key is wrong, or there is no root key yet.
    pub(in super::super) fn open_root_key(&self, unseal_key: &UnsealKey) -> Result<Option<RootKey>, SealError> {
        let by_shares = self.raw(&keys::root_key())?.and_then(|row| unseal_key.open_root_key(&row));
        if by_shares.is_some() {
            return Ok(by_shares);
        }
        Ok(self.auto_seal()?.and_then(|seal| seal.open_root_key(unseal_key)))
    }

    /// Decrypts the stored keyring with any epoch of `newest`, and adds this cluster's former keys. `None` if there is no keyring yet.
    pub(super) fn open_keyring(&self, newest: &RootKey) -> Result<Option<Result<UnsealedKeys, KeyringError>>, SealError> {
        let Some(row) = self.raw(&keys::keyring())? else { return Ok(None) };
        let own_former = self.raw(&keys::former_keys())?;
        let copied_former = self.raw(&keys::copied(&keys::former_keys()))?;
        let open = || -> Result<UnsealedKeys, KeyringError> {
            let (root, keyring) = newest.open_keyring(&row)?;
            let mut all = keyring.clone();
            if let Some(former) = &own_former {
                all = all.with_former_keys_of(&newest.add_former_keys(&keyring, former)?);
            }
            // The rows of a DR secondary may be encrypted with former keys of its primary. During a repair, that row may be of another epoch.
            if let Some(Ok(copied)) = copied_former.map(|former| newest.add_former_keys(&keyring, &former)) {
                all = all.with_former_keys_of(&copied);
            }
            let next_root = (root != *newest).then(|| newest.clone());
            Ok(UnsealedKeys { root, keyring: Arc::new(all), next_root })
        };
        Ok(Some(open()))
    }

    pub(super) fn raw(&self, key: &coffer_types::RowKey) -> Result<Option<Ciphertext>, SealError> {
        Ok(self.ctx.store.get(key)?.map(|stored| stored.value))
    }
}

/// Creates an error for closures of `NodeContext::write`.
pub(super) fn internal(error: impl std::fmt::Display) -> EngineError {
    EngineError::Internal(error.to_string())
}

impl From<crate::base::SealedError> for SealError {
    fn from(sealed: crate::base::SealedError) -> Self {
        WriteError::from(sealed).into()
    }
}
