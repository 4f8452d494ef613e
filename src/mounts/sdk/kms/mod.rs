//! Clients of hardware security modules and cloud key services, for managed keys and seals.
//!
//! A `Device` is one key in one service. A [`KeyClient`] bounds its calls, and verifies their results.

pub mod aws;
pub mod azure;
mod client;
mod entry;
pub mod gcp;
pub mod pkcs11;
mod public_key;
#[cfg(test)]
mod tests;
mod transport;

use std::sync::Arc;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::EngineError;
use crate::external::Connector;
use crate::external::credentials::ServerIdentity;
pub use client::KeyClient;
use coffer_crypto::hash::Hash;
use coffer_types::{Clock, Secret};
pub use entry::{COMMON_FIELDS, KEY_TYPES, KeyEntry, KeyType, Usage};
pub use public_key::{KeySpec, fixed_signature};

/// The operation that a key supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mechanism {
    /// RSA signatures with either padding.
    Rsa,
    /// RSASSA-PKCS1-v1_5.
    RsaPkcs1,
    /// RSASSA-PSS, with a salt as long as the hash.
    RsaPss,
    /// ECDSA.
    Ecdsa,
    /// RSAES-OAEP with SHA-256.
    RsaOaep,
    /// RSAES-OAEP with SHA-1, for modules that support no other hash.
    RsaOaepSha1,
    /// AES-GCM. The nonce precedes the ciphertext.
    AesGcm,
}

impl Mechanism {
    /// Reports whether keys sign. All others encrypt.
    pub fn signs(self) -> bool {
        matches!(self, Self::Rsa | Self::RsaPkcs1 | Self::RsaPss | Self::Ecdsa)
    }
}

/// Input of a signature.
#[derive(Clone, Debug)]
pub struct SignInput {
    /// SHA-256, SHA-384 or SHA-512.
    pub hash: Hash,
    /// For RSA keys.
    pub use_pss: bool,
    /// Hash of the message.
    pub digest: Vec<u8>,
    /// The message, if it is short and not secret.
    pub message: Option<Vec<u8>>,
}

impl SignInput {
    /// Returns the input for a public message, such as a certificate.
    pub fn of_message(hash: Hash, use_pss: bool, message: &[u8]) -> Self {
        Self { hash, use_pss, digest: hash.digest(message), message: (message.len() <= aws::MESSAGE_BYTES_MAX).then(|| message.to_vec()) }
    }

    fn hash_bits(&self) -> usize {
        self.hash.output_len() * 8
    }
}

/// Error of a device. The texts contain no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The device has rejected the call.
    #[error("{0}")]
    Invalid(String),
    /// The device has no such key, or several.
    #[error("{0}")]
    Missing(String),
    /// The module has rejected the PIN. Modules lock the user after a few such logins.
    #[error("{0}")]
    WrongPin(String),
    /// The device is unreachable, slow or failing, or has another key than the pinned one.
    #[error("{0}")]
    Unavailable(String),
}

impl From<String> for KeyError {
    fn from(text: String) -> Self {
        Self::Unavailable(text)
    }
}

impl KeyError {
    /// Returns the error of a request that needs the managed key `name`.
    pub fn for_key(&self, name: &str) -> EngineError {
        let text = format!("managed key {name:?}: {self}");
        if matches!(self, Self::Unavailable(_)) { EngineError::Unavailable(text) } else { EngineError::Invalid(text) }
    }

    fn malformed(what: &str) -> Self {
        Self::Unavailable(format!("the device has returned no valid {what}"))
    }
}

/// Libraries, identity and connections of this node that a namespace may use.
#[derive(Clone)]
pub struct DeviceContext {
    /// Connections to key services.
    pub connector: Arc<dyn Connector>,
    /// Time for signed requests.
    pub clock: Arc<dyn Clock>,
    /// The server's own identity, or the reason why the namespace can't use it.
    pub identity: Result<Arc<dyn ServerIdentity>, String>,
    /// Names and paths of PKCS #11 libraries.
    pub libraries: Vec<(String, String)>,
    /// Only the root namespace may name files and endpoints.
    pub is_root: bool,
}

#[async_trait]
trait Device: Send + Sync {
    fn mechanism(&self) -> Mechanism;
    /// Allows one more login with a rejected PIN.
    fn allow_login(&self) {}
    /// Returns the `SubjectPublicKeyInfo`; empty for a symmetric key.
    async fn public_key(&self) -> Result<Vec<u8>, KeyError>;
    /// Returns the present version, if the service rotates the key under its name.
    async fn newest_version(&self) -> Result<Option<String>, KeyError> {
        Ok(None)
    }
    /// Returns the device for a result of [`Self::newest_version`].
    fn at_version(&self, _version: &str) -> Option<Arc<dyn Device>> {
        None
    }
    /// Creates the missing key, so that it can't be extracted.
    async fn generate(&self) -> Result<(), KeyError>;
    /// Returns ECDSA signatures in DER.
    async fn sign(&self, input: &SignInput) -> Result<Vec<u8>, KeyError>;
    /// For symmetric keys.
    async fn encrypt(&self, _plaintext: Secret<Vec<u8>>, _associated: Vec<u8>) -> Result<Vec<u8>, KeyError> {
        Err(KeyError::Invalid("symmetric keys are supported in PKCS #11 modules only".to_owned()))
    }
    async fn decrypt(&self, mechanism: Mechanism, ciphertext: Vec<u8>, associated: Vec<u8>) -> Result<Secret<Vec<u8>>, KeyError>;
}

fn base64_field(response: &Value, field: &str) -> Result<Vec<u8>, KeyError> {
    response[field].as_str().and_then(|text| crate::base64::decode(text).ok()).ok_or_else(|| KeyError::malformed(field))
}
