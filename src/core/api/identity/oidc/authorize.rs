//! `provider/:name/authorize`: issues an authorization code for the caller, which the client exchanges for tokens.

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{OidcApi, bare, refused, row};
use crate::access::oidc::rows::{ALLOW_ALL, Assignment, Client};
use crate::access::token::entry::read_entry;
use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint};
use coffer_barrier::Txn;
use coffer_crypto::entropy::random_base62;
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::{Call, EngineError, Entity, Field, FieldType, Fields, Reply, WriteScope};
use coffer_types::{Ttl, object};

type Endpoint = SystemEndpoint<AuthorizeApi>;

/// Authorization endpoint.
pub struct AuthorizeApi(pub(super) OidcApi);

/// Lifetime of an authorization code.
const CODE_TTL: Ttl = Ttl(300);
pub(super) const CODE: &str = "oidc-code";

const PARAMETERS: Fields = Fields::Typed(&[&[
    Field::new("response_type", FieldType::Text, "Response type: code. Required."),
    Field::new("client_id", FieldType::Text, "Id of the client. Required."),
    Field::new("redirect_uri", FieldType::Text, "URI that receives the authorization code: one that the client allows. Required."),
    Field::new("scope", FieldType::Text, "Requested scopes, separated by spaces. Must contain openid."),
    Field::new("state", FieldType::Text, "Value that the response contains unchanged. Default: none."),
    Field::new("nonce", FieldType::Text, "Value that the identity token contains unchanged. Default: none."),
    Field::new("max_age", FieldType::Integer, "Maximum time since the user's login, in seconds. Default: no limit."),
    Field::new("code_challenge", FieldType::Text, "PKCE code challenge (RFC 7636). Required for public clients."),
    Field::new("code_challenge_method", FieldType::Text, "PKCE method: S256 or plain. Default: plain."),
    Field::new("request", FieldType::Text, "Not supported. Request object by value (OpenID Connect Core 1.0, 6.1)."),
    Field::new("request_uri", FieldType::Text, "Not supported. Request object by reference (OpenID Connect Core 1.0, 6.2)."),
    Field::new("registration", FieldType::Text, "Not supported. Client metadata (OpenID Connect Core 1.0, 7.2.1)."),
]]);

/// Parameters that would change the request's meaning and aren't supported, with their errors (OpenID Connect Core 1.0, 3.1.2.6).
const UNSUPPORTED: [(&str, &str); 3] =
    [("request", "request_not_supported"), ("request_uri", "request_uri_not_supported"), ("registration", "registration_not_supported")];

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        "oidc/provider/:name/authorize",
        &[Read],
        "Issues an authorization code for the caller to an OIDC client.",
        SyncHandler(authorize),
    )
    .fields(PARAMETERS)
    .writes(WriteScope::Local)
    .id("oidc-provider-authorize"),
    Endpoint::new(
        "oidc/provider/:name/authorize",
        &[Update],
        "Issues an authorization code for the caller to an OIDC client.",
        SyncHandler(authorize),
    )
    .fields(PARAMETERS)
    .writes(WriteScope::Local)
    .id("oidc-provider-authorize-with-parameters"),
];

/// Data of an authorization code.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct AuthorizationCode {
    pub(super) provider: String,
    pub(super) client_id: String,
    pub(super) redirect_uri: String,
    pub(super) scopes: Vec<String>,
    pub(super) entity: String,
    pub(super) nonce: String,
    /// Time of the user's login, in seconds, if the client requested it.
    pub(super) auth_time: Option<u64>,
    /// PKCE challenge, and whether it is a hash.
    pub(super) challenge: Option<(String, bool)>,
}

impl SystemApi for AuthorizeApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

/// Reports whether the client allows the redirect to `uri`. On loopback addresses, the port doesn't matter (RFC 8252, 7.3).
fn is_allowed(client: &Client, uri: &str) -> bool {
    let without_port = |uri: &str| {
        let mut url = url::Url::parse(uri).ok().filter(|url| matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]")))?;
        url.set_port(None).ok()?;
        Some(url)
    };
    client.redirect_uris.iter().any(|allowed| allowed == uri || without_port(uri).is_some_and(|uri| without_port(allowed) == Some(uri)))
}

/// Reports whether one of the client's assignments contains `entity`.
pub(super) fn is_assigned(txn: &mut Txn, call: &Call<'_>, client: &Client, entity: &Entity) -> Result<bool, EngineError> {
    for name in &client.assignments {
        if name == ALLOW_ALL {
            return Ok(true);
        }
        let Some(assignment) = txn.get_json::<Assignment>(&row(call, "assignment", name))? else { continue };
        let is_in = |id: &String| entity.groups.iter().any(|group| group.id == *id);
        if assignment.entity_ids.contains(&entity.id) || assignment.group_ids.iter().any(is_in) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the client with this id.
pub(super) fn client(txn: &mut Txn, call: &Call<'_>, client_id: &str) -> Result<Option<Client>, EngineError> {
    let Some(name) = txn.get_json::<String>(&row(call, "client-id", client_id))? else { return Ok(None) };
    Ok(txn.get_json(&row(call, "client", &name))?)
}

fn authorize(api: &AuthorizeApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let data = call.data();
    let text = |field: &str| data.text(field).map(Option::unwrap_or_default);
    let state = text("state")?;
    let no = |error: &str, why: &str| Ok(refused(400, error, why, &state));
    let name = call.captures.get("name");
    let Some(provider) = OidcApi::provider(txn, call, name)? else { return no("invalid_request", "provider not found") };
    let client_id = text("client_id")?;
    if client_id.is_empty() {
        return no("invalid_request", "client_id parameter is required");
    }
    let Some(client) = client(txn, call, &client_id)? else { return no("invalid_client_id", "client with client_id not found") };
    if !provider.is_for(&client_id) {
        return no("unauthorized_client", "client is not authorized to use the provider");
    }
    let redirect_uri = text("redirect_uri")?;
    if redirect_uri.is_empty() {
        return no("invalid_request", "redirect_uri parameter is required");
    }
    if !is_allowed(&client, &redirect_uri) {
        return no("invalid_redirect_uri", "redirect_uri is not allowed for the client");
    }
    for (field, error) in UNSUPPORTED {
        if !text(field)?.is_empty() {
            return no(error, &format!("{field} parameter is not supported"));
        }
    }
    let scopes: Vec<String> = text("scope")?.split([' ', ',']).filter(|scope| !scope.is_empty()).map(str::to_owned).collect();
    if !scopes.iter().any(|scope| scope == "openid") {
        return no("invalid_request", "scope parameter must contain the \"openid\" value");
    }
    match text("response_type")?.as_str() {
        "code" => {}
        "" => return no("invalid_request", "response_type parameter is required"),
        _ => return no("unsupported_response_type", "unsupported response_type value"),
    }
    let challenge = match (text("code_challenge")?, text("code_challenge_method")?.as_str()) {
        (challenge, _) if challenge.is_empty() && client.is_public() => {
            return no("invalid_request", "PKCE is required for public clients");
        }
        (challenge, _) if challenge.is_empty() => None,
        (challenge, _) if !(43..=128).contains(&challenge.len()) => return no("invalid_request", "invalid code_challenge"),
        (challenge, "S256") => Some((challenge, true)),
        (challenge, "" | "plain") => Some((challenge, false)),
        _ => return no("invalid_request", "invalid code_challenge_method"),
    };
    let Some(entity) = &call.caller.entity else { return no("access_denied", "identity entity must be associated with the request") };
    if !is_assigned(txn, call, &client, entity)? {
        return no("access_denied", "identity entity not authorized by client assignment");
    }
    let auth_time = match data.integer("max_age")? {
        None => None,
        Some(age) => {
            let entry = match &call.caller.token_key {
                Some(key) => read_entry(txn, key)?,
                None => None,
            };
            let since = entry.map_or(0, |entry| entry.issued_ms / 1000);
            if call.now.secs().saturating_sub(since) > u64::try_from(age).unwrap_or(0) {
                return no("max_age_violation", "active re-authentication is required by max_age");
            }
            Some(since)
        }
    };
    let authorization = AuthorizationCode {
        provider: name.to_owned(),
        client_id,
        redirect_uri,
        scopes: scopes.into_iter().filter(|scope| provider.scopes_supported.contains(scope)).collect(),
        entity: entity.id.clone(),
        nonce: text("nonce")?,
        auth_time,
        challenge,
    };
    let code = random_base62(call.mount.entropy.as_ref(), 32);
    api.0.tokens.store_pending(txn, &call.mount.namespace, &code, (CODE, &authorization), CODE_TTL, call.now)?;
    Ok(bare(&object(json!({ "code": code, "state": state }))))
}
