//! Managed keys, as engines use them: private keys that stay in a hardware security module or a cloud's key service.
//!
//! Not here: the devices (`kms`), entries and permissions (`core::mounts::managed_keys`).

use std::sync::Arc;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use crate::kms::{Mechanism, SignInput, Usage};
use crate::{EngineError, Field, FieldData, FieldType, base64};
use coffer_crypto::mac::sha256;
use coffer_types::Secret;

/// Request fields that select a key.
pub const FIELDS: &[Field] = &[
    Field::new("managed_key_name", FieldType::Text, "Name of a managed key. Excludes managed_key_id."),
    Field::new("managed_key_id", FieldType::Text, "UUID of a managed key. Excludes managed_key_name."),
];

/// A key that an engine has stored. It is found by its name and verified by `pinned`, so an entry that was deleted can be created again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagedKey {
    /// UUID of the entry.
    pub id: String,
    /// Name of the entry.
    pub name: String,
    /// The operation that the key supports.
    pub mechanism: Mechanism,
    /// The `SubjectPublicKeyInfo`; for a symmetric key, a ciphertext that it has created.
    #[serde(with = "base64::bytes")]
    pub pinned: Vec<u8>,
    /// Version of the key, if its service rotates it under its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

impl ManagedKey {
    /// Returns the `SubjectPublicKeyInfo`; empty for a symmetric key.
    pub fn public_key(&self) -> &[u8] {
        if self.mechanism == Mechanism::AesGcm { &[] } else { &self.pinned }
    }
}

/// Returns the SHA-256 of a `SubjectPublicKeyInfo` in hexadecimal; empty for a symmetric key.
pub fn fingerprint(public_key: &[u8]) -> String {
    if public_key.is_empty() { String::new() } else { hex::encode(sha256(public_key)) }
}

/// The entry that a request names.
#[derive(Clone, Debug)]
pub enum KeySelector {
    /// `managed_key_name`.
    Name(String),
    /// `managed_key_id`.
    Id(String),
}

impl KeySelector {
    /// Reads [`FIELDS`].
    ///
    /// # Errors
    /// If both are set.
    pub fn parse(data: &FieldData) -> Result<Option<Self>, EngineError> {
        let text = |field: &Field| data.text(field.name).map(|text| text.filter(|text| !text.is_empty()).map(|text| text.to_lowercase()));
        match (text(&FIELDS[0])?, text(&FIELDS[1])?) {
            (Some(_), Some(_)) => Err(EngineError::invalid("only one of managed_key_name and managed_key_id can be set")),
            (name, id) => Ok(name.map(Self::Name).or(id.map(Self::Id))),
        }
    }

    /// Reads [`FIELDS`] of a request whose type of key `is_managed`.
    ///
    /// # Errors
    /// If the fields contradict the type, which is called `managed_type` for managed keys.
    pub fn for_type(data: &FieldData, is_managed: bool, managed_type: &str) -> Result<Option<Self>, EngineError> {
        match Self::parse(data)? {
            None if is_managed => Err(EngineError::Invalid(format!("the type {managed_type} needs managed_key_name or managed_key_id"))),
            Some(_) if !is_managed => {
                Err(EngineError::Invalid(format!("managed_key_name and managed_key_id need the type {managed_type}")))
            }
            selector => Ok(selector),
        }
    }
}

/// Operation with a key. None changes the device, so a handler may repeat it.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the names of the fields suffice")]
pub enum KeyOperation {
    /// Returns a verified signature, in DER for ECDSA.
    Sign(SignInput),
    /// Returns the ciphertext.
    Encrypt { plaintext: Secret<Vec<u8>>, associated: Vec<u8> },
    /// Returns the plaintext.
    Decrypt { ciphertext: Vec<u8>, associated: Vec<u8> },
}

/// The keys of one mount. Errors are `Unavailable` for a failing device, and `Invalid` otherwise.
#[async_trait]
#[allow(clippy::missing_errors_doc, reason = "the same for all methods")]
pub trait ManagedKeyProvider: Send + Sync {
    /// Finds the key on its device, or generates it if the entry allows that. Idempotent.
    async fn bind(&self, selector: &KeySelector) -> Result<ManagedKey, EngineError>;
    /// Checks that the mount may use the key for `usage`, without calling the device.
    fn permit(&self, key: &ManagedKey, usage: Usage) -> Result<(), EngineError>;
    /// Runs an operation.
    async fn run(&self, key: &ManagedKey, operation: KeyOperation) -> Result<Secret<Vec<u8>>, EngineError>;
    /// Returns the names of the keys whose last call from this mount found the device unavailable.
    fn unavailable(&self) -> Vec<String>;
}

/// The provider of a mount; none outside a server.
#[derive(Clone, Default)]
pub struct ManagedKeys(pub Option<Arc<dyn ManagedKeyProvider>>);

impl ManagedKeys {
    /// Returns the provider.
    ///
    /// # Errors
    /// Outside a server.
    pub fn get(&self) -> Result<&dyn ManagedKeyProvider, EngineError> {
        self.0.as_deref().ok_or_else(|| EngineError::invalid("managed keys need a running server"))
    }

    /// Runs [`KeyOperation::Sign`].
    ///
    /// # Errors
    /// See [`ManagedKeyProvider`].
    pub async fn sign(&self, key: &ManagedKey, input: SignInput) -> Result<Vec<u8>, EngineError> {
        Ok(self.get()?.run(key, KeyOperation::Sign(input)).await?.expose().clone())
    }
}
