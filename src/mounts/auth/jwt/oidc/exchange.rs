//! Token request to the provider: exchanges a code for an ID token, and reads further claims from userinfo (OpenID Connect Core 1.0, 3.1.3 and 5.3).
//!
//! Not here: single use of a code (`callback`).

use std::sync::atomic::Ordering;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::{HeaderValue, Method, header};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use url::form_urlencoded;

use super::pending::PendingLogin;
use crate::jwt::LoadedConfig;
use crate::jwt::config::Config;
use crate::jwt::role::Role;
use crate::provider::discovery::{self, Document};
use crate::validity;
use crate::verification_error::VerificationError;
use coffer_crypto::jws::{Claims, JwtError};
use coffer_sdk::external::{self, ExternalError, ExternalRequest};
use coffer_types::Timestamp;

const CLIENT_ID: &str = "client_id";
const INVALID_CLIENT: &str = "invalid_client";

/// Requests to the provider for one login.
pub(super) struct Exchange<'a> {
    pub(super) opened: &'a LoadedConfig,
    pub(super) role: &'a Role,
    pub(super) pending: &'a PendingLogin,
    pub(super) now: Timestamp,
}

#[derive(Deserialize)]
struct Tokens {
    id_token: Option<String>,
    access_token: Option<String>,
}

/// Error response of the provider (RFC 6749, 5.2).
#[derive(Deserialize)]
struct NoTokens {
    error: String,
}

/// Device authorization response (RFC 8628, 3.2).
#[derive(Deserialize)]
pub(super) struct Device {
    pub(super) device_code: String,
    pub(super) user_code: String,
    verification_uri: Option<String>,
    /// Name of `verification_uri` in drafts, which some providers still use.
    verification_url: Option<String>,
    /// `verification_uri` that includes the user code.
    verification_uri_complete: Option<String>,
    /// Polling interval in seconds.
    pub(super) interval: Option<u64>,
}

impl Device {
    /// Returns the URL that the user opens.
    pub(super) fn url(self) -> String {
        self.verification_uri_complete.or(self.verification_uri).or(self.verification_url).unwrap_or_default()
    }
}

/// Error if a login on another device has not succeeded.
pub(super) enum DeviceLoginError {
    /// The user has not approved the login yet. The text is for the client.
    Wait(&'static str),
    Refused(VerificationError),
}

impl From<VerificationError> for DeviceLoginError {
    fn from(refusal: VerificationError) -> Self {
        Self::Refused(refusal)
    }
}

/// Method of client authentication at the provider (OpenID Connect Core 1.0, 9).
#[derive(Clone, Copy, PartialEq, Eq)]
enum ClientAuthentication {
    /// `client_secret_basic`: in a header.
    Basic,
    /// `client_secret_post`: in the form.
    Post,
}

/// Builds a request to the provider with the client's credentials.
fn call(
    config: &Config,
    authentication: ClientAuthentication,
    url: &str,
    parameters: &[(&str, &str)],
) -> Result<ExternalRequest, ExternalError> {
    let (id, secret) = (&config.oidc_client_id, &config.oidc_client_secret);
    let mut form = form_urlencoded::Serializer::new(String::new());
    form.extend_pairs(parameters);
    let mut headers = vec![(header::CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"))];
    headers.push((header::ACCEPT, HeaderValue::from_static("application/json")));
    match authentication {
        ClientAuthentication::Basic => {
            let encoded = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
            let pair = BASE64_STANDARD.encode(format!("{}:{}", encoded(id), encoded(secret)));
            let mut value = HeaderValue::from_str(&format!("Basic {pair}")).map_err(ExternalError::new)?;
            value.set_sensitive(true);
            headers.push((header::AUTHORIZATION, value));
        }
        ClientAuthentication::Post => {
            if !parameters.iter().any(|(name, _)| *name == CLIENT_ID) {
                form.append_pair(CLIENT_ID, id);
            }
            form.append_pair("client_secret", secret);
        }
    }
    Ok(ExternalRequest { method: Method::POST, url: url.to_owned(), headers, body: form.finish().into(), ..ExternalRequest::default() })
}

fn bearer(token: &str) -> Result<HeaderValue, ExternalError> {
    let mut value = HeaderValue::from_str(&format!("Bearer {token}"))
        .map_err(|_| ExternalError::new("the access token contains invalid characters"))?;
    value.set_sensitive(true);
    Ok(value)
}

impl Exchange<'_> {
    async fn document(&self) -> Result<std::sync::Arc<Document>, ExternalError> {
        let document = self.opened.provider.document(self.now).await?;
        document.ok_or_else(|| ExternalError::new("no provider is configured"))
    }

    /// Exchanges a code for the user's claims.
    pub(super) async fn by_code(&self, code: &str) -> Result<Claims, VerificationError> {
        let (document, pending) = (self.document().await?, self.pending);
        let parameters = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &pending.redirect_uri),
            ("code_verifier", &pending.code_verifier),
        ];
        match self.ask(&document, &document.token_endpoint, &parameters).await? {
            Ok(tokens) => self.claims(&document, tokens).await,
            Err(NoTokens { error }) => Err(JwtError(format!("the provider refused the code: {error:?}")).into()),
        }
    }

    /// Requests the claims of a user who logs in on another device.
    pub(super) async fn by_device(&self) -> Result<Claims, DeviceLoginError> {
        let document = self.document().await.map_err(VerificationError::from)?;
        let client_id = &self.opened.config.oidc_client_id;
        let grant_type = "urn:ietf:params:oauth:grant-type:device_code";
        let parameters = [(CLIENT_ID, client_id.as_str()), ("grant_type", grant_type), ("device_code", &self.pending.device_code)];
        match self.ask(&document, &document.token_endpoint, &parameters).await.map_err(VerificationError::from)? {
            Ok(tokens) => Ok(self.claims(&document, tokens).await?),
            Err(NoTokens { error }) => match ["authorization_pending", "slow_down"].into_iter().find(|wait| *wait == error) {
                Some(wait) => Err(DeviceLoginError::Wait(wait)),
                None => Err(VerificationError::from(JwtError(format!("the provider refused the device code: {error:?}"))).into()),
            },
        }
    }

    /// Returns the claims of the ID token. Those of userinfo replace them.
    async fn claims(&self, document: &Document, tokens: Tokens) -> Result<Claims, VerificationError> {
        let id_token = tokens.id_token.ok_or_else(|| JwtError::new("the provider returned no id_token"))?;
        let mut claims = self.verified(&id_token).await?;
        if let (Some(url), Some(token)) = (&document.userinfo_endpoint, tokens.access_token) {
            match self.userinfo(url, &token, &claims).await {
                Ok(userinfo) => claims.extend(userinfo),
                Err(error) => tracing::info!(%error, "failed to read userinfo, using the claims of the ID token"),
            }
        }
        Ok(claims)
    }

    /// Sends a request with the client's credentials.
    ///
    /// Some providers announce `client_secret_basic` but expect from each client the method that it was registered with. So after `invalid_client`,
    /// the request is repeated with the other method. Providers authenticate the client first, so the code is still valid then.
    async fn ask<T: DeserializeOwned>(
        &self,
        document: &Document,
        url: &str,
        parameters: &[(&str, &str)],
    ) -> Result<Result<T, NoTokens>, ExternalError> {
        let LoadedConfig { config, provider, uses_post, .. } = self.opened;
        let methods = document.token_endpoint_auth_methods_supported.as_deref();
        let supports_basic = methods.is_none_or(|methods| methods.iter().any(|method| method == "client_secret_basic"));
        let mut attempts = [ClientAuthentication::Basic, ClientAuthentication::Post];
        if !supports_basic || uses_post.load(Ordering::Relaxed) {
            attempts.reverse();
        }
        let mut refusal = NoTokens { error: String::new() };
        for authentication in attempts {
            let response =
                external::call(provider.connector.as_ref(), call(config, authentication, url, parameters)?, &provider.trust()).await?;
            let error = serde_json::from_slice::<NoTokens>(&response.body).ok().map(|refusal| refusal.error);
            match (response.status, error) {
                (401, None) => refusal.error = INVALID_CLIENT.to_owned(),
                (400..=499, Some(error)) => refusal.error = error.chars().take(64).collect(),
                _ => {
                    let result = discovery::json(response)?;
                    uses_post.store(authentication == ClientAuthentication::Post, Ordering::Relaxed);
                    return Ok(Ok(result));
                }
            }
            if refusal.error != INVALID_CLIENT {
                break;
            }
        }
        Ok(Err(refusal))
    }

    /// Starts a login on another device (RFC 8628, 3.1).
    pub(super) async fn expect_device(&self, scopes: &str) -> Result<Device, ExternalError> {
        let document = self.document().await?;
        let url = document.device_authorization_endpoint.as_deref();
        let url = url.ok_or_else(|| ExternalError::new("the provider's metadata has no device_authorization_endpoint"))?;
        let refused =
            |refusal: NoTokens| ExternalError(format!("the provider refused the device authorization request: {:?}", refusal.error));
        self.ask(&document, url, &[(CLIENT_ID, &self.opened.config.oidc_client_id), ("scope", scopes)]).await?.map_err(refused)
    }

    /// Reads userinfo. Claims of another user are refused (OpenID Connect Core 1.0, 5.3.2).
    async fn userinfo(&self, url: &str, access_token: &str, claims: &Claims) -> Result<Claims, ExternalError> {
        let headers = vec![(header::AUTHORIZATION, bearer(access_token)?), (header::ACCEPT, HeaderValue::from_static("application/json"))];
        let call = ExternalRequest { url: url.to_owned(), headers, ..ExternalRequest::default() };
        let provider = &self.opened.provider;
        let userinfo: Claims = discovery::json(external::call(provider.connector.as_ref(), call, &provider.trust()).await?)?;
        match userinfo.get("sub").is_some_and(|subject| claims.get("sub") == Some(subject)) {
            true => Ok(userinfo),
            false => Err(ExternalError::new("userinfo belongs to another user")),
        }
    }

    /// Verifies an ID token, and that the provider issued it for this login.
    pub(super) async fn verified(&self, id_token: &str) -> Result<Claims, VerificationError> {
        let (config, role) = (&self.opened.config, self.role);
        let mut claims = self.opened.provider.verify(id_token, config.algorithms(), self.now).await?;
        validity::check_times(&claims, role.leeways, self.now)?;
        if let Some(issuer) = self.opened.issuer(self.now).await? {
            validity::check_is(&claims, "iss", &issuer)?;
        }
        validity::check_audience(&claims, std::slice::from_ref(&config.oidc_client_id))?;
        // With several audiences, only `azp` shows which client the token was issued to.
        if claims.contains_key("azp") || validity::audiences(&claims).len() > 1 {
            validity::check_is(&claims, "azp", &config.oidc_client_id)?;
        }
        // A device authorization request has no nonce. There the device code binds the token to the login.
        if !self.pending.is_by_device() {
            validity::check_is(&claims, "nonce", &self.pending.nonce).map_err(|_| JwtError::new("the nonce belongs to another login"))?;
        }
        if !role.bound_subject.is_empty() {
            validity::check_is(&claims, "sub", &role.bound_subject)?;
        }
        if let Some(expected) = role.bound_audiences.as_deref().filter(|expected| !expected.is_empty()) {
            validity::check_audience(&claims, expected)?;
        }
        if role.max_age > 0 {
            validity::check_age(&claims, "auth_time", role.max_age, role.leeways, self.now)?;
        }
        claims.shift_remove("nonce");
        Ok(claims)
    }
}
