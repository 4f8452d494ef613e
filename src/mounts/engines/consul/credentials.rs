//! `creds/:role`: a token for each lease.

use http::Method;
use serde_json::{Value, json};

use super::Consul;
use super::role::Role;
use crate::undelivered;
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::toolkit::{ApiAccess, StoredObject, name_in_path};
use coffer_sdk::{Body, Call, EngineError, ExternalTask, LeaseSpec, Reply, Storage};
use coffer_types::object;

/// Key of [`Role::tenancy`] in tasks and leases.
const TENANCY: &str = "tenancy";

/// `GET creds/:role`: generates the token's ids. An external task creates the token once they are stored.
pub(super) fn create(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let role_name = name_in_path(call, "role")?;
    let role = Role::load(storage, role_name)?.ok_or_else(|| EngineError::invalid(format!("role {role_name:?} not found")))?;
    ApiAccess::required(storage)?;
    let entropy = call.mount.entropy.as_ref();
    let (accessor, secret) = (random_uuid(entropy), random_uuid(entropy));
    undelivered::mark(storage, &accessor);
    let mut token = role.token();
    token["AccessorID"] = json!(accessor);
    token[TENANCY] = json!(role.tenancy());
    token["SecretID"] = json!(secret);
    token["Description"] = json!(format!("Vault {role_name} {} {}", call.caller.display_name, call.now.secs()));
    let lease = LeaseSpec {
        ttl: role.ttl,
        max_ttl: role.max_ttl,
        renewable: true,
        internal: object(json!({ "token": accessor, "role": role_name, TENANCY: role.tenancy() })),
    };
    let output = object(json!({ "token": secret, "accessor": accessor, "local": token["Local"] }));
    Ok(Reply::from(Body::Leased(output, lease)).with_external_task(object(token)))
}

/// External task: creates the token.
pub(super) async fn create_token(engine: &Consul, task: &ExternalTask, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let mut token = task.0.clone();
    undelivered::clear(storage, token.get("AccessorID").and_then(Value::as_str).unwrap_or_default());
    let tenancy = token.remove(TENANCY).unwrap_or_default();
    match engine.call(Method::PUT, &format!("token{}", tenancy.as_str().unwrap_or_default()), &Value::Object(token), storage).await {
        // An earlier attempt has created it, but could not store its result.
        Err(EngineError::AsFailure(text)) if text.contains("AccessorID is already in use") => Ok(()),
        created => created.map(drop),
    }
}

/// Lease revocation: deletes the token. A missing token is no error.
pub(super) async fn revoke(engine: &Consul, lease: &LeaseSpec, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let accessor = lease.internal.get("token").and_then(Value::as_str);
    let accessor = accessor.ok_or_else(|| EngineError::Internal("lease data has no token".to_owned()))?;
    let tenancy = lease.internal.get(TENANCY).and_then(Value::as_str).unwrap_or_default();
    let deleted = match engine.call(Method::DELETE, &format!("token/{accessor}{tenancy}"), &Value::Null, storage).await {
        // Without namespaces, Consul has refused to create the token too.
        Err(EngineError::AsFailure(text))
            if ["Cannot find token to delete", "Enterprise feature"].iter().any(|part| text.contains(part)) =>
        {
            Ok(())
        }
        deleted => deleted.map(drop),
    };
    undelivered::settle(storage, accessor, deleted)
}
