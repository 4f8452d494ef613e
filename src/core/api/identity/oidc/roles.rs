//! `identity/oidc/role` and `identity/oidc/token`: identity tokens for other services.

use serde_json::json;

use super::{OidcApi, named, put, row, rows};
use crate::access::identity::rows::all_below;
use crate::access::oidc::claims;
use crate::access::oidc::key_store::{find, find_or_default};
use crate::access::oidc::rows::Role;
use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint};
use coffer_barrier::Txn;
use coffer_crypto::entropy::random_base62;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{Call, EngineError, Field, FieldType, Fields, Reply};
use coffer_types::object;

type Endpoint = SystemEndpoint<RoleApi>;

/// `identity/oidc/role`, `identity/oidc/token`.
pub struct RoleApi(pub(super) OidcApi);

const ROLE: Fields = Fields::Typed(&[&[
    Field::new("key", FieldType::Text, "Name of the key that signs the tokens. Required."),
    Field::new("client_id", FieldType::Text, "Audience of the tokens. Default: a generated id."),
    Field::new(
        "template",
        FieldType::Text,
        "Additional claims as a JSON object with placeholders such as {{identity.entity.name}}, each for a complete JSON value; also in base64.",
    ),
    Field::new("ttl", FieldType::Duration, "Lifetime of the tokens, at most the key's verification_ttl.").with_default("24h"),
]]);

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("oidc/role", &[List], "Lists the identity token roles.", SyncHandler(|_, call, txn| list(txn, call)))
        .id("oidc-list-roles"),
    Endpoint::new("oidc/role/:name", &[Read], "Reads an identity token role.", SyncHandler(read)).id("oidc-read-role"),
    Endpoint::new("oidc/role/:name", &[Update], "Creates or updates an identity token role.", SyncHandler(write))
        .fields(ROLE)
        .id("oidc-write-role"),
    Endpoint::new("oidc/role/:name", &[Delete], "Deletes an identity token role.", SyncHandler(delete)).id("oidc-delete-role"),
    Endpoint::new("oidc/token/:name", &[Read], "Issues an identity token for the caller.", SyncHandler(token)).id("oidc-generate-token"),
];

impl SystemApi for RoleApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

fn list(txn: &Txn, call: &Call<'_>) -> Result<Reply, EngineError> {
    Ok(Reply::keys(all_below(txn, &rows(call, "role"))?))
}

fn read(_: &RoleApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let role: Option<Role> = named(txn, "role", call)?;
    let info = |role: Role| json!({ "key": role.key, "client_id": role.client_id, "template": role.template, "ttl": role.ttl });
    Ok(role.map_or_else(Reply::not_found, |role| Reply::json(info(role))))
}

fn write(_: &RoleApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let (data, entropy) = (call.data(), call.mount.entropy.as_ref());
    let mut role: Role =
        named(txn, "role", call)?.unwrap_or_else(|| Role { client_id: random_base62(entropy, 26), ttl: 24 * 3600, ..Role::default() });
    role.key = data.text("key")?.unwrap_or(role.key);
    if role.key.is_empty() {
        return Err(EngineError::invalid("the key parameter is required"));
    }
    let key = find_or_default(txn, &call.mount.namespace.id, &role.key, entropy, call.now)?;
    let key = key.ok_or_else(|| EngineError::Invalid(format!("cannot find key {:?}", role.key)))?;
    if let Some(template) = data.text("template")? {
        claims::check(&template).map_err(EngineError::Invalid)?;
        role.template = template;
    }
    role.client_id = data.text("client_id")?.filter(|id| !id.is_empty()).unwrap_or(role.client_id);
    role.ttl = data.ttl("ttl")?.map_or(role.ttl, |ttl| ttl.0);
    if role.ttl > key.verification_ttl {
        return Err(EngineError::invalid("a role's token ttl cannot be longer than the verification_ttl of the key it references"));
    }
    Ok(put(txn, "role", call, &role))
}

fn delete(_: &RoleApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    txn.delete(row(call, "role", call.captures.get("name")));
    Ok(Reply::empty())
}

fn token(api: &RoleApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let name = call.captures.get("name");
    let role: Role = named(txn, "role", call)?.ok_or_else(|| EngineError::Invalid(format!("role {name:?} not found")))?;
    let entity = call.caller.entity.as_ref().ok_or_else(|| EngineError::invalid("no entity associated with the request's token"))?;
    let key =
        find(txn, &call.mount.namespace.id, &role.key)?.ok_or_else(|| EngineError::Invalid(format!("key {:?} not found", role.key)))?;
    if !key.allows(&role.client_id) {
        return Err(EngineError::invalid("the key does not list the client ID of the role as an allowed client ID"));
    }
    let entity = api.0.oidc.visible_entity(entity, &call.mount.namespace)?;
    let mut said = claims::fill(&role.template, &entity, call.now).map_err(EngineError::Invalid)?;
    said.extend(object(json!({
        "iss": api.0.oidc.issuer(txn, &call.mount.namespace)?,
        "sub": entity.id,
        "aud": role.client_id,
        "iat": call.now.secs(),
        "exp": call.now.secs() + role.ttl,
        "namespace": call.mount.namespace.id,
    })));
    Ok(Reply::json(json!({ "token": key.sign(&said)?.expose(), "client_id": role.client_id, "ttl": role.ttl })))
}
