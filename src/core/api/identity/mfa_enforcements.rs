//! `identity/mfa/login-enforcement`: defines which logins require MFA.

use serde_json::{Map, Value, json};

use super::IdentityApi;
use crate::access::identity::rows::all_below;
use crate::access::mfa::rows::LoginEnforcement;
use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint, identity_keys as keys};
use crate::mounts::catalog;
use coffer_barrier::Txn;
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{Call, EngineError, Field, FieldType, Fields, MountClass, Reply};
use coffer_types::{NamespaceId, object};

type Endpoint = SystemEndpoint<LoginEnforcementApi>;

/// `identity/mfa/login-enforcement`.
pub struct LoginEnforcementApi(pub(super) IdentityApi);

const RULE: Fields = Fields::Typed(&[&[
    Field::new(
        "mfa_method_ids",
        FieldType::List,
        "Ids of MFA methods of this namespace or one above, of which a login must satisfy one. Required.",
    ),
    Field::new(
        "auth_method_accessors",
        FieldType::List,
        "Accessors of auth methods whose logins require MFA. At least one of the four lists is required.",
    ),
    Field::new("auth_method_types", FieldType::List, "Types of auth methods whose logins require MFA, such as userpass."),
    Field::new("identity_group_ids", FieldType::List, "Ids of groups whose members require MFA."),
    Field::new("identity_entity_ids", FieldType::List, "Ids of entities that require MFA."),
]]);

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("mfa/login-enforcement", &[List], "Lists the login enforcements.", SyncHandler(list)).id("mfa-list-login-enforcements"),
    Endpoint::new("mfa/login-enforcement/:name", &[Read], "Reads a login enforcement.", SyncHandler(read)).id("mfa-read-login-enforcement"),
    Endpoint::new(
        "mfa/login-enforcement/:name",
        &[Update],
        "Creates or updates a login enforcement, which requires MFA for certain logins in this namespace and below.",
        SyncHandler(write),
    )
    .fields(RULE)
    .id("mfa-write-login-enforcement"),
    Endpoint::new("mfa/login-enforcement/:name", &[Delete], "Deletes a login enforcement.", SyncHandler(delete))
        .id("mfa-delete-login-enforcement"),
];

impl SystemApi for LoginEnforcementApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

fn to_data(call: &Call<'_>, rule: &LoginEnforcement) -> Map<String, Value> {
    object(json!({
        "id": rule.id,
        "name": rule.name,
        "mfa_method_ids": rule.mfa_method_ids,
        "auth_method_accessors": rule.auth_method_accessors,
        "auth_method_types": rule.auth_method_types,
        "identity_group_ids": rule.identity_group_ids,
        "identity_entity_ids": rule.identity_entity_ids,
        "namespace_id": call.mount.namespace.id,
        "namespace_path": call.mount.namespace.path,
    }))
}

fn list(_: &LoginEnforcementApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let mut key_info = Map::new();
    for name in all_below(txn, &keys::mfa_enforcements(&call.mount.namespace.id))? {
        if let Some(rule) = txn.get_json::<LoginEnforcement>(&keys::mfa_enforcement(&call.mount.namespace.id, &name))? {
            key_info.insert(name, Value::Object(to_data(call, &rule)));
        }
    }
    Ok(Reply::key_info(key_info))
}

fn read(_: &LoginEnforcementApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let rule: Option<LoginEnforcement> = txn.get_json(&keys::mfa_enforcement(&call.mount.namespace.id, call.captures.get("name")))?;
    Ok(rule.map_or_else(Reply::not_found, |rule| Reply::data(to_data(call, &rule))))
}

fn delete(_: &LoginEnforcementApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    txn.delete(keys::mfa_enforcement(&call.mount.namespace.id, call.captures.get("name")));
    Ok(Reply::empty())
}

fn write(api: &LoginEnforcementApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let (name, data) = (call.captures.get("name"), call.data());
    let row = keys::mfa_enforcement(&call.mount.namespace.id, name);
    let mut rule: LoginEnforcement = txn.get_json(&row)?.unwrap_or_else(|| LoginEnforcement {
        id: random_uuid(call.mount.entropy.as_ref()),
        name: name.to_owned(),
        ..LoginEnforcement::default()
    });
    for (field, list) in [
        ("mfa_method_ids", &mut rule.mfa_method_ids),
        ("auth_method_accessors", &mut rule.auth_method_accessors),
        ("auth_method_types", &mut rule.auth_method_types),
        ("identity_group_ids", &mut rule.identity_group_ids),
        ("identity_entity_ids", &mut rule.identity_entity_ids),
    ] {
        if let Some(sent) = data.texts(field)? {
            *list = sent;
        }
    }
    if rule.mfa_method_ids.is_empty() {
        return Err(EngineError::invalid("missing method ids"));
    }
    let lists = [&rule.auth_method_accessors, &rule.auth_method_types, &rule.identity_group_ids, &rule.identity_entity_ids];
    if lists.iter().all(|list| list.is_empty()) {
        return Err(EngineError::invalid(
            "One of auth_method_accessors, auth_method_types, identity_group_ids, identity_entity_ids must be specified",
        ));
    }
    for id in &rule.mfa_method_ids {
        if api.0.mfa.method(txn, &call.mount.namespace, id)?.is_none() {
            return Err(EngineError::invalid("one of the provided method ids doesn't exist"));
        }
    }
    // A mistyped entry would match no login, and no second factor would be required.
    for accessor in &rule.auth_method_accessors {
        api.0.method(call, accessor)?;
    }
    for name in &rule.auth_method_types {
        let is_plugin = !catalog::versions(txn, MountClass::Auth.into(), name)?.is_empty();
        if !is_plugin && !api.0.mounts.kinds().iter().any(|kind| kind.class == MountClass::Auth && kind.name == name) {
            return Err(EngineError::Invalid(format!("unknown auth method type {name:?}")));
        }
    }
    // An id of another tenant gets the same error whether it exists or not.
    let namespaces = api.0.mounts.namespaces()?;
    let is_below =
        |id: &str| namespaces.by_id(&NamespaceId::in_suffix(id)).is_some_and(|own| own.path.starts_with(&call.mount.namespace.path));
    for id in &rule.identity_group_ids {
        if !is_below(id) || !txn.exists(&keys::group(id))? {
            return Err(EngineError::Invalid(format!("invalid group ID {id:?}")));
        }
    }
    for id in &rule.identity_entity_ids {
        if !is_below(id) || !txn.exists(&keys::entity(id))? {
            return Err(EngineError::Invalid(format!("invalid entity ID {id:?}")));
        }
    }
    txn.put_json(row, &rule);
    Ok(Reply::empty())
}
