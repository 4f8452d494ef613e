//! `creds/:name`: dynamic credentials, a user for each lease. `config/lease`: TTL of these leases.

use serde::Deserialize;
use serde_json::{Value, json};

use super::RabbitMq;
use super::connection::ConnectionConfig;
use super::role::Role;
use coffer_sdk::toolkit::{StoredObject, name_in_path};
use coffer_sdk::{Body, Call, EngineError, ExternalTask, LeaseSpec, LeaseTtls, Reply, Storage};
use coffer_types::object;

pub(super) const LEASE_CONFIG: &str = "config/lease";

/// A user to create. It has all settings, so later changes of the role don't matter.
#[derive(Deserialize)]
pub(super) struct NewUser {
    pub(super) username: String,
    pub(super) password: String,
    pub(super) role: Role,
}

/// `GET config/lease`.
pub(super) fn read_lease_config(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    Ok(storage.get_json::<LeaseTtls>(LEASE_CONFIG)?.map_or_else(Reply::not_found, |config| Reply::json(json!(config))))
}

/// `POST config/lease`. Applies to new leases and to renewals.
pub(super) fn write_lease_config(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let data = call.data();
    storage.put_json(
        LEASE_CONFIG,
        &LeaseTtls { ttl: data.ttl("ttl")?.unwrap_or_default(), max_ttl: data.ttl("max_ttl")?.unwrap_or_default() },
    );
    Ok(Reply::empty())
}

/// `GET creds/:name`: generates name and password. An external task creates the user once they are stored.
pub(super) fn create(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let role_name = name_in_path(call, "name")?;
    let role = Role::load(storage, role_name)?.ok_or_else(|| EngineError::invalid(format!("unknown role: {role_name}")))?;
    let (username, password) = ConnectionConfig::required(storage)?.new_login(call, role_name)?;
    let LeaseTtls { ttl, max_ttl } = storage.get_json(LEASE_CONFIG)?.unwrap_or_default();
    let lease = LeaseSpec { ttl, max_ttl, renewable: true, internal: object(json!({ "username": username })) };
    let output = object(json!({ "username": username, "password": password }));
    Ok(Reply::from(Body::Leased(output, lease))
        .with_external_task(object(json!({ "username": username, "password": password, "role": role }))))
}

/// External task: creates the user.
pub(super) async fn create_user(engine: &RabbitMq, intent: &ExternalTask, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let user: NewUser = intent.parse()?;
    engine.api(&ConnectionConfig::required(storage)?).ensure_user(&user).await
}

/// Lease revocation: removes the user.
pub(super) async fn revoke(engine: &RabbitMq, lease: &LeaseSpec, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let unreadable = || EngineError::Internal("lease data has no username".to_owned());
    let username = lease.internal.get("username").and_then(Value::as_str).ok_or_else(unreadable)?;
    engine.api(&ConnectionConfig::required(storage)?).delete_user(username).await
}
