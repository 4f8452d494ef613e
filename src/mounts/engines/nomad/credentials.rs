//! `creds/:name`: a token for each lease. `config/lease`: TTL of these leases.

use http::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, Value, json};

use super::Nomad;
use super::access::Access;
use super::role::Role;
use crate::undelivered;
use coffer_sdk::toolkit::username_template::{self, UsernameContext};
use coffer_sdk::toolkit::{StoredObject, name_in_path};
use coffer_sdk::{Body, Call, EngineError, ExternalTask, LeaseSpec, LeaseTtls, Reply, Storage};
use coffer_types::object;

/// Prefix of the rows with a token's accessor, by its first name: a token can be renamed in Nomad.
pub(super) const ACCESSORS: &str = "accessor/";
pub(super) const LEASE_CONFIG: &str = "config/lease";
/// Names must be unique: a token is found by its name.
const NAME_TEMPLATE: &str = r#"{{ printf "vault-%s-%s-%s" (.RoleName | truncate 18) (.DisplayName | truncate 18) (random 20) }}"#;
/// Longest name of a token in old versions of Nomad, in characters.
const NAME_MAX: usize = 64;

/// `GET config/lease`.
pub(super) fn read_lease_config(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    Ok(storage.get_json::<LeaseTtls>(LEASE_CONFIG)?.map_or_else(Reply::not_found, |config| Reply::json(json!(config))))
}

/// `POST config/lease`. Applies to new leases and to renewals.
pub(super) fn write_lease_config(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let ttl = |field: &str| call.data().ttl(field).map(Option::unwrap_or_default);
    storage.put_json(LEASE_CONFIG, &LeaseTtls { ttl: ttl("ttl")?, max_ttl: ttl("max_ttl")? });
    Ok(Reply::empty())
}

/// `DELETE config/lease`.
pub(super) fn delete_lease_config(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    storage.delete(LEASE_CONFIG);
    Ok(Reply::empty())
}

/// `GET creds/:name`: generates the token's name. An external task creates the token and completes the response.
pub(super) fn create(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let role_name = name_in_path(call, "name")?;
    let role = Role::load(storage, role_name)?.ok_or_else(|| EngineError::invalid(format!("role {role_name:?} not found")))?;
    let name = username_template::generate(NAME_TEMPLATE, NAME_MAX, UsernameContext::new(call, role_name)).map_err(EngineError::Invalid)?;
    let name = Access::shorten(storage, &name)?;
    undelivered::mark(storage, &name);
    let LeaseTtls { ttl, max_ttl } = storage.get_json(LEASE_CONFIG)?.unwrap_or_default();
    let lease = LeaseSpec { ttl, max_ttl, renewable: true, internal: object(json!({ "name": name })) };
    let token = json!({ "Name": name, "Type": role.kind, "Policies": role.policies, "Global": role.global });
    Ok(Reply::from(Body::Leased(Map::new(), lease)).completed_by_task(object(token)))
}

/// Deletes the tokens whose `field` has a value.
async fn delete_tokens(engine: &Nomad, (field, value): (&str, &str), storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let filter = format!("{field} == {}", json!(value));
    let path = format!("tokens?filter={}", utf8_percent_encode(&filter, NON_ALPHANUMERIC));
    let tokens = engine.call(Method::GET, &path, &Value::Null, storage).await?;
    let tokens = tokens.as_array().ok_or_else(|| EngineError::Unavailable("Nomad returned no list of tokens".to_owned()))?;
    // The value is compared again: a server that ignores the filter returns all tokens.
    for accessor in tokens.iter().filter(|token| token[field] == value).filter_map(|token| token["AccessorID"].as_str()) {
        engine.call(Method::DELETE, &format!("token/{accessor}"), &Value::Null, storage).await?;
    }
    Ok(())
}

/// External task: creates the token and returns its ids.
pub(super) async fn create_token(
    engine: &Nomad,
    task: &ExternalTask,
    storage: &mut Storage<'_>,
) -> Result<Map<String, Value>, EngineError> {
    // An earlier attempt may have created a token that no client received.
    let name = task.0.get("Name").and_then(Value::as_str).unwrap_or_default();
    delete_tokens(engine, ("Name", name), storage).await?;
    let token = engine.call(Method::POST, "token", &Value::Object(task.0.clone()), storage).await?;
    storage.put_json(&[ACCESSORS, name].concat(), &token["AccessorID"]);
    undelivered::clear(storage, name);
    Ok(object(json!({ "secret_id": token["SecretID"], "accessor_id": token["AccessorID"] })))
}

/// Lease revocation: deletes the token. A missing token is no error.
pub(super) async fn revoke(engine: &Nomad, lease: &LeaseSpec, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    // Leases from Vault have the accessor instead of the name.
    let key = [("Name", "name"), ("AccessorID", "accessor_id")]
        .into_iter()
        .find_map(|(field, stored)| Some((field, lease.internal.get(stored)?.as_str()?)));
    let key = key.ok_or_else(|| EngineError::Internal("lease data has no name".to_owned()))?;
    let row = [ACCESSORS, key.1].concat();
    if let Some(accessor) = storage.get_json::<String>(&row)? {
        delete_tokens(engine, ("AccessorID", &accessor), storage).await?;
        storage.delete(&row);
    }
    let deleted = delete_tokens(engine, key, storage).await;
    undelivered::settle(storage, key.1, deleted)
}
