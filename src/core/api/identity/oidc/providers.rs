//! `identity/oidc/provider`: OpenID Connect providers and their discovery documents.

use serde_json::{Map, Value, json};

use super::issuer::{address, keys};
use super::{OidcApi, all, distinct, put, row};
use crate::access::oidc::rows::{Client, DEFAULT, Provider};
use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint};
use coffer_barrier::Txn;
use coffer_crypto::jws::ALGORITHMS;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{Access, Body, Call, EngineError, Field, FieldType, Fields, Reply};
use coffer_types::object;

type Endpoint = SystemEndpoint<ProviderApi>;

/// `identity/oidc/provider`.
pub struct ProviderApi(pub(super) OidcApi);

const PROVIDER: Fields = Fields::Typed(&[&[
    Field::new("issuer", FieldType::Text, "Issuer address in tokens: scheme, host and optional port. Default: the active node's api_addr."),
    Field::new("allowed_client_ids", FieldType::List, "Ids of clients that may use the provider; * for all. Default: none."),
    Field::new("scopes_supported", FieldType::List, "Names of scopes that clients may request. Default: none."),
]]);

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("oidc/provider", &[List], "Lists the OIDC providers.", SyncHandler(list))
        .fields(Fields::Typed(&[&[Field::new("allowed_client_id", FieldType::Text, "Lists only providers that this client may use.")]]))
        .id("oidc-list-providers"),
    Endpoint::new("oidc/provider/:name", &[Read], "Reads an OIDC provider.", SyncHandler(read)).id("oidc-read-provider"),
    Endpoint::new("oidc/provider/:name", &[Update], "Creates or updates an OIDC provider.", SyncHandler(write))
        .fields(PROVIDER)
        .id("oidc-write-provider"),
    Endpoint::new("oidc/provider/:name", &[Delete], "Deletes an OIDC provider.", SyncHandler(delete)).id("oidc-delete-provider"),
    Endpoint::new(
        "oidc/provider/:name/.well-known/openid-configuration",
        &[Read],
        "Returns the OpenID Connect discovery document of a provider.",
        SyncHandler(discover),
    )
    .access(Access::Unauthenticated)
    .id("oidc-read-provider-open-id-configuration"),
    Endpoint::new(
        "oidc/provider/:name/.well-known/keys",
        &[Read],
        "Returns the public keys of a provider's tokens.",
        SyncHandler(published),
    )
    .access(Access::Unauthenticated)
    .id("oidc-read-provider-public-keys"),
];

impl SystemApi for ProviderApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

impl OidcApi {
    /// Returns the provider `name`. The default provider always exists.
    pub(super) fn provider(txn: &mut Txn, call: &Call<'_>, name: &str) -> Result<Option<Provider>, EngineError> {
        let stored: Option<Provider> = txn.get_json(&row(call, "provider", name))?;
        let for_all = || Provider { allowed_client_ids: vec!["*".to_owned()], ..Provider::default() };
        Ok(stored.or_else(|| (name == DEFAULT).then(for_all)))
    }

    /// Returns the issuer in a provider's tokens, and its address without the path.
    pub(super) fn issuer(&self, call: &Call<'_>, name: &str, provider: &Provider) -> (String, String) {
        let address = if provider.issuer.is_empty() { self.oidc.default_address() } else { provider.issuer.clone() };
        (format!("{address}/v1/{}identity/oidc/provider/{name}", call.mount.namespace.path), address)
    }

    fn to_data(&self, call: &Call<'_>, name: &str, provider: &Provider) -> Map<String, Value> {
        object(json!({
            "issuer": self.issuer(call, name, provider).0,
            "allowed_client_ids": provider.allowed_client_ids,
            "scopes_supported": provider.scopes_supported,
        }))
    }
}

fn list(api: &ProviderApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let mut found = all::<Provider>(txn, call, "provider")?;
    if !found.iter().any(|(name, _)| name == DEFAULT) {
        found.extend(OidcApi::provider(txn, call, DEFAULT)?.map(|provider| (DEFAULT.to_owned(), provider)));
    }
    if let Some(client_id) = call.data().text("allowed_client_id")?.filter(|id| !id.is_empty()) {
        found.retain(|(_, provider)| provider.allowed_client_ids.iter().any(|allowed| allowed == "*" || *allowed == client_id));
    }
    let mut key_info = Map::new();
    for (name, provider) in found {
        key_info.insert(name.clone(), Value::Object(api.0.to_data(call, &name, &provider)));
    }
    Ok(Reply::key_info(key_info))
}

fn read(api: &ProviderApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let name = call.captures.get("name");
    Ok(match OidcApi::provider(txn, call, name)? {
        Some(provider) => Reply::data(api.0.to_data(call, name, &provider)),
        None => Reply::not_found(),
    })
}

fn write(_: &ProviderApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let data = call.data();
    let mut provider = OidcApi::provider(txn, call, call.captures.get("name"))?.unwrap_or_default();
    if let Some(issuer) = data.text("issuer")? {
        provider.issuer = address(&issuer)?;
    }
    provider.allowed_client_ids = distinct(call, "allowed_client_ids")?.unwrap_or(provider.allowed_client_ids);
    provider.scopes_supported = distinct(call, "scopes_supported")?.unwrap_or(provider.scopes_supported);
    for scope in &provider.scopes_supported {
        if !txn.exists(&row(call, "scope", scope))? {
            return Err(EngineError::Invalid(format!("scope {scope:?} does not exist")));
        }
    }
    Ok(put(txn, "provider", call, &provider))
}

fn delete(_: &ProviderApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    if call.captures.get("name") == DEFAULT {
        return Err(EngineError::invalid("deletion of the default provider not allowed"));
    }
    txn.delete(row(call, "provider", call.captures.get("name")));
    Ok(Reply::empty())
}

fn discover(api: &ProviderApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let name = call.captures.get("name");
    let Some(provider) = OidcApi::provider(txn, call, name)? else { return Ok(Reply::not_found()) };
    let (issuer, address) = api.0.issuer(call, name, &provider);
    let scopes: Vec<&str> = provider.scopes_supported.iter().map(String::as_str).chain(["openid"]).collect();
    Ok(Body::Bare(object(json!({
        "issuer": issuer,
        "jwks_uri": format!("{issuer}/.well-known/keys"),
        "authorization_endpoint": format!("{address}/ui/vault/{}identity/oidc/provider/{name}/authorize", call.mount.namespace.path),
        "token_endpoint": format!("{issuer}/token"),
        "userinfo_endpoint": format!("{issuer}/userinfo"),
        "request_parameter_supported": false,
        "request_uri_parameter_supported": false,
        "id_token_signing_alg_values_supported": ALGORITHMS.map(|(name, _)| name),
        "response_types_supported": ["code"],
        "scopes_supported": scopes,
        "claims_supported": [],
        "subject_types_supported": ["public"],
        "grant_types_supported": ["authorization_code"],
        "token_endpoint_auth_methods_supported": ["none", "client_secret_basic", "client_secret_post"],
        "code_challenge_methods_supported": ["plain", "S256"],
    })))
    .into())
}

/// Returns the keys of all clients of the provider, with those that signed tokens which may still be valid.
fn published(_: &ProviderApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let Some(provider) = OidcApi::provider(txn, call, call.captures.get("name"))? else { return Ok(Reply::not_found()) };
    let clients = all::<Client>(txn, call, "client")?.into_iter().map(|(_, client)| client);
    let names: Vec<String> = clients
        .filter(|client| provider.is_for(&client.client_id))
        .flat_map(|client| {
            let former = client.former_keys.into_iter().filter(|(_, until)| *until > call.now.0).map(|(name, _)| name);
            former.chain([client.key])
        })
        .collect();
    keys(txn, call, |name| names.iter().any(|used| used == name))
}

impl Provider {
    /// Reports whether the client may use the provider.
    pub(super) fn is_for(&self, client_id: &str) -> bool {
        self.allowed_client_ids.iter().any(|allowed| allowed == "*" || allowed == client_id)
    }
}
