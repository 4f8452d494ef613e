//! From unseal keys, or an auto-unseal service, to the root key.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use serde::Deserialize;

use super::keyring::{KEYRING, Key, Keyring};
use super::row_file::RowFile;
use super::{BackupError, shares};
use coffer_types::Secret;

const SEAL_CONFIG: &str = "core/seal-config";
/// The root key, encrypted by the seal.
const STORED_KEYS: &str = "core/hsm/barrier-unseal-keys";
/// Beginning of a value that several seals have encrypted.
const MULTI_WRAP: &[u8] = b"multiwrapvalue:1";
const NONCE_BYTES: usize = 12;
/// With auto-unseal: the key whose shares authorize operations.
const RECOVERY_KEY: &str = "core/recovery-key";
const RECOVERY_CONFIG: &str = "core/recovery-config";

/// Seal configuration of the former server.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct SealConfig {
    /// `shamir`, or the name of the auto-unseal service.
    #[serde(rename = "type")]
    pub kind: String,
    /// Number of key shares.
    #[serde(default)]
    pub secret_shares: usize,
    /// Number of shares that unseal.
    #[serde(default)]
    pub secret_threshold: usize,
}

impl SealConfig {
    /// Reports whether key shares unseal the server.
    pub fn is_shamir(&self) -> bool {
        self.kind == "shamir"
    }
}

/// Decrypts a value at the auto-unseal service.
pub type Unwrap<'u> = dyn Fn(&[u8]) -> Result<Secret<Vec<u8>>, String> + 'u;

/// Keys that decrypt a backup.
pub enum SealKey<'u> {
    /// Unseal keys, or the key of a `static` seal.
    Keys(&'u [Secret<Vec<u8>>]),
    /// An auto-unseal service.
    Service(&'u Unwrap<'u>),
}

/// Keys of an unsealed backup.
pub struct UnsealedKeys {
    /// Data keys.
    pub keyring: Keyring,
    /// The combined unseal key or recovery key, with the number of its shares.
    pub unseal_key: Option<(Secret<Vec<u8>>, SealConfig)>,
}

#[derive(Clone, PartialEq, Message)]
struct BlobInfo {
    #[prost(bytes = "vec", tag = "1")]
    ciphertext: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    iv: Vec<u8>,
    #[prost(message, optional, tag = "5")]
    key_info: Option<KeyInfo>,
}

#[derive(Clone, PartialEq, Message)]
struct KeyInfo {
    #[prost(bytes = "vec", tag = "5")]
    wrapped_key: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct MultiWrapValue {
    #[prost(message, repeated, tag = "2")]
    slots: Vec<BlobInfo>,
}

impl BlobInfo {
    fn decrypt(&self, key: &[u8]) -> Option<Secret<Vec<u8>>> {
        let (nonce, ciphertext) =
            if self.iv.is_empty() { self.ciphertext.split_at_checked(NONCE_BYTES)? } else { (&*self.iv, &*self.ciphertext) };
        Key::new(key)?.decrypt(nonce, &[], ciphertext)
    }
}

pub fn config(rows: &RowFile) -> Result<SealConfig, BackupError> {
    read_config(rows, SEAL_CONFIG)?.ok_or_else(|| BackupError::row(SEAL_CONFIG, "it is missing: the server was never initialized"))
}

fn read_config(rows: &RowFile, name: &str) -> Result<Option<SealConfig>, BackupError> {
    let Some(row) = rows.get(name)? else { return Ok(None) };
    let config: SealConfig = serde_json::from_slice(&row).map_err(|error| BackupError::row(name, error))?;
    Ok(Some(SealConfig { kind: if config.kind.is_empty() { "shamir".to_owned() } else { config.kind }, ..config }))
}

/// Decrypts the keyring.
pub fn unseal(rows: &RowFile, key: SealKey<'_>) -> Result<UnsealedKeys, BackupError> {
    let config = config(rows)?;
    let keyring = rows.get(KEYRING)?.ok_or_else(|| BackupError::row(KEYRING, "it is missing"))?;
    let stored = rows.get(STORED_KEYS)?;
    let slots = stored.as_deref().map(slots).transpose()?;
    let of_root = |root_key: &Secret<Vec<u8>>| Keyring::decrypt(root_key.expose(), KEYRING, &keyring);
    match key {
        SealKey::Service(unwrap) => {
            let slots = slots.ok_or_else(|| BackupError::row(STORED_KEYS, "it is missing: auto-unseal was not used"))?;
            let mut reason = "it has no value".to_owned();
            for slot in &slots {
                match unwrapped(slot, unwrap).and_then(|json| root_key(&json).ok_or_else(|| "the service returned other data".to_owned())) {
                    Ok(root_key) => {
                        let keyring = of_root(&root_key)?.ok_or_else(|| BackupError::row(KEYRING, "the root key does not decrypt it"))?;
                        let unseal_key = recovery_key(rows, |slot| unwrapped(slot, unwrap).ok())?;
                        return Ok(UnsealedKeys { keyring, unseal_key });
                    }
                    Err(error) => reason = error,
                }
            }
            Err(BackupError::Keys(format!("the {} seal did not decrypt the root key: {reason}", config.kind)))
        }
        SealKey::Keys(keys) => {
            // Before Vault 1.3, the unseal key was the root key.
            let root_of = |key: &Secret<Vec<u8>>| match &slots {
                Some(slots) => slots.iter().find_map(|slot| slot.decrypt(key.expose())).and_then(|json| root_key(&json)),
                None => Some(key.clone()),
            };
            let threshold = if config.is_shamir() { config.secret_threshold.max(1) } else { 1 };
            let is_key = |key: &Secret<Vec<u8>>| root_of(key).is_some_and(|root| !matches!(of_root(&root), Ok(None)));
            let unseal_key = shares::combine(keys, threshold, is_key).map_err(|error| match config.is_shamir() {
                true => error,
                false => BackupError::Keys(format!(
                    "this key does not decrypt the root key: the server has a seal of type {:?}, whose recovery keys cannot decrypt anything",
                    config.kind
                )),
            })?;
            let root = root_of(&unseal_key).ok_or_else(|| BackupError::row(STORED_KEYS, "it is invalid"))?;
            let keyring = of_root(&root)?.ok_or_else(|| BackupError::row(KEYRING, "the root key does not decrypt it"))?;
            let unseal_key = match config.is_shamir() {
                true => Some((unseal_key, config)),
                false => recovery_key(rows, |slot| slot.decrypt(unseal_key.expose()))?,
            };
            Ok(UnsealedKeys { keyring, unseal_key })
        }
    }
}

/// Decrypts the recovery key. `None` if there is none.
fn recovery_key(
    rows: &RowFile,
    decrypt: impl Fn(&BlobInfo) -> Option<Secret<Vec<u8>>>,
) -> Result<Option<(Secret<Vec<u8>>, SealConfig)>, BackupError> {
    let (Some(stored), Some(config)) = (rows.get(RECOVERY_KEY)?, read_config(rows, RECOVERY_CONFIG)?) else { return Ok(None) };
    Ok(slots(&stored)?.iter().find_map(decrypt).map(|key| (key, config)))
}

/// Decodes the values of all seals.
fn slots(stored: &[u8]) -> Result<Vec<BlobInfo>, BackupError> {
    let invalid = |_| BackupError::row(STORED_KEYS, "it is invalid");
    match stored.strip_prefix(MULTI_WRAP) {
        // A length of four bytes follows.
        Some(rest) => MultiWrapValue::decode(rest.get(4..).unwrap_or_default()).map(|value| value.slots).map_err(invalid),
        None => BlobInfo::decode(stored).map(|slot| vec![slot]).map_err(invalid),
    }
}

/// Envelope encryption: the service decrypts a data key, if there is one, or else the value itself.
fn unwrapped(slot: &BlobInfo, unwrap: &Unwrap<'_>) -> Result<Secret<Vec<u8>>, String> {
    match slot.key_info.as_ref().map(|info| &info.wrapped_key).filter(|key| !key.is_empty()) {
        Some(wrapped_key) => {
            let data_key = unwrap(wrapped_key)?;
            slot.decrypt(data_key.expose()).ok_or_else(|| "the service returned another key".to_owned())
        }
        None => unwrap(&slot.ciphertext),
    }
}

/// Parses `["<base64>"]`.
fn root_key(json: &Secret<Vec<u8>>) -> Option<Secret<Vec<u8>>> {
    let [key] = serde_json::from_slice::<[String; 1]>(json.expose()).ok()?;
    STANDARD.decode(Secret::new(key).expose()).ok().filter(|key| key.len() == shares::KEY_BYTES).map(Secret::new)
}
