//! Keys that sign certificates and revocation lists. Private keys have rows of their own, which only signing reads.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use x509_cert::der::{Decode, Encode};
use x509_cert::spki::SubjectPublicKeyInfoOwned;

use super::issuers;
use super::references::{DEFAULT, KEYS};
use super::signer::Signer;
use super::x509::extensions::key_identifier;
use super::x509::key_pair::KeyPair;
use super::x509::key_type::KeyType;
use super::x509::pem;
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::managed_key::{KeySelector, ManagedKey, ManagedKeys};
use coffer_sdk::toolkit::run_cpu_bound;
use coffer_sdk::{BarrierError, Call, EngineError, FieldData, Reply, Storage};

/// `PRIVATE ID`: a private key, in PKCS#8.
pub(super) const PRIVATE: &str = "private/";
const PUBLIC_KEY: &str = "PUBLIC KEY";

/// Metadata of a key.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct Key {
    pub(super) name: String,
    /// In PEM.
    public: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    managed: Option<ManagedKey>,
}

impl Key {
    fn public(&self) -> Option<SubjectPublicKeyInfoOwned> {
        SubjectPublicKeyInfoOwned::from_der(&pem::find(PUBLIC_KEY, &self.public)?).ok()
    }
}

/// Generates a key on the CPU pool.
///
/// # Errors
/// If too many CPU-bound requests are queued.
pub(super) async fn make(key_type: KeyType) -> Result<KeyPair, EngineError> {
    run_cpu_bound(key_type.is_slow(), move || KeyPair::generate(key_type)).await?
}

/// Returns the type of key in a request for an authority.
///
/// # Errors
/// If the type does not exist.
pub(super) fn requested_type(data: &FieldData) -> Result<KeyType, EngineError> {
    let name = data.text("key_type")?.filter(|name| !name.is_empty());
    let failure = |error| EngineError::Invalid(format!("Validation for key_type, key_bits failed: {error}"));
    KeyType::parse(name.as_deref().unwrap_or("rsa"), data.integer("key_bits")?.unwrap_or(0)).map_err(failure)
}

/// Stores a key under a new id.
///
/// # Errors
/// If its name is taken.
pub(super) fn add(call: &Call<'_>, storage: &mut Storage<'_>, name: &str, key: &KeyPair) -> Result<String, EngineError> {
    let id = random_uuid(call.mount.entropy.as_ref());
    save(storage, &id, name, key)?;
    KEYS.added(storage, &id)?;
    Ok(id)
}

/// Stores a key under this id.
///
/// # Errors
/// If its name is taken.
pub(super) fn save(storage: &mut Storage<'_>, id: &str, name: &str, key: &KeyPair) -> Result<(), EngineError> {
    KEYS.rename(storage, id, "", name)?;
    let public = pem::encode(PUBLIC_KEY, &key.public()?.to_der()?);
    storage.put_json(&[KEYS.rows, id].concat(), &Key { name: name.to_owned(), public, managed: None });
    storage.put(&[PRIVATE, id].concat(), key.pkcs8()?);
    storage.mark_critical();
    Ok(())
}

/// Returns the key called `id`, ready to sign.
///
/// # Errors
/// If it is not there.
pub(super) fn open(storage: &mut Storage<'_>, id: &str, managed_keys: &ManagedKeys) -> Result<Signer, EngineError> {
    if let Some(key) = load(storage, id)?.and_then(|key| key.managed) {
        return Ok(Signer::Managed(key, managed_keys.clone()));
    }
    let missing = || EngineError::Internal(format!("the key {id} is gone or damaged"));
    let private = storage.get(&[PRIVATE, id].concat())?.ok_or_else(missing)?;
    KeyPair::of_pkcs8(private.expose()).map(|key| Signer::Stored(key.into())).ok_or_else(missing)
}

/// Stores the managed key of a request with the type `kms`, unless the mount has it. Returns its id; `None` for other types.
pub(super) async fn add_managed(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Option<String>, EngineError> {
    let Some(selector) = KeySelector::for_type(call.data(), call.captures.get("exported") == "kms", "kms")? else { return Ok(None) };
    let key = call.mount.managed_keys.get()?.bind(&selector).await?;
    if !key.mechanism.signs() {
        return Err(EngineError::Invalid(format!("managed key {:?} encrypts, and cannot sign", key.name)));
    }
    let public = SubjectPublicKeyInfoOwned::from_der(key.public_key())?;
    if let Some(id) = find(storage, &public)? {
        let is_same = load(storage, &id)?.and_then(|stored| stored.managed).is_some_and(|stored| stored.name == key.name);
        return if is_same {
            Ok(Some(id))
        } else {
            Err(EngineError::Invalid(format!("the mount has the same key as {id}: delete that first")))
        };
    }
    let (id, name) = (random_uuid(call.mount.entropy.as_ref()), call.data().text("key_name")?.unwrap_or_default());
    KEYS.rename(storage, &id, "", &name)?;
    storage.put_json(&[KEYS.rows, &id].concat(), &Key { name, public: pem::encode(PUBLIC_KEY, key.public_key()), managed: Some(key) });
    KEYS.added(storage, &id)?;
    issuers::bind(storage, &id, &public)?;
    Ok(Some(id))
}

pub(super) fn managed(storage: &mut Storage<'_>) -> Result<Vec<ManagedKey>, EngineError> {
    Ok(all(storage)?.into_iter().filter_map(|(_, key)| key.managed).collect())
}

/// Returns the id of the key with this public key.
pub(super) fn find(storage: &mut Storage<'_>, public: &SubjectPublicKeyInfoOwned) -> Result<Option<String>, BarrierError> {
    Ok(all(storage)?.into_iter().find(|(_, key)| key.public().as_ref() == Some(public)).map(|(id, _)| id))
}

fn all(storage: &mut Storage<'_>) -> Result<Vec<(String, Key)>, BarrierError> {
    let mut all = Vec::new();
    for id in storage.list_all(KEYS.rows)? {
        if let Some(key) = load(storage, &id)? {
            all.push((id, key));
        }
    }
    Ok(all)
}

/// Returns the metadata of a key.
pub(super) fn load(storage: &mut Storage<'_>, id: &str) -> Result<Option<Key>, BarrierError> {
    storage.get_json(&[KEYS.rows, id].concat())
}

fn described(id: &str, key: &Key) -> Map<String, Value> {
    let key_type = key.public().and_then(|public| KeyType::of(&public)).map_or("", KeyType::name);
    let managed = key.managed.iter().flat_map(|key| [("managed_key_id", key.id.as_str()), ("managed_key_name", &key.name)]);
    let fields = [("key_id", id), ("key_name", &key.name), ("key_type", key_type)].into_iter().chain(managed);
    fields.map(|(field, value)| (field.to_owned(), value.into())).collect()
}

/// `LIST keys`.
pub(super) fn list(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (default, all) = (KEYS.defaults(storage)?.default, all(storage)?);
    let info = |(id, key): &(String, Key)| (id.clone(), json!({ "is_default": *id == default, "key_name": key.name }));
    let infos: Map<String, Value> = all.iter().map(info).collect();
    let ids: Vec<String> = all.into_iter().map(|(id, _)| id).collect();
    Ok(if ids.is_empty() { Reply::not_found() } else { Reply::json(json!({ "keys": ids, "key_info": infos })) })
}

/// Returns the key that a path names.
fn named(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<(String, Key), EngineError> {
    let reference = call.captures.get("ref");
    let id = KEYS.resolve(storage, reference)?;
    let missing = || EngineError::invalid(format!("unable to find PKI key for reference: {reference}"));
    let key = load(storage, &id)?.ok_or_else(missing)?;
    Ok((id, key))
}

/// `GET key/:ref`.
pub(super) fn read(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (id, key) = named(call, storage)?;
    let mut fields = described(&id, &key);
    if let Some(public) = key.public() {
        let identifier: Vec<String> = key_identifier(&public).iter().map(|byte| format!("{byte:02x}")).collect();
        fields.insert("subject_key_id".to_owned(), identifier.join(":").into());
    }
    Ok(Reply::data(fields))
}

/// `POST key/:ref`: renames a key.
pub(super) fn update(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (id, mut key) = named(call, storage)?;
    let name = call.data().text("key_name")?.unwrap_or_default();
    KEYS.rename(storage, &id, &key.name, &name)?;
    key.name = name;
    storage.put_json(&[KEYS.rows, &id].concat(), &key);
    Ok(Reply::data(described(&id, &key)))
}

/// `DELETE key/:ref`.
pub(super) fn delete(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let Ok((id, key)) = named(call, storage) else { return Ok(Reply::empty()) };
    if let Some(issuer) = issuers::all(storage)?.into_iter().find(|issuer| issuer.key_id == id) {
        return Err(EngineError::invalid(format!("Failed to Delete Key.  Key in Use by Issuer: {}", issuer.issuer_id)));
    }
    let was_default = remove(storage, &id, &key.name)?;
    let text = format!("Deleted key {id} (via key_ref {}); this was configured as the default key.", call.captures.get("ref"));
    Ok(if was_default { Reply::empty().warn(text) } else { Reply::empty() })
}

/// Deletes a key. Returns whether it was the default.
pub(super) fn remove(storage: &mut Storage<'_>, id: &str, name: &str) -> Result<bool, BarrierError> {
    storage.delete(&[PRIVATE, id].concat());
    KEYS.removed(storage, id, name)
}

/// `POST keys/generate/:exported`.
pub(super) async fn generate(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    if let Some(id) = add_managed(call, storage).await? {
        return Ok(Reply::data(load(storage, &id)?.map(|stored| described(&id, &stored)).unwrap_or_default()));
    }
    let exported = match call.captures.get("exported") {
        "internal" => false,
        "exported" => true,
        _ => return Err(EngineError::invalid("the \"exported\" path parameter must be \"internal\", \"exported\" or \"kms\"")),
    };
    let key = make(requested_type(call.data())?).await?;
    let name = call.data().text("key_name")?.unwrap_or_default();
    let id = add(call, storage, &name, &key)?;
    let mut fields = load(storage, &id)?.map(|stored| described(&id, &stored)).unwrap_or_default();
    if exported {
        fields.insert("private_key".to_owned(), key.pem()?.into());
    }
    Ok(Reply::data(fields))
}

/// `POST keys/import`.
pub(super) fn import(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let text = call.data().text("pem_bundle")?.unwrap_or_default();
    let blocks = super::import::blocks(&text)?;
    let [(label, der)] = blocks.as_slice() else {
        return Err(EngineError::invalid("only a single key can be present within the pem_bundle for importing"));
    };
    let key = KeyPair::of_pem(label, der).ok_or_else(|| EngineError::invalid("the pem_bundle holds no private key that is supported"))?;
    let public = key.public()?;
    let known = find(storage, &public)?;
    let is_known = known.is_some();
    let id = match known {
        Some(id) => id,
        None => add(call, storage, &call.data().text("key_name")?.unwrap_or_default(), &key)?,
    };
    issuers::bind(storage, &id, &public)?;
    let fields = load(storage, &id)?.map(|stored| described(&id, &stored)).unwrap_or_default();
    let reply = Reply::data(fields);
    Ok(if is_known { reply.warn("Key already imported, use key/ endpoint to update name.") } else { reply })
}

/// `GET config/keys`.
pub(super) fn read_default(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    Ok(Reply::fields(&KEYS.defaults(storage)?))
}

/// `POST config/keys`.
pub(super) fn write_default(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let reference = call.data().text("default")?.unwrap_or_default();
    if reference.is_empty() || reference == DEFAULT {
        return Err(EngineError::invalid("Invalid key specification; must be non-empty and can't be 'default'."));
    }
    let default = KEYS.resolve(storage, &reference)?;
    let defaults = super::references::Defaults { default, ..KEYS.defaults(storage)? };
    KEYS.set_defaults(storage, &defaults);
    Ok(Reply::fields(&defaults))
}
