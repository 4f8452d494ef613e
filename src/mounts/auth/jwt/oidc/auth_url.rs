//! Starts a login with a browser: builds the authorization URL, or requests a code for another device.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::json;
use url::Url;

use super::exchange::Exchange;
use super::pending::PendingLogin;
use super::redirect;
use crate::jwt::config::Config;
use crate::jwt::role::Role;
use crate::jwt::{Jwt, login};
use crate::provider::discovery::Document;
use coffer_crypto::mac::sha256;
use coffer_sdk::{Call, EngineError, Reply, Storage};

/// Maximum length in bytes of values that the client sends and the server stores.
const TEXT_BYTES_MAX: usize = 2048;

/// Default polling interval in seconds (RFC 8628, 3.2).
const POLL_INTERVAL: u64 = 5;

const UNREACHABLE: &str = "the identity provider cannot be reached; see the server's log";

/// Returns an empty URL if the role does not allow `redirect_uri`, as Vault does, so that unauthenticated clients can't tell why.
pub(in crate::jwt) async fn auth_url(engine: &Jwt, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let opened = engine.open(storage)?.ok_or_else(|| EngineError::invalid(login::NO_CONFIGURATION))?;
    if !opened.config.has_client() {
        return Err(EngineError::invalid("OIDC login is not configured for this mount"));
    }
    let (name, role) = login::role(call, storage, &opened)?;
    let redirect_uri = call.data().text("redirect_uri")?.unwrap_or_default();
    let client_nonce = call.data().text("client_nonce")?.unwrap_or_default();
    if redirect_uri.len().max(client_nonce.len()) > TEXT_BYTES_MAX {
        return Err(EngineError::Invalid(format!("redirect_uri and client_nonce can have at most {TEXT_BYTES_MAX} bytes")));
    }
    let (redirect_uri, namespace) = match opened.config.namespace_in_state {
        true => redirect::split_namespace(redirect_uri),
        false => (redirect_uri, String::new()),
    };
    let unreachable = |error: &dyn std::fmt::Display| {
        login::note(call, &name, error);
        EngineError::Unavailable(UNREACHABLE.to_owned())
    };
    let draft = PendingLogin { role: name.clone(), redirect_uri, client_nonce, ..PendingLogin::default() };
    let entropy = call.mount.entropy.as_ref();
    if role.is_for_devices {
        if draft.client_nonce.is_empty() {
            return Err(EngineError::invalid("missing client_nonce"));
        }
        let exchange = Exchange { opened: &opened, role: &role, pending: &draft, now: call.now };
        let device = exchange.expect_device(&scopes(&role)).await.map_err(|error| unreachable(&error))?;
        let pending = PendingLogin { device_code: device.device_code.clone(), ..draft }.begin(storage, entropy, call.now)?;
        return Ok(Reply::json(json!({
            "user_code": device.user_code,
            "state": pending.state,
            "poll_interval": device.interval.unwrap_or(POLL_INTERVAL).to_string(),
            "auth_url": device.url(),
        })));
    }
    if draft.redirect_uri.is_empty() {
        return Err(EngineError::invalid("missing redirect_uri"));
    }
    if !redirect::is_allowed(&draft.redirect_uri, role.allowed_redirect_uris.iter().flatten()) {
        login::note(call, &name, &format!("unauthorized redirect_uri: {:?}", draft.redirect_uri));
        return Ok(Reply::json(json!({ "auth_url": "" })));
    }
    let document = opened.provider.document(call.now).await.map_err(|error| unreachable(&error))?;
    let document = document.ok_or_else(|| unreachable(&"no provider is configured"))?;
    let pending = draft.begin(storage, entropy, call.now)?;
    let url = url(&opened.config, &document, &role, &pending, &namespace)
        .ok_or_else(|| unreachable(&"the authorization_endpoint in the provider's metadata is not a URL"))?;
    let reply = Reply::json(json!({ "auth_url": url }));
    Ok(match document.authorization_endpoint.as_str() {
        "" => reply.warn("auth_url is incomplete: the provider's metadata has no authorization_endpoint"),
        _ => reply,
    })
}

fn scopes(role: &Role) -> String {
    let others = role.oidc_scopes.iter().flatten().map(String::as_str).filter(|scope| *scope != "openid");
    ["openid"].into_iter().chain(others).collect::<Vec<_>>().join(" ")
}

/// Builds the authorization request. `namespace` tells the web interface where the login continues. If the provider's metadata has no endpoint, returns only the query, as Vault does.
fn url(config: &Config, document: &Document, role: &Role, pending: &PendingLogin, namespace: &str) -> Option<String> {
    let endpoint = document.authorization_endpoint.as_str();
    let mut url = Url::parse(if endpoint.is_empty() { "https://provider.invalid" } else { endpoint }).ok()?;
    let mut query = url.query_pairs_mut();
    query.append_pair("client_id", &config.oidc_client_id);
    if config.asks_for_code() {
        query.append_pair("code_challenge", &BASE64_URL_SAFE_NO_PAD.encode(sha256(pending.code_verifier.as_bytes())));
        query.append_pair("code_challenge_method", "S256");
    }
    if role.max_age > 0 {
        query.append_pair("max_age", &role.max_age.to_string());
    }
    query.append_pair("nonce", &pending.nonce).append_pair("redirect_uri", &pending.redirect_uri);
    if config.is_posted() {
        query.append_pair("response_mode", "form_post");
    }
    query.append_pair("response_type", &config.response_type()).append_pair("scope", &scopes(role));
    let state = if namespace.is_empty() { pending.state.clone() } else { format!("{},ns={namespace}", pending.state) };
    query.append_pair("state", &state);
    drop(query);
    Some(if endpoint.is_empty() { format!("?{}", url.query().unwrap_or_default()) } else { url.into() })
}
