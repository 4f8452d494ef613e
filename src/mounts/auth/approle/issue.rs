//! Creates secret IDs within the limits of their role.

use std::collections::BTreeMap;

use serde_json::json;

use super::hashes::Hashes;
use super::role::{self, Role, seconds, uses};
use super::secret_id::{BYTES_MAX, SecretId, SecretIds};
use crate::cidr;
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::{Call, EngineError, FieldData, Reply, Storage};

/// Maximum size of the metadata in bytes, because each token of the secret ID's logins stores them.
const METADATA_BYTES_MAX: usize = 64 * 1024;

/// Generates a random secret ID.
pub(super) fn random(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    issue(call, storage, random_uuid(call.mount.entropy.as_ref()))
}

/// Creates a secret ID with the value in the request.
pub(super) fn given(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let id = call.data().required_text("secret_id")?;
    if id.len() > BYTES_MAX {
        return Err(EngineError::Invalid(format!("secret_id is longer than maximum of {BYTES_MAX} bytes")));
    }
    issue(call, storage, id)
}

fn issue(call: &Call<'_>, storage: &mut Storage<'_>, id: String) -> Result<Reply, EngineError> {
    let name = role::name(call)?;
    let missing = || EngineError::NotFound(format!("role {name:?} does not exist"));
    let role = Role::load(storage, &name)?.ok_or_else(missing)?;
    if !role.bind_secret_id {
        return Err(EngineError::invalid("bind_secret_id is not set on the role"));
    }
    let (secret_ids, hashes) = (SecretIds::of(&role), Hashes::load_or_make(storage, call.mount.entropy.as_ref())?);
    if secret_ids.find(storage, &hashes, &id, call.now)?.is_some() {
        return Err(EngineError::invalid("SecretID is already registered"));
    }
    let data = call.data();
    let ttl = ttl(data, &role)?;
    let life = ttl.min(call.mount.max_ttl.0);
    let hash = hashes.secret_id(&role.uid, &id);
    let (accessor, stored) = (
        hash.accessor(),
        SecretId {
            is_former: false,
            hash: hash.hex(),
            num_uses: num_uses(data, &role)?,
            ttl,
            created_ms: call.now.0,
            updated_ms: call.now.0,
            expires_ms: (life > 0).then(|| call.now.plus(coffer_types::Ttl(life)).0),
            metadata: metadata(data)?,
            cidr_list: networks(data, "cidr_list", &role.secret_id_bound_cidrs)?,
            token_bound_cidrs: networks(data, "token_bound_cidrs", &role.token.grant().bound_cidrs)?,
        },
    );
    secret_ids.add(storage, &accessor, &stored);
    let fields = json!({ "secret_id": id, "secret_id_accessor": accessor, "secret_id_ttl": life, "secret_id_num_uses": stored.num_uses });
    Ok(Reply::json(fields))
}

/// Returns the requested number, or the role's. It can't exceed the role's.
fn num_uses(data: &FieldData, role: &Role) -> Result<u32, EngineError> {
    let most = role.secret_id_num_uses;
    match uses(data, "num_uses")?.unwrap_or(most) {
        uses if most > 0 && (uses == 0 || uses > most) => {
            Err(EngineError::invalid("num_uses cannot be higher than the role's secret_id_num_uses"))
        }
        uses => Ok(uses),
    }
}

/// Returns the requested lifetime in seconds, or the role's. It can't exceed the role's.
fn ttl(data: &FieldData, role: &Role) -> Result<u64, EngineError> {
    let most = role.secret_id_ttl;
    match seconds(data, "ttl")?.unwrap_or(most) {
        ttl if most > 0 && (ttl == 0 || ttl > most) => Err(EngineError::invalid("ttl cannot be longer than the role's secret_id_ttl")),
        ttl => Ok(ttl),
    }
}

/// Returns the requested CIDR blocks, which must be within those of the role.
fn networks(data: &FieldData, field: &str, of_role: &[String]) -> Result<Vec<String>, EngineError> {
    let cidrs = data.texts(field)?.unwrap_or_default();
    cidr::check(&cidrs).map_err(|error| EngineError::Invalid(format!("failed to validate CIDR blocks: {field}: {error}")))?;
    if cidr::hold(of_role, &cidrs) {
        return Ok(cidrs);
    }
    Err(EngineError::Invalid(format!(
        "failed to verify subset relationship between CIDR blocks on the role {of_role:?} and CIDR blocks on the secret ID {cidrs:?}"
    )))
}

/// Parses metadata: a string with a JSON object of strings, or with `name=text` pairs, as in Vault.
fn metadata(data: &FieldData) -> Result<BTreeMap<String, String>, EngineError> {
    let text = data.text("metadata")?.unwrap_or_default();
    if text.len() > METADATA_BYTES_MAX {
        return Err(EngineError::Invalid(format!("metadata can have at most {METADATA_BYTES_MAX} bytes")));
    }
    let pair = |pair: &str| pair.split_once('=').map(|(name, text)| (name.trim().to_owned(), text.trim().to_owned()));
    let parsed = match text.trim() {
        "" => Some(BTreeMap::new()),
        json if json.starts_with('{') => serde_json::from_str(json).ok(),
        pairs => pairs.split(',').map(pair).collect(),
    };
    let requested = "failed to parse metadata: it must be the JSON of an object whose values are strings, in one string";
    parsed.ok_or_else(|| EngineError::invalid(requested))
}
