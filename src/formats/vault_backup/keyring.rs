//! The barrier of Vault and OpenBao: rows under AES-256-GCM with the data keys of a keyring.

use std::collections::BTreeMap;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;

use super::BackupError;
use coffer_types::Secret;

/// Row with the data keys.
pub const KEYRING: &str = "core/keyring";
/// Versions of the row format: without and with the row's key as associated data.
const VERSION_WITHOUT_KEY: u8 = 1;
const VERSION: u8 = 2;

/// An AES-256-GCM key.
pub struct Key(LessSafeKey);

impl Key {
    /// `None` for another length than 32 bytes.
    pub fn new(key: &[u8]) -> Option<Self> {
        UnboundKey::new(&AES_256_GCM, key).ok().map(|key| Self(LessSafeKey::new(key)))
    }

    /// Decrypts `ciphertext` with the tag at the end.
    pub fn decrypt(&self, nonce: &[u8], associated_data: &[u8], ciphertext: &[u8]) -> Option<Secret<Vec<u8>>> {
        let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
        let mut data = ciphertext.to_vec();
        let length = self.0.open_in_place(nonce, Aad::from(associated_data), &mut data).ok()?.len();
        data.truncate(length);
        Some(Secret::new(data))
    }

    /// Decrypts a row: term, version, nonce, ciphertext.
    fn decrypt_row(&self, row: &str, value: &[u8]) -> Option<Secret<Vec<u8>>> {
        let (head, rest) = value.split_first_chunk::<5>()?;
        let (nonce, ciphertext) = rest.split_at_checked(NONCE_LEN)?;
        match head[4] {
            VERSION_WITHOUT_KEY => self.decrypt(nonce, &[], ciphertext),
            VERSION => self.decrypt(nonce, row.as_bytes(), ciphertext),
            _ => None,
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct StoredKeyring {
    master_key: String,
    keys: Vec<StoredKey>,
    #[serde(default)]
    rotation_config: KeyRotation,
}

/// Settings of `sys/rotate/config`, which the keyring contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct KeyRotation {
    /// Whether automatic rotation is disabled.
    pub disabled: bool,
    /// Number of encryptions with one key; zero for the default.
    pub max_operations: i64,
    /// Maximum age of a key in nanoseconds; zero for no limit.
    pub interval: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct StoredKey {
    term: u32,
    value: String,
}

/// Data keys by term, and the settings of their rotation.
pub struct Keyring {
    keys: BTreeMap<u32, Key>,
    pub rotation: KeyRotation,
}

impl Keyring {
    /// Decrypts the row [`KEYRING`]. `None` if the root key is wrong.
    ///
    /// # Errors
    /// If the content is invalid.
    pub fn decrypt(root_key: &[u8], row: &str, value: &[u8]) -> Result<Option<Self>, BackupError> {
        let Some(json) = Key::new(root_key).and_then(|key| key.decrypt_row(row, value)) else { return Ok(None) };
        let invalid = || BackupError::row(row, "the keyring is invalid");
        let stored: StoredKeyring = serde_json::from_slice(json.expose()).map_err(|_| invalid())?;
        let decode = |text: &str| STANDARD.decode(text).map(Secret::new).map_err(|_| invalid());
        if !decode(&stored.master_key)?.ct_eq(root_key) {
            return Err(BackupError::row(row, "the keyring belongs to another root key"));
        }
        let key = |stored: &StoredKey| Ok((stored.term, Key::new(decode(&stored.value)?.expose()).ok_or_else(invalid)?));
        let keys = stored.keys.iter().map(key).collect::<Result<_, BackupError>>()?;
        Ok(Some(Self { keys, rotation: stored.rotation_config }))
    }

    /// Decrypts the value of `row`.
    ///
    /// # Errors
    /// With the reason.
    pub fn decrypt_row(&self, row: &str, value: &[u8]) -> Result<Secret<Vec<u8>>, BackupError> {
        let term = value.first_chunk().map(|term| u32::from_be_bytes(*term));
        let key = term.and_then(|term| self.keys.get(&term)).ok_or_else(|| BackupError::row(row, "its encryption key is missing"))?;
        // Vault's file storage drops a trailing slash from the name of a row, but the ciphertext is bound to the complete name.
        let plaintext = key.decrypt_row(row, value).or_else(|| key.decrypt_row(&format!("{row}/"), value));
        plaintext.ok_or_else(|| BackupError::row(row, "it was changed"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Vault 2.0.1 writes this row about a minute after it has issued a certificate.
    #[test]
    fn a_row_whose_file_name_lacks_its_trailing_slash_is_intact() {
        let key = Key::new(&STANDARD.decode("ezx+dPW2GqW+mDBRFK2uEIcvrokGVAGKEYQX3lxeldY=").unwrap()).unwrap();
        let keyring = Keyring { keys: [(1, key)].into(), rotation: KeyRotation::default() };
        let value = STANDARD.decode("AAAAAQIWn66ghRIDzBQMBKJYA+oxI/J7zuzeRN8+CHtQVbOCWVCT").unwrap();
        assert_eq!(keyring.decrypt_row("sys/billing/local/2026/12/normalizedCertsIssued", &value).unwrap().expose(), b"1.0535");
        assert!(keyring.decrypt_row("sys/billing/local/2026/11/normalizedCertsIssued", &value).is_err());
    }
}
