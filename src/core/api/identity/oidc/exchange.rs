//! `provider/:name/token` and `userinfo`: exchange of authorization codes, and claims of the user.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Map, Value, json};

use super::authorize::{AuthorizationCode, CODE, client, is_assigned};
use super::{OidcApi, bare, refused, row};
use crate::access::oidc::claims;
use crate::access::oidc::key_store::find;
use crate::access::oidc::rows::OidcScope;
use crate::access::token::TokenSpec;
use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint};
use coffer_barrier::Txn;
use coffer_crypto::hash::Hash;
use coffer_crypto::jws::Algorithm;
use coffer_crypto::mac::sha256;
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::{Access, Call, EngineError, Entity, Field, FieldType, Fields, Reply, TokenKind, WriteScope};
use coffer_types::{Secret, Ttl, object};

type Endpoint = SystemEndpoint<OidcTokenApi>;

/// Token and userinfo endpoints.
pub struct OidcTokenApi(pub(super) OidcApi);

const PARAMETERS: Fields = Fields::Typed(&[&[
    Field::new("grant_type", FieldType::Text, "Grant type: authorization_code. Required."),
    Field::new("code", FieldType::Text, "Authorization code. Required."),
    Field::new("redirect_uri", FieldType::Text, "Redirect URI of the authorization request. Required."),
    Field::new("client_id", FieldType::Text, "Id of the client. Required, unless it is the user name of HTTP basic authentication."),
    Field::new(
        "client_secret",
        FieldType::Text,
        "Secret of the client. Required for confidential clients, unless it is the password of HTTP basic authentication.",
    ),
    Field::new(
        "code_verifier",
        FieldType::Text,
        "PKCE code verifier. Required if the authorization request had a code challenge, and refused otherwise.",
    ),
]]);

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        "oidc/provider/:name/token",
        &[Update],
        "Exchanges an authorization code for an identity token and an access token.",
        SyncHandler(exchange),
    )
    .fields(PARAMETERS)
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local)
    .id("oidc-provider-token"),
    Endpoint::new("oidc/provider/:name/userinfo", &[Read], "Returns the claims of an access token's user.", SyncHandler(userinfo))
        .access(Access::Unauthenticated)
        .id("oidc-provider-user-info"),
    Endpoint::new("oidc/provider/:name/userinfo", &[Update], "Returns the claims of an access token's user.", SyncHandler(userinfo))
        .access(Access::Unauthenticated)
        .writes(WriteScope::Nothing)
        .id("oidc-provider-user-info2"),
];

impl SystemApi for OidcTokenApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

/// Verifies the PKCE code verifier. A verifier without a challenge shows that the challenge was removed on the way (RFC 9700, 4.8).
fn is_verified(authorization: &AuthorizationCode, verifier: &str) -> bool {
    match &authorization.challenge {
        None => verifier.is_empty(),
        Some((challenge, true)) => Secret::new(URL_SAFE_NO_PAD.encode(sha256(verifier.as_bytes()))).ct_eq(challenge.as_bytes()),
        Some((challenge, false)) => Secret::new(verifier.to_owned()).ct_eq(challenge.as_bytes()),
    }
}

/// Returns the left half of a hash, which binds an identity token to the access token and the code (OpenID Connect Core 1.0, 3.1.3.6).
fn half_hash(algorithm: Algorithm, text: &str) -> String {
    let hash = match algorithm {
        Algorithm::Rs256 | Algorithm::Es256 => Hash::Sha2_256,
        Algorithm::Rs384 | Algorithm::Es384 => Hash::Sha2_384,
        Algorithm::Rs512 | Algorithm::Es512 | Algorithm::EdDsa => Hash::Sha2_512,
    };
    let digest = hash.digest(text.as_bytes());
    URL_SAFE_NO_PAD.encode(&digest[..digest.len() / 2])
}

/// Returns the claims of the scopes for an entity.
fn claims_of(api: &OidcApi, txn: &mut Txn, scopes: &[String], entity: &Entity, call: &Call<'_>) -> Result<Map<String, Value>, EngineError> {
    let (mut said, entity) = (Map::new(), api.oidc.visible_entity(entity, &call.mount.namespace)?);
    for name in scopes {
        if let Some(scope) = txn.get_json::<OidcScope>(&row(call, "scope", name))? {
            let claims = claims::fill(&scope.template, &entity, call.now);
            said.extend(claims.map_err(|error| EngineError::Invalid(format!("scope {name:?}: {error}")))?);
        }
    }
    Ok(said)
}

fn exchange(api: &OidcTokenApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let text = |field: &str| call.data().text(field).map(Option::unwrap_or_default);
    let no = |error: &str, why: &str| Ok(refused(400, error, why, ""));
    let invalid_client =
        || Ok(refused(401, "invalid_client", "client failed to authenticate", "").with_header("www-authenticate", "Basic"));
    let name = call.captures.get("name");
    let Some(provider) = OidcApi::provider(txn, call, name)? else { return no("invalid_request", "provider not found") };
    let client_id = text("client_id")?;
    let Some(client) = client(txn, call, &client_id)? else { return invalid_client() };
    if !client.is_public() && !Secret::new(text("client_secret")?).ct_eq(client.client_secret.as_bytes()) {
        return invalid_client();
    }
    if !provider.is_for(&client_id) {
        return no("invalid_client", "client is not authorized to use the provider");
    }
    match text("grant_type")?.as_str() {
        "authorization_code" => {}
        "" => return no("invalid_request", "grant_type parameter is required"),
        _ => return no("unsupported_grant_type", "unsupported grant_type value"),
    }
    let code = text("code")?;
    let invalid = || no("invalid_grant", "authorization grant is invalid or expired");
    let Some(authorization) = api.0.tokens.take_pending::<AuthorizationCode>(txn, &call.mount.namespace, &code, CODE, call.now)? else {
        return invalid();
    };
    let is_its_own =
        authorization.provider == name && authorization.client_id == client_id && authorization.redirect_uri == text("redirect_uri")?;
    if !is_its_own || !is_verified(&authorization, &text("code_verifier")?) {
        return invalid();
    }
    let Some(known) = api.0.identities.entity(&authorization.entity)?.filter(|known| !known.is_disabled) else { return invalid() };
    if !is_assigned(txn, call, &client, &known.entity)? {
        return no("invalid_grant", "identity entity not authorized by client assignment");
    }
    let Some(key) = find(txn, &call.mount.namespace.id, &client.key)?.filter(|key| key.allows(&client_id)) else {
        return no("server_error", "the client's key is missing, or not for this client");
    };
    let may = object(json!({ "provider": name, "client_id": client_id, "scopes": authorization.scopes }));
    let spec = TokenSpec {
        kind: TokenKind::Batch,
        path: call.request.path.to_string(),
        namespace: call.mount.namespace.id.clone(),
        display_name: "oidc".to_owned(),
        ttl: Ttl(client.access_token_ttl),
        entity_id: known.entity.id.clone(),
        internal: Map::from_iter([("oidc".to_owned(), Value::Object(may))]),
        ..TokenSpec::default()
    };
    let access = api.0.tokens.create(txn, spec, call.now)?.token;
    let mut said = claims_of(&api.0, txn, &authorization.scopes, &known.entity, call)?;
    said.extend(object(json!({
        "iss": api.0.issuer(call, name, &provider).0,
        "sub": known.entity.id,
        "aud": client_id,
        "iat": call.now.secs(),
        "exp": call.now.secs() + client.id_token_ttl,
        "namespace": call.mount.namespace.id,
        "at_hash": half_hash(key.algorithm, access.expose()),
        "c_hash": half_hash(key.algorithm, &code),
    })));
    if !authorization.nonce.is_empty() {
        said.insert("nonce".to_owned(), json!(authorization.nonce));
    }
    if let Some(at) = authorization.auth_time {
        said.insert("auth_time".to_owned(), json!(at));
    }
    Ok(bare(&object(json!({
        "access_token": access.expose(),
        "token_type": "Bearer",
        "expires_in": client.access_token_ttl,
        "id_token": key.sign(&said)?.expose(),
    }))))
}

fn userinfo(api: &OidcTokenApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let no = || {
        let challenge = "Bearer error=\"invalid_token\",error_description=\"permission denied\"";
        Ok(refused(401, "invalid_token", "permission denied", "").with_header("www-authenticate", challenge))
    };
    let Some(token) = &call.request.token else { return no() };
    let found = api.0.tokens.find(txn, token, call.now).ok();
    let Some(found) = found.filter(|found| found.entry.namespace == call.mount.namespace.id) else { return no() };
    let Some(may) = found.entry.internal.get("oidc").filter(|may| may["provider"] == call.captures.get("name")) else { return no() };
    let Some(known) = api.0.identities.entity(&found.entry.entity_id)?.filter(|known| !known.is_disabled) else { return no() };
    // The provider, the client and its assignments may have changed since the token was issued.
    let client_id = may["client_id"].as_str().unwrap_or_default();
    let Some(provider) = OidcApi::provider(txn, call, call.captures.get("name"))?.filter(|provider| provider.is_for(client_id)) else {
        return no();
    };
    let Some(client) = client(txn, call, client_id)? else { return no() };
    if !is_assigned(txn, call, &client, &known.entity)? {
        return no();
    }
    let mut scopes: Vec<String> = serde_json::from_value(may["scopes"].clone()).unwrap_or_default();
    scopes.retain(|scope| provider.scopes_supported.contains(scope));
    let mut said = claims_of(&api.0, txn, &scopes, &known.entity, call)?;
    said.insert("sub".to_owned(), json!(known.entity.id));
    Ok(bare(&said))
}
