//! Management of keys: creation, settings, rotation, trimming and deletion.

use super::key_type::KeyType;
use super::material::Material;
use super::transit_key::{self, Kdf, TransitKey};
use super::{describe, key_name, managed, material};
use coffer_sdk::{Call, EngineError, FieldData, Reply, Storage, base64};
use coffer_types::{Secret, Timestamp};

/// `LIST keys`.
pub(super) fn list(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    call.list(storage, transit_key::KEYS)
}

/// `GET keys/:name`.
pub(super) fn read(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = key_name(call)?;
    let context = context(call.data())?;
    let Some(ring) = transit_key::load(storage, name)? else { return Ok(Reply::not_found()) };
    describe::describe(storage, name, &ring, context.expose())
}

fn context(data: &FieldData) -> Result<Secret<Vec<u8>>, EngineError> {
    let error = |_| EngineError::invalid("failed to base64-decode context");
    base64::decode(&data.text("context")?.unwrap_or_default()).map(Secret::new).map_err(error)
}

/// `POST keys/:name`. An existing key is not changed.
pub(super) async fn create(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = key_name(call)?;
    let ring = asked_for(call.data())?;
    if let Some(ring) = transit_key::load(storage, name)? {
        return describe::describe_written(storage, name, &ring, &[]);
    }
    let ring = make(call, storage, ring).await?;
    let context = context(call.data())?;
    describe::describe_written(storage, name, &ring, context.expose())
}

/// Returns the settings of a new key, without versions.
fn asked_for(data: &FieldData) -> Result<TransitKey, EngineError> {
    let named = data.text("type")?.filter(|name| !name.is_empty());
    let named = named.as_deref().unwrap_or("aes256-gcm96");
    let key_type = KeyType::parse(named).ok_or_else(|| EngineError::invalid(format!("unknown key type {named}")))?;
    let key_size = data.integer("key_size")?.unwrap_or(0);
    let key_size = match (key_type, usize::try_from(key_size)) {
        (KeyType::Hmac, Ok(0)) => {
            return Err(EngineError::invalid_as_failure("invalid key size for HMAC key, must be between 32 and 512 bytes"));
        }
        (KeyType::Hmac, Ok(size)) if material::HMAC_KEY_SIZES.contains(&size) => size,
        (KeyType::Hmac, _) => return Err(EngineError::invalid(format!("invalid key_size {key_size}"))),
        (_, Ok(0)) => 0,
        _ => return Err(EngineError::invalid(format!("key_size is not valid for algorithm {named}"))),
    };
    let ring = TransitKey {
        derived: data.flag("derived")?.unwrap_or(false),
        convergent: data.flag("convergent_encryption")?.unwrap_or(false),
        exportable: data.flag("exportable")?.unwrap_or(false),
        allow_plaintext_backup: data.flag("allow_plaintext_backup")?.unwrap_or(false),
        auto_rotate_period: period(data)?.unwrap_or(0),
        key_size,
        ..TransitKey::new(key_type)
    };
    ring.check().map(|()| ring)
}

/// `auto_rotate_period`, in seconds.
pub(super) fn period(data: &FieldData) -> Result<Option<u64>, EngineError> {
    Ok(data.ttl("auto_rotate_period")?.map(|ttl| ttl.0))
}

async fn new_material(call: &Call<'_>, ring: &TransitKey) -> Result<Material, EngineError> {
    match managed::bind(call, ring.key_type).await? {
        Some(material) => Ok(material),
        None => material::make(ring.key_type, ring.key_size, &call.mount.entropy).await,
    }
}

/// Generates the first version of a new key.
pub(super) async fn make(call: &Call<'_>, storage: &mut Storage<'_>, mut ring: TransitKey) -> Result<TransitKey, EngineError> {
    let name = key_name(call)?;
    let material = new_material(call, &ring).await?;
    transit_key::add_version(storage, name, &mut ring, material, call.now);
    transit_key::save(storage, name, None, &ring);
    Ok(ring)
}

/// `POST keys/:name/config`.
pub(super) fn configure(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (name, data) = (key_name(call)?, call.data());
    let before = transit_key::load(storage, name)?;
    let before = before.ok_or_else(|| EngineError::invalid(format!("no existing key named {name} could be found")))?;
    let mut ring = before.clone();
    let is_zero = data.integer("min_decryption_version")? == Some(0);
    if let Some(version) = version_within(data, "min_decryption_version", "min decryption version", ring.latest)? {
        ring.min_decryption = version.max(1);
    }
    if let Some(version) = version_within(data, "min_encryption_version", "min encryption version", ring.latest)? {
        ring.min_encryption = version;
    }
    if ring.min_encryption > 0 && ring.min_encryption < ring.min_decryption {
        return Err(EngineError::invalid(format!(
            "cannot set min encryption/decryption values; min encryption version of {} must be greater than or equal to min decryption version of {}",
            ring.min_encryption, ring.min_decryption
        )));
    }
    if ring.min_decryption < ring.min_available {
        return Err(EngineError::invalid("min decryption version should not be less then min available version"));
    }
    ring.deletion_allowed = data.flag("deletion_allowed")?.unwrap_or(ring.deletion_allowed);
    // These settings cannot be revoked: the key may have been exported already.
    ring.exportable |= data.flag("exportable")?.unwrap_or(false);
    ring.allow_plaintext_backup |= data.flag("allow_plaintext_backup")?.unwrap_or(false);
    ring.auto_rotate_period = period(data)?.unwrap_or(ring.auto_rotate_period);
    ring.check()?;
    if ring != before {
        transit_key::save(storage, name, Some(&before), &ring);
    }
    let reply = describe::describe_written(storage, name, &ring, &[])?;
    Ok(if is_zero { reply.warn("since Vault 0.3, transit key numbering starts at 1; forcing minimum to 1") } else { reply })
}

/// Checks that a version exists, or is zero.
fn version_within(data: &FieldData, field: &str, called: &str, latest: u32) -> Result<Option<u32>, EngineError> {
    let Some(version) = data.integer(field)? else { return Ok(None) };
    if version < 0 {
        return Err(EngineError::invalid(format!("{called} cannot be negative")));
    }
    let known = u32::try_from(version).ok().filter(|version| *version <= latest);
    let too_new = || EngineError::invalid(format!("cannot set {called} of {version}, latest key version is {latest}"));
    known.ok_or_else(too_new).map(Some)
}

/// `POST keys/:name/rotate`.
pub(super) async fn rotate(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = key_name(call)?;
    let before = transit_key::load(storage, name)?.ok_or_else(|| EngineError::invalid("key not found"))?;
    if before.imported && !before.allow_rotation {
        return Err(EngineError::invalid_as_failure(format!("imported key {name} does not allow rotation within Vault")));
    }
    let material = new_material(call, &before).await?;
    let ring = rotated(storage, name, &before, material, call.now);
    describe::describe_written(storage, name, &ring, &[])
}

/// Adds a generated version to a key.
pub(super) fn rotated(storage: &mut Storage<'_>, name: &str, before: &TransitKey, material: Material, now: Timestamp) -> TransitKey {
    let mut ring = TransitKey { imported: false, ..before.clone() };
    transit_key::add_version(storage, name, &mut ring, material, now);
    transit_key::save(storage, name, Some(before), &ring);
    ring
}

/// `POST keys/:name/trim`: permanently deletes versions that are too old to decrypt.
pub(super) fn trim(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = key_name(call)?;
    let refused = |text: &'static str| Err(EngineError::invalid(text));
    let Some(before) = transit_key::load(storage, name)? else { return refused("invalid key name") };
    let Some(first) = call.data().integer("min_available_version")? else { return refused("missing min_available_version") };
    if first < i64::from(before.min_available) {
        return refused("minimum available version cannot be decremented");
    }
    if before.min_encryption == 0 {
        return refused("minimum available version cannot be set when minimum encryption version is not set");
    }
    if first > i64::from(before.min_encryption) {
        return refused("minimum available version cannot be greater than minmum encryption version");
    }
    if first > i64::from(before.min_decryption) {
        return refused("minimum available version cannot be greater than minimum decryption version");
    }
    let Some(first) = u32::try_from(first).ok().filter(|first| *first > 0) else {
        return refused("minimum available version should be positive");
    };
    let ring = TransitKey { min_available: first, ..before.clone() };
    transit_key::remove_versions(storage, name, before.first(), first)?;
    (before.first()..first).for_each(|version| storage.purge(&transit_key::version_row(name, version)));
    transit_key::save(storage, name, Some(&before), &ring);
    describe::describe_written(storage, name, &ring, &[])
}

/// `DELETE keys/:name`.
pub(super) fn delete(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = key_name(call)?;
    let refused = |why: &str| EngineError::invalid(format!("error deleting policy {name}: {why}"));
    let ring = transit_key::load(storage, name)?.ok_or_else(|| refused("could not delete key; not found"))?;
    if !ring.deletion_allowed {
        return Err(refused("deletion is not allowed for this key"));
    }
    transit_key::remove(storage, name, &ring)?;
    Ok(Reply::empty())
}

/// Creates the key for an encryption with an unknown key.
pub(super) fn for_encryption(data: &FieldData, has_context: bool) -> Result<TransitKey, EngineError> {
    let named = data.text("type")?.filter(|name| !name.is_empty());
    let named = named.as_deref().unwrap_or("aes256-gcm96");
    let key_type = KeyType::parse(named).ok_or_else(|| EngineError::invalid(format!("unknown key type {named}")))?;
    if !key_type.is_aead() {
        return Err(EngineError::invalid(format!("key type {named} not supported for this operation")));
    }
    let convergent = data.flag("convergent_encryption")?.unwrap_or(false);
    if convergent && !has_context {
        return Err(EngineError::invalid("convergent encryption requires derivation to be enabled, so context is required"));
    }
    Ok(TransitKey { derived: has_context, convergent, kdf: Kdf::Hkdf, ..TransitKey::new(key_type) })
}
