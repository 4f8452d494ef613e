//! `…/token` and `…/key` of rolesets and static accounts. Access tokens cannot be revoked, so only keys have leases.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::account::{Account, ROLESETS, SecretType};
use super::client::{Client, JSON_KEY, REPLICATION_DELAY};
use super::config::Config;
use super::{Gcp, GcpTask};
use coffer_crypto::entropy::random_base62;
use coffer_sdk::external::rest::required;
use coffer_sdk::{Body, Call, EngineError, LeaseSpec, Reply, Storage};
use coffer_types::{Timestamp, Ttl, fields_of, object};

/// Prefix of the rows of [`LeasedKey`]s.
pub(super) const LEASED_KEYS: &str = "leased-key/";
/// Values of `key_algorithm` and `key_type`. The first is the default.
const ALGORITHMS: [&str; 3] = ["KEY_ALG_RSA_2048", "KEY_ALG_RSA_1024", "KEY_ALG_UNSPECIFIED"];
const FORMATS: [&str; 3] = [JSON_KEY, "TYPE_PKCS12_FILE", "TYPE_UNSPECIFIED"];

/// Key that an external task creates.
#[derive(Serialize, Deserialize)]
pub(super) struct KeyRequest {
    /// Row for the name of the key.
    row: String,
    /// Resource name of the service account.
    account: String,
    options: Value,
}

/// Key that Google has created for a lease.
#[derive(Serialize, Deserialize)]
struct LeasedKey {
    name: String,
    created_ms: u64,
}

/// Reference from a lease to its key.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum KeyReference {
    /// Row of a [`LeasedKey`]: the lease is stored before the key exists.
    Row(String),
    /// Resource name of a key that Vault has created.
    Name(String),
}

/// Data that is stored with a lease.
#[derive(Serialize, Deserialize)]
pub(super) struct LeaseData {
    pub(super) key: KeyReference,
    /// Row of the account.
    pub(super) account: String,
    pub(super) bindings_version: String,
}

/// Returns the response with an access token.
pub(super) fn token_reply(token: &str, now: Timestamp, ttl: Ttl) -> Reply {
    Reply::json(json!({ "token": token, "token_ttl": ttl, "expires_at_seconds": now.plus(ttl).secs() }))
}

/// `…/token`.
pub(super) async fn token(engine: &Gcp, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (row, account) = Account::required(call, storage)?;
    let wrong_type = || EngineError::invalid(format!("{row} cannot generate access tokens (has secret type service_account_key)"));
    let key = account.key.ok_or_else(wrong_type)?;
    let token = key.token(engine.connector.as_ref(), call.now, &account.token_scopes.join(" ")).await?;
    Ok(token_reply(token.token.expose(), call.now, token.ttl))
}

fn one_of(call: &Call<'_>, field: &str, values: [&'static str; 3]) -> Result<&'static str, EngineError> {
    let Some(text) = call.data().text(field)?.filter(|text| !text.is_empty()) else { return Ok(values[0]) };
    let value = values.into_iter().find(|value| *value == text);
    value.ok_or_else(|| EngineError::invalid(format!("{field} must be one of: {}", values.join(", "))))
}

/// `…/key`: an external task creates the key and completes the response.
pub(super) fn key(_: &Gcp, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (account_row, account) = Account::required(call, storage)?;
    if account.secret_type != SecretType::ServiceAccountKey {
        return Err(EngineError::invalid(format!("{account_row} cannot generate service account keys (has secret type access_token)")));
    }
    let options =
        json!({ "keyAlgorithm": one_of(call, "key_algorithm", ALGORITHMS)?, "privateKeyType": one_of(call, "key_type", FORMATS)? });
    let (row, config) = ([LEASED_KEYS, &random_base62(call.mount.entropy.as_ref(), 24)].concat(), Config::load(storage)?);
    let task = GcpTask::CreateKey(KeyRequest { row: row.clone(), account: account.resource_name(), options });
    let data = LeaseData { key: KeyReference::Row(row), account: account_row, bindings_version: account.bindings_version };
    let ttl = call.data().ttl("ttl")?.filter(|ttl| *ttl != Ttl::ZERO).unwrap_or(config.ttl);
    let lease = LeaseSpec { ttl, max_ttl: config.max_ttl, renewable: true, internal: fields_of(&data) };
    Ok(Reply::from(Body::Leased(Map::new(), lease)).completed_by_task(fields_of(&task)))
}

/// External task: creates a key and stores its name.
///
/// Keys have no label to find them by. So the key of an interrupted attempt stays, but no client has received its private part.
pub(super) async fn create_key(
    client: &Client<'_>,
    request: &KeyRequest,
    storage: &mut Storage<'_>,
) -> Result<Map<String, Value>, EngineError> {
    let key = client.create_key(&request.account, &request.options).await?;
    storage.put_json(&request.row, &LeasedKey { name: required(&key, "name")?.to_owned(), created_ms: client.now.0 });
    let data = required(&key, "privateKeyData")?;
    Ok(object(json!({ "private_key_data": data, "key_algorithm": key["keyAlgorithm"], "key_type": key["privateKeyType"] })))
}

/// Lease renewal: checks that the key still has the rights that it was issued with.
pub(super) fn renew(lease: &LeaseData, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    match storage.get_json::<Account>(&lease.account)? {
        Some(account) if account.bindings_version == lease.bindings_version => Ok(()),
        _ => Err(EngineError::invalid(format!("{} was changed or deleted since the key was generated, cannot renew", lease.account))),
    }
}

/// Reports whether a key belongs to a former service account of a roleset. A task deletes that service account, and with it the key.
fn is_of_former_account(key: &LeasedKey, row: &str, storage: &mut Storage<'_>) -> Result<bool, EngineError> {
    let is_current = storage.get_json::<Account>(row)?.is_some_and(|account| key.name.contains(&format!("/{}/", account.email)));
    Ok(row.starts_with(ROLESETS) && !is_current)
}

/// Lease revocation: deletes the key.
pub(super) async fn revoke(client: &Client<'_>, lease: &LeaseData, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let key = match &lease.key {
        KeyReference::Name(name) => LeasedKey { name: name.clone(), created_ms: 0 },
        KeyReference::Row(row) => match storage.get_json(row)? {
            Some(key) => key,
            None => return Ok(()),
        },
    };
    let is_former = is_of_former_account(&key, &lease.account, storage)?;
    match client.delete(&key.name).await {
        // Google responds with 403 for some keys of deleted service accounts.
        Err(error) if !(is_former && error.is(403)) => return Err(error.into()),
        Ok(false) if !is_former && client.now < Timestamp(key.created_ms).plus(REPLICATION_DELAY) => {
            return Err(EngineError::Unavailable("Google reports no such key, which may be too new".to_owned()));
        }
        _ => {}
    }
    if let KeyReference::Row(row) = &lease.key {
        storage.delete(row);
    }
    Ok(())
}
