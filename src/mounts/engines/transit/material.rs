//! Key material of a version: generation and import.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::key_type::KeyType;
use super::{ecdsa, ed25519, rsa};
use coffer_crypto::Entropy;
use coffer_crypto::entropy::random_secret;
use coffer_sdk::managed_key::ManagedKey;
use coffer_sdk::toolkit::run_cpu_bound;
use coffer_sdk::{EngineError, base64};
use coffer_types::{Secret, pem};

/// Length of the HMAC key of a version, in bytes. Keys of type `hmac` have a chosen length.
const HMAC_KEY_BYTES: usize = 32;
/// Allowed lengths of keys of type `hmac`, in bytes.
pub(super) const HMAC_KEY_SIZES: std::ops::RangeInclusive<usize> = 32..=512;

/// A private key and its public key, in the formats of [`Material`].
pub(super) type Pair = (Secret<Vec<u8>>, Vec<u8>);

/// The key material of one version.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Material {
    /// A symmetric key as it is; an Ed25519 key as its seed and its public key; others in PKCS#8. Empty if only the public key was imported.
    #[serde(with = "base64::secret")]
    pub(super) private: Secret<Vec<u8>>,
    /// An Ed25519 key as it is, others as a `SubjectPublicKeyInfo`. Empty for symmetric keys.
    #[serde(with = "base64::bytes")]
    pub(super) public: Vec<u8>,
    /// The HMAC key, which all types but managed keys have.
    #[serde(with = "base64::secret")]
    pub(super) hmac_key: Secret<Vec<u8>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) managed: Option<ManagedKey>,
}

impl Material {
    pub(super) fn has_private(&self) -> bool {
        !self.private.expose().is_empty()
    }
}

/// Generates key material, on the CPU pool if that is slow.
pub(super) async fn make(key_type: KeyType, key_size: usize, entropy: &Arc<dyn Entropy>) -> Result<Material, EngineError> {
    let entropy = entropy.clone();
    run_cpu_bound(key_type.is_slow(), move || generate(key_type, key_size, entropy.as_ref())).await?
}

/// Generates key material.
pub(super) fn generate(key_type: KeyType, key_size: usize, entropy: &dyn Entropy) -> Result<Material, EngineError> {
    let (private, public) = match key_type {
        KeyType::Ed25519 => ed25519::generate(entropy)?,
        KeyType::P256 | KeyType::P384 | KeyType::P521 => ecdsa::generate(key_type)?,
        KeyType::Rsa2048 | KeyType::Rsa3072 | KeyType::Rsa4096 => rsa::generate(key_type)?,
        _ => (random_secret(entropy, key_type.key_bytes(key_size)), Vec::new()),
    };
    Ok(with_hmac_key(key_type, private, public, entropy))
}

fn with_hmac_key(key_type: KeyType, private: Secret<Vec<u8>>, public: Vec<u8>, entropy: &dyn Entropy) -> Material {
    let hmac_key = if key_type == KeyType::Hmac { private.clone() } else { random_secret(entropy, HMAC_KEY_BYTES) };
    Material { private, public, hmac_key, managed: None }
}

/// Imports a private key: symmetric keys as bytes, others in PKCS#8.
pub(super) fn of_private(key_type: KeyType, key: &Secret<Vec<u8>>, entropy: &dyn Entropy) -> Result<Material, EngineError> {
    let (private, public) = match key_type {
        KeyType::Ed25519 => ed25519::of_pkcs8(key.expose())?,
        KeyType::P256 | KeyType::P384 | KeyType::P521 => ecdsa::of_pkcs8(key_type, key.expose())?,
        KeyType::Rsa2048 | KeyType::Rsa3072 | KeyType::Rsa4096 => rsa::of_pkcs8(key_type, key.expose())?,
        _ => {
            let len = key.expose().len();
            let is_fine = if key_type == KeyType::Hmac { HMAC_KEY_SIZES.contains(&len) } else { len == key_type.key_bytes(0) };
            if !is_fine {
                return Err(not_imported(format!("invalid key size {len} bytes for key type {}", key_type.name())));
            }
            (key.clone(), Vec::new())
        }
    };
    Ok(with_hmac_key(key_type, private, public, entropy))
}

/// Imports a public key in PEM, which encrypts and verifies signatures.
pub(super) fn of_public(key_type: KeyType, text: &str, entropy: &dyn Entropy) -> Result<Material, EngineError> {
    if !key_type.signs() {
        return Err(EngineError::invalid_as_failure("provided type does not support public_key import"));
    }
    let blocks = pem::blocks(text.as_bytes()).unwrap_or_default();
    let spki = blocks
        .into_iter()
        .find(|block| block.label == "PUBLIC KEY")
        .ok_or_else(|| not_imported("error parsing public key: not in PEM format".to_owned()))?;
    let public = public_of_spki(key_type, &spki.der)?;
    Ok(with_hmac_key(key_type, Secret::default(), public, entropy))
}

/// Returns the public key in a `SubjectPublicKeyInfo`, as [`Material::public`] has it.
///
/// # Errors
/// If it is not of this type.
pub(super) fn public_of_spki(key_type: KeyType, spki: &[u8]) -> Result<Vec<u8>, EngineError> {
    match key_type {
        KeyType::Ed25519 => ed25519::of_spki(spki),
        KeyType::P256 | KeyType::P384 | KeyType::P521 => ecdsa::of_spki(key_type, spki),
        _ => rsa::of_spki(key_type, spki),
    }
}

fn not_imported(why: String) -> EngineError {
    EngineError::invalid_as_failure(format!("error importing key: {why}"))
}

/// Error for a key of another type.
pub(super) fn not_of(key_type: KeyType) -> EngineError {
    not_imported(format!("the key is not of type {}", key_type.name()))
}
