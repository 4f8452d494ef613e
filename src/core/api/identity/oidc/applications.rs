//! `identity/oidc/client`, `scope` and `assignment`: client applications, their claims, and who may log in to them.

use serde_json::{Map, Value, json};

use super::{all, distinct, named, put, row, rows};
use crate::access::identity::rows::all_below;
use crate::access::oidc::claims;
use crate::access::oidc::key_store::find_or_default;
use crate::access::oidc::rows::{ALLOW_ALL, Assignment, Client, DEFAULT, OidcScope, Provider};
use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint};
use coffer_barrier::Txn;
use coffer_crypto::entropy::random_base62;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{Call, EngineError, Field, FieldType, Fields, Reply};
use coffer_types::{Ttl, object};

type Endpoint = SystemEndpoint<OidcClientApi>;

/// API of clients, scopes and assignments.
pub struct OidcClientApi;

const CLIENT: Fields = Fields::Typed(&[&[
    Field::new("redirect_uris", FieldType::List, "Allowed redirect URIs. For localhost, 127.0.0.1 and [::1], any port is allowed."),
    Field::new(
        "assignments",
        FieldType::List,
        "Names of assignments, which define who may log in; allow_all for all entities. Default: nobody.",
    ),
    Field::new("key", FieldType::Text, "Name of the key that signs the client's tokens.").with_default("default"),
    Field::new("id_token_ttl", FieldType::Duration, "Lifetime of identity tokens, at most the key's verification_ttl.").with_default("24h"),
    Field::new("access_token_ttl", FieldType::Duration, "Lifetime of access tokens, which userinfo requires.").with_default("24h"),
    Field::new(
        "client_type",
        FieldType::Text,
        "Type of the client: confidential, or public for a client without a secret, which must use PKCE. It can't be changed.",
    )
    .with_default("confidential"),
]]);
const SCOPE: Fields = Fields::Typed(&[&[
    Field::new(
        "template",
        FieldType::Text,
        "Claims as a JSON object with placeholders such as {{identity.entity.name}}, each for a complete JSON value; also in base64.",
    ),
    Field::new("description", FieldType::Text, "Description of the scope."),
]]);
const ASSIGNMENT: Fields = Fields::Typed(&[&[
    Field::new("entity_ids", FieldType::List, "Ids of entities that may log in."),
    Field::new("group_ids", FieldType::List, "Ids of groups whose members may log in."),
]]);

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("oidc/client", &[List], "Lists the OIDC clients.", SyncHandler(list_clients)).id("oidc-list-clients"),
    Endpoint::new("oidc/client/:name", &[Read], "Reads an OIDC client with its secret.", SyncHandler(read_client)).id("oidc-read-client"),
    Endpoint::new("oidc/client/:name", &[Update], "Creates or updates an OIDC client.", SyncHandler(write_client))
        .fields(CLIENT)
        .id("oidc-write-client"),
    Endpoint::new("oidc/client/:name", &[Delete], "Deletes an OIDC client.", SyncHandler(delete_client)).id("oidc-delete-client"),
    Endpoint::new("oidc/scope", &[List], "Lists the OIDC scopes.", SyncHandler(|_, call, txn| names(txn, call, "scope", &[])))
        .id("oidc-list-scopes"),
    Endpoint::new("oidc/scope/:name", &[Read], "Reads an OIDC scope.", SyncHandler(read_scope)).id("oidc-read-scope"),
    Endpoint::new("oidc/scope/:name", &[Update], "Creates or updates an OIDC scope.", SyncHandler(write_scope))
        .fields(SCOPE)
        .id("oidc-write-scope"),
    Endpoint::new("oidc/scope/:name", &[Delete], "Deletes an OIDC scope.", SyncHandler(delete_scope)).id("oidc-delete-scope"),
    Endpoint::new(
        "oidc/assignment",
        &[List],
        "Lists the OIDC assignments.",
        SyncHandler(|_, call, txn| names(txn, call, "assignment", &[ALLOW_ALL])),
    )
    .id("oidc-list-assignments"),
    Endpoint::new("oidc/assignment/:name", &[Read], "Reads an OIDC assignment.", SyncHandler(read_assignment)).id("oidc-read-assignment"),
    Endpoint::new("oidc/assignment/:name", &[Update], "Creates or updates an OIDC assignment.", SyncHandler(write_assignment))
        .fields(ASSIGNMENT)
        .id("oidc-write-assignment"),
    Endpoint::new("oidc/assignment/:name", &[Delete], "Deletes an OIDC assignment.", SyncHandler(delete_assignment))
        .id("oidc-delete-assignment"),
];

impl SystemApi for OidcClientApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

/// Returns the names of all objects of a kind, including built-in ones.
fn names(txn: &Txn, call: &Call<'_>, kind: &str, always: &[&str]) -> Result<Reply, EngineError> {
    let mut names = all_below(txn, &rows(call, kind))?;
    names.extend(always.iter().map(|name| (*name).to_owned()));
    names.sort_unstable();
    Ok(Reply::keys(names))
}

fn to_data(client: &Client) -> Map<String, Value> {
    object(json!({
        "client_id": client.client_id,
        "client_type": if client.is_public() { "public" } else { "confidential" },
        "redirect_uris": client.redirect_uris,
        "assignments": client.assignments,
        "key": client.key,
        "id_token_ttl": client.id_token_ttl,
        "access_token_ttl": client.access_token_ttl,
    }))
}

fn list_clients(_: &OidcClientApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let about = all::<Client>(txn, call, "client")?.into_iter().map(|(name, client)| (name, Value::Object(to_data(&client))));
    Ok(Reply::key_info(about.collect()))
}

fn read_client(_: &OidcClientApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let Some(client) = named::<Client>(txn, "client", call)? else { return Ok(Reply::not_found()) };
    let mut info = to_data(&client);
    if !client.is_public() {
        info.insert("client_secret".to_owned(), json!(client.client_secret));
    }
    Ok(Reply::data(info))
}

fn write_client(_: &OidcClientApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let (data, entropy) = (call.data(), call.mount.entropy.as_ref());
    let existing: Option<Client> = named(txn, "client", call)?;
    let is_public = match data.text("client_type")?.as_deref() {
        None | Some("") => None,
        Some("confidential") => Some(false),
        Some("public") => Some(true),
        Some(other) => return Err(EngineError::Invalid(format!("invalid client_type {other:?}"))),
    };
    if let (Some(existing), Some(requested)) = (&existing, is_public)
        && existing.is_public() != requested
    {
        return Err(EngineError::invalid("client_type modification is not allowed"));
    }
    const DAY: u64 = 24 * 3600;
    let is_new = existing.is_none();
    let mut client = existing.unwrap_or_else(|| Client {
        client_id: random_base62(entropy, 32),
        client_secret: if is_public == Some(true) { String::new() } else { format!("hvo_secret_{}", random_base62(entropy, 64)) },
        key: DEFAULT.to_owned(),
        id_token_ttl: DAY,
        access_token_ttl: DAY,
        ..Client::default()
    });
    if let Some(key) = data.text("key")?.filter(|key| !key.is_empty() && *key != client.key) {
        client.former_keys.retain(|(former, until)| *until > call.now.0 && *former != key);
        let former = std::mem::replace(&mut client.key, key);
        if !is_new {
            client.former_keys.push((former, call.now.plus(Ttl(client.id_token_ttl)).0));
        }
    }
    let key = find_or_default(txn, &call.mount.namespace.id, &client.key, entropy, call.now)?;
    let key = key.ok_or_else(|| EngineError::Invalid(format!("key {:?} does not exist", client.key)))?;
    if let Some(uris) = distinct(call, "redirect_uris")? {
        if let Some(wrong) = uris.iter().find(|uri| url::Url::parse(uri).is_err()) {
            return Err(EngineError::Invalid(format!("redirect URI {wrong:?} is no URL")));
        }
        client.redirect_uris = uris;
    }
    client.assignments = distinct(call, "assignments")?.unwrap_or(client.assignments);
    for name in client.assignments.iter().filter(|name| *name != ALLOW_ALL) {
        if !txn.exists(&row(call, "assignment", name))? {
            return Err(EngineError::Invalid(format!("assignment {name:?} does not exist")));
        }
    }
    client.id_token_ttl = data.ttl("id_token_ttl")?.map_or(client.id_token_ttl, |ttl| ttl.0);
    client.access_token_ttl = data.ttl("access_token_ttl")?.map_or(client.access_token_ttl, |ttl| ttl.0);
    if client.id_token_ttl > key.verification_ttl {
        return Err(EngineError::invalid("a client's id_token_ttl cannot be greater than the verification_ttl of the key it references"));
    }
    if client.access_token_ttl == 0 {
        return Err(EngineError::invalid("access_token_ttl must be greater than zero"));
    }
    txn.put_json(row(call, "client-id", &client.client_id), &call.captures.get("name"));
    Ok(put(txn, "client", call, &client))
}

fn delete_client(_: &OidcClientApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    if let Some(client) = named::<Client>(txn, "client", call)? {
        txn.delete(row(call, "client-id", &client.client_id));
        txn.delete(row(call, "client", call.captures.get("name")));
    }
    Ok(Reply::empty())
}

fn read_scope(_: &OidcClientApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let scope: Option<OidcScope> = named(txn, "scope", call)?;
    let info = |scope: OidcScope| Reply::json(json!({ "template": scope.template, "description": scope.description }));
    Ok(scope.map_or_else(Reply::not_found, info))
}

fn write_scope(_: &OidcClientApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    if call.captures.get("name") == "openid" {
        return Err(EngineError::invalid("the \"openid\" scope name is reserved"));
    }
    let mut scope: OidcScope = named(txn, "scope", call)?.unwrap_or_default();
    if let Some(template) = call.data().text("template")? {
        claims::check(&template).map_err(EngineError::Invalid)?;
        scope.template = template;
    }
    scope.description = call.data().text("description")?.unwrap_or(scope.description);
    Ok(put(txn, "scope", call, &scope))
}

fn delete_scope(_: &OidcClientApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let name = call.captures.get("name");
    let users = all::<Provider>(txn, call, "provider")?
        .into_iter()
        .filter(|(_, provider)| provider.scopes_supported.iter().any(|used| used == name));
    unused("scope", name, users.map(|(name, _)| name).collect())?;
    txn.delete(row(call, "scope", name));
    Ok(Reply::empty())
}

fn read_assignment(_: &OidcClientApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    if call.captures.get("name") == ALLOW_ALL {
        return Ok(Reply::json(json!({ "entity_ids": ["*"], "group_ids": ["*"] })));
    }
    let assignment: Option<Assignment> = named(txn, "assignment", call)?;
    let info = |assignment: Assignment| Reply::json(json!({ "entity_ids": assignment.entity_ids, "group_ids": assignment.group_ids }));
    Ok(assignment.map_or_else(Reply::not_found, info))
}

fn write_assignment(_: &OidcClientApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    if call.captures.get("name") == ALLOW_ALL {
        return Err(EngineError::Invalid(format!("modification of assignment {ALLOW_ALL:?} not allowed")));
    }
    let mut assignment: Assignment = named(txn, "assignment", call)?.unwrap_or_default();
    assignment.entity_ids = distinct(call, "entity_ids")?.unwrap_or(assignment.entity_ids);
    assignment.group_ids = distinct(call, "group_ids")?.unwrap_or(assignment.group_ids);
    Ok(put(txn, "assignment", call, &assignment))
}

fn delete_assignment(_: &OidcClientApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let name = call.captures.get("name");
    if name == ALLOW_ALL {
        return Err(EngineError::Invalid(format!("deletion of assignment {ALLOW_ALL:?} not allowed")));
    }
    let users = all::<Client>(txn, call, "client")?.into_iter().filter(|(_, client)| client.assignments.iter().any(|used| used == name));
    unused("assignment", name, users.map(|(name, _)| name).collect())?;
    txn.delete(row(call, "assignment", name));
    Ok(Reply::empty())
}

fn unused(what: &str, name: &str, users: Vec<String>) -> Result<(), EngineError> {
    match users.is_empty() {
        true => Ok(()),
        false => Err(EngineError::Invalid(format!(
            "unable to delete {what} {name:?} because it is currently referenced by: {}",
            users.join(", ")
        ))),
    }
}
