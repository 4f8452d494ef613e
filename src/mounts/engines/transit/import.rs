//! Import of keys.
//!
//! The client wraps its key with a new AES key (AES-KWP, RFC 5649), and the AES key with the mount's public key (RSA-OAEP). The ciphertext
//! is the wrapped AES key followed by the wrapped key.

use aws_lc_rs::key_wrap::{AES_128, AES_256, AesKek, KeyWrapPadded};
use aws_lc_rs::rsa::{OAEP_SHA1_MGF1SHA1, OAEP_SHA256_MGF1SHA256, OAEP_SHA384_MGF1SHA384, OAEP_SHA512_MGF1SHA512, OaepAlgorithm};
use serde_json::json;

use super::key_type::KeyType;
use super::material::{self, Material};
use super::rsa::RsaKey;
use super::transit_key::{self, TransitKey, Version};
use super::{ed25519, key_name, manage};
use coffer_crypto::Entropy;
use coffer_crypto::entropy::random_secret;
use coffer_sdk::toolkit::{der, run_cpu_bound};
use coffer_sdk::{Call, EngineError, FieldData, Reply, Storage, base64};
use coffer_types::Secret;

/// Row of the wrapping key.
pub(super) const WRAPPING_KEY: &str = "wrapping-key";
const WRAPPING_TYPE: KeyType = KeyType::Rsa4096;
/// Length of the wrapped AES key, in bytes.
const WRAPPED_KEY_BYTES: usize = 512;
/// Maximum length that the padding adds, in bytes.
const KWP_BYTES: usize = 15;

/// `GET wrapping_key`. The first request generates the key.
pub(super) async fn wrapping_key(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let pair = own_pair(call, storage).await?;
    Ok(Reply::json(json!({ "public_key": der::pem("PUBLIC KEY", &pair.public) })))
}

async fn own_pair(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Material, EngineError> {
    if let Some(pair) = storage.get_json::<Material>(WRAPPING_KEY)? {
        return Ok(pair);
    }
    let pair = material::make(WRAPPING_TYPE, 0, &call.mount.entropy).await?;
    storage.put_json(WRAPPING_KEY, &pair);
    Ok(pair)
}

/// `POST keys/:name/import`.
pub(super) async fn import(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (name, data) = (key_name(call)?, call.data());
    let named = data.text("type")?.filter(|name| !name.is_empty()).unwrap_or_else(|| "aes256-gcm96".to_owned());
    let key_type = KeyType::parse(&named).ok_or_else(|| EngineError::invalid(format!("unknown key type: {named}")))?;
    super::managed::refuse(key_type, "imports")?;
    let flag = |field| data.flag(field).map(|flag| flag.unwrap_or(false));
    let ring = TransitKey {
        derived: flag("derived")?,
        exportable: flag("exportable")?,
        allow_plaintext_backup: flag("allow_plaintext_backup")?,
        auto_rotate_period: manage::period(data)?.unwrap_or(0),
        imported: true,
        allow_rotation: flag("allow_rotation")?,
        ..TransitKey::new(key_type)
    };
    ring.check()?;
    if transit_key::load(storage, name)?.is_some() {
        let text = "the import path cannot be used with an existing key; use import-version to rotate an existing imported key";
        return Err(EngineError::invalid_as_failure(text));
    }
    let material = given(call, storage, key_type).await?;
    let mut ring = TransitKey { key_size: if key_type == KeyType::Hmac { material.private.expose().len() } else { 0 }, ..ring };
    transit_key::add_version(storage, name, &mut ring, material, call.now);
    transit_key::save(storage, name, None, &ring);
    Ok(Reply::empty())
}

/// `POST keys/:name/import_version`: adds a version, or the private key to a version whose public key was imported.
pub(super) async fn import_version(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = key_name(call)?;
    let none = || EngineError::invalid_as_failure(format!("no key found with name {name}; to import a new key, use the import/ endpoint"));
    let before = transit_key::load(storage, name)?.ok_or_else(none)?;
    if !before.imported {
        return Err(EngineError::invalid_as_failure("the import_version endpoint can only be used with an imported key"));
    }
    let material = given(call, storage, before.key_type).await?;
    let mut ring = before.clone();
    match private_half_of(call.data(), storage, name, &before, &material)? {
        Some((number, stored)) => transit_key::put_version(storage, name, number, &Version { material, ..stored }),
        None => transit_key::add_version(storage, name, &mut ring, material, call.now),
    }
    transit_key::save(storage, name, Some(&before), &ring);
    Ok(Reply::empty())
}

/// Returns the version that gets its private key from `material`: the requested one, or the newest if it has the same public key.
fn private_half_of(
    data: &FieldData,
    storage: &mut Storage<'_>,
    name: &str,
    ring: &TransitKey,
    material: &Material,
) -> Result<Option<(u32, Version)>, EngineError> {
    let named = data.integer("version")?.filter(|version| *version != 0);
    let number = match named {
        None => ring.latest,
        Some(number) => {
            let known = u32::try_from(number).ok().filter(|number| (ring.first()..=ring.latest).contains(number));
            known.ok_or_else(|| EngineError::invalid(format!("the key has no version {number}")))?
        }
    };
    let stored = transit_key::version(storage, name, number)?;
    let completes = material.has_private() && !stored.material.has_private() && stored.material.public == material.public;
    match (completes, named) {
        (true, _) => Ok(Some((number, stored))),
        (false, None) => Ok(None),
        (false, Some(_)) if stored.material.has_private() => {
            Err(EngineError::invalid_as_failure("private key imported, key version cannot be updated"))
        }
        (false, Some(_)) => Err(EngineError::invalid("the private key does not belong to the public key of that version")),
    }
}

/// Returns the key in a request.
async fn given(call: &Call<'_>, storage: &mut Storage<'_>, key_type: KeyType) -> Result<Material, EngineError> {
    let data = call.data();
    let text = |field| data.text(field).map(|text| text.filter(|text| !text.is_empty()));
    let entropy = call.mount.entropy.clone();
    let ciphertext = match (text("ciphertext")?, text("public_key")?) {
        (Some(_), Some(_)) => {
            return Err(EngineError::invalid("only one of the following fields, ciphertext and public_key, can be set"));
        }
        (None, public) => return material::of_public(key_type, &public.unwrap_or_default(), entropy.as_ref()),
        (Some(ciphertext), None) => ciphertext,
    };
    let algorithm = hash_function(&text("hash_function")?.unwrap_or_else(|| "SHA256".to_owned()))?;
    let wrapped = base64::decode(&ciphertext).map_err(|error| EngineError::invalid_as_failure(error.to_string()))?;
    let pair = own_pair(call, storage).await?;
    let unwrapped = move || {
        let key = unwrap(&RsaKey::open(&pair.private, &pair.public)?, algorithm, &wrapped)?;
        material::of_private(key_type, &key, entropy.as_ref())
    };
    run_cpu_bound(true, unwrapped).await?
}

fn hash_function(name: &str) -> Result<&'static OaepAlgorithm, EngineError> {
    Ok(match name.to_ascii_uppercase().as_str() {
        "SHA1" => &OAEP_SHA1_MGF1SHA1,
        "SHA256" => &OAEP_SHA256_MGF1SHA256,
        "SHA384" => &OAEP_SHA384_MGF1SHA384,
        "SHA512" => &OAEP_SHA512_MGF1SHA512,
        _ => return Err(EngineError::invalid(format!("unknown hash function: {name}"))),
    })
}

fn unwrap(pair: &RsaKey, algorithm: &'static OaepAlgorithm, wrapped: &[u8]) -> Result<Secret<Vec<u8>>, EngineError> {
    let too_short = || EngineError::invalid_as_failure("provided ciphertext is too short");
    let (wrapped_kek, wrapped_key) = wrapped.split_at_checked(WRAPPED_KEY_BYTES).ok_or_else(too_short)?;
    let kek = pair.unwrap(algorithm, wrapped_kek).ok_or_else(|| EngineError::invalid_as_failure("crypto/rsa: decryption error"))?;
    let cipher = if kek.expose().len() == 16 { &AES_128 } else { &AES_256 };
    let mut out = vec![0; wrapped_key.len()];
    let opened = AesKek::new(cipher, kek.expose()).and_then(|kek| kek.unwrap_with_padding(wrapped_key, &mut out).map(|key| key.len()));
    let len = opened.map_err(|_| EngineError::invalid_as_failure("kwp: the wrapped key does not open with the key that came with it"))?;
    out.truncate(len);
    Ok(Secret::new(out))
}

/// Wraps a key with `receiver`, in the format of [`unwrap`].
pub(super) fn wrap(receiver: &RsaKey, key: &Secret<Vec<u8>>, entropy: &dyn Entropy) -> Result<Vec<u8>, EngineError> {
    let kek = random_secret(entropy, 32);
    let mut wrapped = receiver.encrypt(super::rsa::PaddingScheme::Oaep, kek.expose())?;
    let mut out = vec![0; key.expose().len() + KWP_BYTES];
    let sealed = AesKek::new(&AES_256, kek.expose()).and_then(|kek| kek.wrap_with_padding(key.expose(), &mut out).map(|key| key.len()));
    let len = sealed.map_err(|_| EngineError::Internal("a key cannot be wrapped".to_owned()))?;
    wrapped.extend_from_slice(&out[..len]);
    Ok(wrapped)
}

/// Returns the private key in the format of an import.
pub(super) fn as_imported(key_type: KeyType, material: &Material) -> Result<Secret<Vec<u8>>, EngineError> {
    if key_type == KeyType::Ed25519 { ed25519::pkcs8(&material.private) } else { Ok(material.private.clone()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_crypto::entropy::SeededEntropy;

    #[test]
    fn a_damaged_wrapped_key_is_rejected() {
        let entropy = SeededEntropy::new(1);
        let (private, public) = crate::transit::rsa::generate(WRAPPING_TYPE).unwrap();
        let receiver = RsaKey::open(&private, &public).unwrap();
        for len in [1, 16, 32, 33, 600] {
            let key = Secret::new(vec![9; len]);
            let wrapped = wrap(&receiver, &key, &entropy).unwrap();
            assert_eq!(unwrap(&receiver, &OAEP_SHA256_MGF1SHA256, &wrapped).unwrap().expose(), key.expose());
            assert!(unwrap(&receiver, &OAEP_SHA1_MGF1SHA1, &wrapped).is_err());
            assert!(unwrap(&receiver, &OAEP_SHA256_MGF1SHA256, &wrapped[..wrapped.len() - 8]).is_err());
            assert!(unwrap(&receiver, &OAEP_SHA256_MGF1SHA256, &wrapped[..511]).is_err());
        }
    }
}
