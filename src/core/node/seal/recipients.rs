//! PGP keys of the people who receive key shares or a root token: only they can decrypt the response of the operation.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use super::collector::base64_any;
use super::{RekeyTarget, SealError};
use coffer_crypto::Entropy;
use coffer_pgp::PgpKey;
use coffer_types::{RowKey, Secret, Timestamp};

/// Parses a key in base64.
///
/// # Errors
/// If the key is invalid, or can't encrypt now.
pub(super) fn recipient(text: &str, now: Timestamp) -> Result<PgpKey, SealError> {
    let error = |error: &dyn std::fmt::Display| SealError::Invalid(format!("error parsing given PGP key: {error}"));
    // Tools wrap base64 after 76 characters.
    let bytes = base64_any(&text.split_whitespace().collect::<String>()).ok_or_else(|| error(&"it is not base64"))?;
    PgpKey::parse(&bytes, now).map_err(|reason| error(&reason))
}

/// Encrypts a token, and encodes it in base64.
///
/// # Errors
/// If the library fails.
pub(super) fn encrypt_token(key: &PgpKey, source: &dyn Entropy, token: &Secret<String>) -> Result<String, SealError> {
    let encrypted = key.encrypt(source, token.expose().as_bytes());
    encrypted.map(|bytes| STANDARD.encode(bytes)).map_err(|error| SealError::Failed(error.to_string()))
}

/// PGP keys, one for each share. Empty if the shares are returned in plain text.
#[derive(Clone, Debug, Default)]
pub(super) struct Recipients(Vec<PgpKey>);

impl Recipients {
    /// Parses the keys of a request.
    ///
    /// # Errors
    /// If the number of keys is not that of the shares, or a key is invalid.
    pub(super) fn parse(keys: Option<&Vec<String>>, shares: u8, now: Timestamp) -> Result<Self, SealError> {
        let keys = keys.map_or(&[][..], Vec::as_slice);
        if !keys.is_empty() && keys.len() != usize::from(shares) {
            return Err(SealError::invalid("count mismatch between number of provided PGP keys and number of shares"));
        }
        keys.iter().map(|key| recipient(key, now)).collect::<Result<_, _>>().map(Self)
    }

    /// Returns the fingerprints in the order of the shares. `None` without keys.
    pub(super) fn fingerprints(&self) -> Option<Vec<String>> {
        (!self.0.is_empty()).then(|| self.0.iter().map(PgpKey::fingerprint).collect())
    }

    /// Encrypts each share in hexadecimal, as Vault does: people can paste what `gpg` prints.
    ///
    /// # Errors
    /// If the library fails.
    pub(super) fn encrypt(&self, source: &dyn Entropy, shares: Vec<Secret<Vec<u8>>>) -> Result<Vec<Secret<Vec<u8>>>, SealError> {
        if self.0.is_empty() {
            return Ok(shares);
        }
        let encrypt = |(key, share): (&PgpKey, &Secret<Vec<u8>>)| {
            let text = Secret::new(hex::encode(share.expose()));
            key.encrypt(source, text.expose().as_bytes()).map(Secret::new).map_err(|error| SealError::Failed(error.to_string()))
        };
        self.0.iter().zip(&shares).map(encrypt).collect()
    }

    /// Creates the backup of encrypted shares, in hexadecimal.
    pub(super) fn backup(&self, nonce: &str, shares: &[Secret<Vec<u8>>]) -> ShareBackup {
        let mut keys = BTreeMap::<String, Vec<String>>::new();
        for (key, share) in self.0.iter().zip(shares) {
            keys.entry(key.fingerprint()).or_default().push(hex::encode(share.expose()));
        }
        ShareBackup { nonce: nonce.to_owned(), keys }
    }
}

/// Encrypted shares of the last rekey with `backup`, in case its response was lost.
#[derive(Clone, Serialize, Deserialize)]
pub struct ShareBackup {
    /// Nonce of the rekey.
    pub nonce: String,
    /// Shares in hexadecimal, by the fingerprint of the PGP key.
    pub keys: BTreeMap<String, Vec<String>>,
}

impl std::fmt::Debug for ShareBackup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ShareBackup({})", self.nonce)
    }
}

impl ShareBackup {
    /// Returns the key of the row.
    pub fn row_key(target: RekeyTarget) -> RowKey {
        match target {
            RekeyTarget::Barrier => RowKey::shared("sys/unseal-shares-backup"),
            RekeyTarget::Recovery => RowKey::shared("sys/recovery-shares-backup"),
        }
    }

    /// Returns the shares in base64. `None` if the row is damaged.
    pub fn keys_base64(&self) -> Option<BTreeMap<&str, Vec<String>>> {
        let encode = |key: &String| hex::decode(key).ok().map(|share| STANDARD.encode(share));
        self.keys.iter().map(|(print, keys)| Some((print.as_str(), keys.iter().map(encode).collect::<Option<_>>()?))).collect()
    }

    /// Encodes the row.
    pub(super) fn row(&self) -> Secret<Vec<u8>> {
        Secret::new(serde_json::to_vec(self).expect("texts are JSON"))
    }
}
