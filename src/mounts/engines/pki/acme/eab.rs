//! External account binding (RFC 8555, 7.3.4): operators create keys, each for one account of one directory.
//!
//! Rows: `acme/eab/ID`, local to each cluster like accounts.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::directory;
use super::jws;
use super::problem::{AcmeError, MALFORMED, UNAUTHORIZED, refused};
use crate::pki::role;
use coffer_crypto::entropy::{random_base62, random_uuid};
use coffer_crypto::jws::Jwk;
use coffer_sdk::{Call, EngineError, Reply, Storage};
use coffer_types::{Secret, Timestamp};

const ROWS: &str = "acme/eab/";

/// Length of a key: 262 bits, and a whole number of bytes in URL-safe base64.
const KEY_CHARS: usize = 44;

#[derive(Serialize, Deserialize)]
struct Key {
    /// The key, as it was returned.
    key: String,
    directory: String,
    created_ms: u64,
}

/// The binding of an account.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AccountBinding {
    pub(super) id: String,
    pub(super) created_ms: u64,
}

fn shown(key: &Key) -> Map<String, Value> {
    let fields = [
        ("key_type", "hs".into()),
        ("acme_directory", format!("{}directory", key.directory).into()),
        ("created_on", Timestamp(key.created_ms).rfc3339().into()),
    ];
    fields.map(|(name, value): (&str, Value)| (name.to_owned(), value)).into_iter().collect()
}

/// `POST acme/new-eab`, in all directories.
pub fn create(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let entropy = call.mount.entropy.as_ref();
    let directory = call.path.trim_end_matches('/').trim_end_matches("new-eab").to_owned();
    let (id, key) = (random_uuid(entropy), Key { key: random_base62(entropy, KEY_CHARS), directory, created_ms: call.now.0 });
    storage.put_json(&[ROWS, &id].concat(), &key);
    let mut fields = shown(&key);
    fields.insert("id".to_owned(), id.into());
    fields.insert("key".to_owned(), key.key.into());
    Ok(Reply::data(fields))
}

/// Stores a key that another server has issued.
pub fn save(storage: &mut Storage<'_>, id: &str, key: String, directory: String, created: Timestamp) {
    storage.put_json(&[ROWS, id].concat(), &Key { key, directory, created_ms: created.0 });
}

/// `LIST eab`: unused keys.
pub fn list(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let names = match role::page(call.data())? {
        Some(page) => storage.list(ROWS, &page)?,
        None => storage.list_all(ROWS)?,
    };
    let mut infos = Map::new();
    for name in &names {
        if let Some(key) = storage.get_json::<Key>(&[ROWS, name].concat())? {
            infos.insert(name.clone(), shown(&key).into());
        }
    }
    Ok(if names.is_empty() { Reply::not_found() } else { Reply::json(json!({ "keys": names, "key_info": infos })) })
}

/// `DELETE eab/:key_id`.
pub fn delete(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let id = call.captures.get("key_id");
    let row = [ROWS, id].concat();
    if !storage.exists(&row)? {
        return Ok(Reply::empty().warn(format!("No key id found with id: {id}")));
    }
    storage.delete(&row);
    Ok(Reply::empty())
}

/// Checks that `binding` binds the account of `key` with a key for this directory, and deletes that key.
///
/// # Errors
/// If the binding is invalid.
pub fn bind(
    call: &Call<'_>,
    storage: &mut Storage<'_>,
    url: &str,
    key: &Jwk,
    binding: &Map<String, Value>,
) -> Result<AccountBinding, AcmeError> {
    let binding = jws::read_request(binding)?;
    if binding.header.url() != Some(url) || binding.header.nonce().is_some() {
        return Err(refused(MALFORMED, format!("externalAccountBinding must have the url {url}, and no nonce")));
    }
    let unknown = || refused(UNAUTHORIZED, "there is no such key for external accounts of this directory, or it was used");
    let id = binding.header.kid.clone().filter(|id| !id.is_empty() && !id.contains('/')).ok_or_else(unknown)?;
    let row = [ROWS, &id].concat();
    let given = storage.get_json::<Key>(&row)?.filter(|given| given.directory == directory::path(call)).ok_or_else(unknown)?;
    let secret = base64::Engine::decode(&base64::engine::general_purpose::URL_SAFE_NO_PAD, &given.key);
    jws::check_binding(&binding, &Secret::new(secret.unwrap_or_default()))?;
    if jws::read_key(&jws::read(&binding.payload)?)? != *key {
        return Err(refused(MALFORMED, "externalAccountBinding is for another key than the account's"));
    }
    storage.delete(&row);
    Ok(AccountBinding { id, created_ms: given.created_ms })
}
