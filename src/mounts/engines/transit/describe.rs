//! The description of a key in responses.

use serde_json::{Map, Value, json};

use super::key_type::KeyType;
use super::transit_key::{self, Kdf, TransitKey, Version};
use super::{cipher, ecdsa, ed25519};
use coffer_sdk::toolkit::der;
use coffer_sdk::{EngineError, Reply, Storage, base64};
use coffer_types::Timestamp;

/// Maximum number of versions in the response to a write, the newest ones. Each is a precondition of that write.
const SHOWN_MAX: u32 = 1000;

/// Returns the description of the key `name`. With a `context`, it has the public keys that are derived for it.
pub(super) fn describe(storage: &mut Storage<'_>, name: &str, ring: &TransitKey, context: &[u8]) -> Result<Reply, EngineError> {
    describe_from(ring.first_usable(), storage, name, ring, context)
}

/// As [`describe`], for the response to a write.
pub(super) fn describe_written(storage: &mut Storage<'_>, name: &str, ring: &TransitKey, context: &[u8]) -> Result<Reply, EngineError> {
    let first = ring.first_usable().max(ring.latest.saturating_sub(SHOWN_MAX - 1));
    let reply = describe_from(first, storage, name, ring, context)?;
    let is_whole = first == ring.first_usable() || ring.key_type == KeyType::Hmac;
    Ok(if is_whole { reply } else { reply.warn(format!("keys has the newest {SHOWN_MAX} versions. A read of keys/{name} returns all.")) })
}

fn describe_from(first: u32, storage: &mut Storage<'_>, name: &str, ring: &TransitKey, context: &[u8]) -> Result<Reply, EngineError> {
    let key_type = ring.key_type;
    let mut data = Map::new();
    let mut add = |field: &str, value: Value| data.insert(field.to_owned(), value);
    add("name", name.into());
    add("type", key_type.name().into());
    add("derived", ring.derived.into());
    if ring.derived {
        let kdf = if ring.kdf == Kdf::Hkdf { "hkdf_sha256" } else { "hmac-sha256-counter" };
        add("kdf", kdf.into());
        if ring.kdf == Kdf::HmacCounter {
            add("kdf_mode", kdf.into());
        }
        add("convergent_encryption", ring.convergent.into());
    }
    if ring.convergent {
        // The value of all current convergent keys.
        add("convergent_encryption_version", (-1).into());
    }
    add("deletion_allowed", ring.deletion_allowed.into());
    add("exportable", ring.exportable.into());
    add("allow_plaintext_backup", ring.allow_plaintext_backup.into());
    add("auto_rotate_period", ring.auto_rotate_period.into());
    add("min_available_version", ring.min_available.into());
    add("min_decryption_version", ring.min_decryption.into());
    add("min_encryption_version", ring.min_encryption.into());
    add("latest_version", ring.latest.into());
    let latest = if key_type == KeyType::Managed { transit_key::version(storage, name, ring.latest)?.material.managed } else { None };
    let (encrypts, signs) = latest.map_or((key_type.encrypts(), key_type.signs()), |key| (!key.mechanism.signs(), key.mechanism.signs()));
    add("supports_encryption", encrypts.into());
    add("supports_decryption", encrypts.into());
    add("supports_signing", signs.into());
    add("supports_derivation", key_type.derives().into());
    add("imported_key", ring.imported.into());
    if ring.imported {
        add("imported_key_allow_rotation", ring.allow_rotation.into());
    }
    if key_type == KeyType::Hmac {
        add("key_size", ring.key_size.into());
    } else {
        add("keys", Value::Object(versions(first, storage, name, ring, context)?));
    }
    if let Some(restored) = &ring.restored {
        add("restore_info", json!({ "time": Timestamp(restored.at).rfc3339(), "version": restored.version }));
    }
    Ok(Reply::data(data))
}

fn versions(
    first: u32,
    storage: &mut Storage<'_>,
    name: &str,
    ring: &TransitKey,
    context: &[u8],
) -> Result<Map<String, Value>, EngineError> {
    let mut output = Map::new();
    for number in first..=ring.latest {
        let version = transit_key::version(storage, name, number)?;
        let value = if ring.key_type.signs() { public(ring, &version, context)? } else { Timestamp(version.created).secs().into() };
        output.insert(number.to_string(), value);
    }
    Ok(output)
}

fn public(ring: &TransitKey, version: &Version, context: &[u8]) -> Result<Value, EngineError> {
    let public_key = match ring.key_type {
        KeyType::Ed25519 if ring.derived && context.is_empty() => String::new(),
        KeyType::Ed25519 if ring.derived => {
            let seed = cipher::derive(ring.kdf, &version.material.private, context, ed25519::SEED_BYTES)?;
            base64::encode(&ed25519::of_seed(seed.expose())?.1)
        }
        KeyType::Ed25519 => base64::encode(&version.material.public),
        KeyType::Managed if version.material.public.is_empty() => String::new(),
        _ => der::pem("PUBLIC KEY", &version.material.public),
    };
    let name = match ring.key_type {
        KeyType::P256 | KeyType::P384 | KeyType::P521 => ecdsa::curve_name(ring.key_type),
        other => other.name(),
    };
    let mut data = json!({ "name": name, "public_key": public_key, "creation_time": Timestamp(version.created).rfc3339() });
    if let Some(key) = &version.material.managed {
        data["managed_key_name"] = key.name.as_str().into();
        data["managed_key_id"] = key.id.as_str().into();
    }
    if !version.certificate_chain.is_empty() {
        data["certificate_chain"] = version.chain_pem().into();
    }
    Ok(data)
}
