//! OAuth 2.0 access tokens for the APIs of clouds: for a client secret (RFC 6749, 4.4), or for the key of a Google service account
//! (RFC 7523).

use ::http::{HeaderValue, header};
use serde::{Deserialize, Serialize};
use serde_json::json;
use url::form_urlencoded;

use super::json_api::post;
use super::{Connector, ExternalError, TlsTrust};
use coffer_crypto::jws::{Algorithm, SigningKey};
use coffer_types::{Secret, Timestamp, Ttl, object, pem, split_credentials};

/// Lifetime of a signed assertion in seconds.
const ASSERTION_TTL: u64 = 60 * 60;
/// Scope for all APIs of Google Cloud. The IAM roles of the service account limit what it can do.
pub const GOOGLE_SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";

/// Access token with its lifetime.
#[derive(Debug)]
pub struct AccessToken {
    /// Value for the `Authorization` header.
    pub token: Secret<String>,
    /// Lifetime; zero if the provider reports none.
    pub ttl: Ttl,
}

/// Posts a form to a token endpoint.
pub(crate) async fn token(connector: &dyn Connector, url: &str, form: &[(&str, &str)]) -> Result<AccessToken, ExternalError> {
    let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(form).finish();
    let headers = vec![(header::CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"))];
    let response = post(connector, url.to_owned(), headers, body.into(), &TlsTrust::default()).await?;
    let token = response["access_token"].as_str().map(|token| Secret::new(token.to_owned()));
    let token = token.ok_or_else(|| ExternalError(format!("the response of {} has no access_token", split_credentials(url).0)))?;
    Ok(AccessToken { token, ttl: response["expires_in"].as_u64().and_then(Ttl::of).unwrap_or_default() })
}

/// Requests a token for an application that trusts the issuer of `assertion` (RFC 7523, section 2.2).
pub(crate) async fn token_for_assertion(
    connector: &dyn Connector,
    url: &str,
    client_id: &str,
    assertion: &Secret<String>,
    scope: &str,
) -> Result<AccessToken, ExternalError> {
    let form = [
        ("grant_type", "client_credentials"),
        ("client_id", client_id),
        ("client_assertion_type", "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"),
        ("client_assertion", assertion.expose()),
        ("scope", scope),
    ];
    token(connector, url, &form).await
}

/// Application with a client secret.
#[derive(Clone, Debug)]
pub struct ClientCredentials<'c> {
    /// URL of the token endpoint.
    pub token_url: &'c str,
    /// Id of the application.
    pub client_id: &'c str,
    /// Secret of the application.
    pub client_secret: &'c Secret<String>,
    /// Scope of the token.
    pub scope: &'c str,
}

impl ClientCredentials<'_> {
    /// Requests an access token.
    ///
    /// # Errors
    /// If the provider is unreachable or rejects the credentials.
    pub async fn token(&self, connector: &dyn Connector) -> Result<Secret<String>, ExternalError> {
        Ok(self.access_token(connector).await?.token)
    }

    /// Requests an access token, and returns it with its lifetime.
    ///
    /// # Errors
    /// If the provider is unreachable or rejects the credentials.
    pub async fn access_token(&self, connector: &dyn Connector) -> Result<AccessToken, ExternalError> {
        let form = [
            ("grant_type", "client_credentials"),
            ("client_id", self.client_id),
            ("client_secret", self.client_secret.expose()),
            ("scope", self.scope),
        ];
        token(connector, self.token_url, &form).await
    }
}

/// Key file of a Google service account.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceAccount {
    /// Email address of the account.
    pub client_email: String,
    /// Unique id of the account.
    pub client_id: String,
    /// Id of the private key.
    pub private_key_id: String,
    private_key: String,
    /// Project of the account.
    pub project_id: String,
    /// URL of the token endpoint.
    pub token_uri: String,
}

impl std::fmt::Debug for ServiceAccount {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ServiceAccount({})", self.client_email)
    }
}

impl ServiceAccount {
    /// Parses a key file.
    ///
    /// # Errors
    /// With a text for the operator.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let account: Self = serde_json::from_str(text).map_err(|_| "not the key file of a service account")?;
        if account.client_email.is_empty() || account.token_uri.is_empty() {
            return Err("client_email or token_uri is missing");
        }
        account.key().map(|_| account).ok_or("missing private key in credentials")
    }

    fn key(&self) -> Option<SigningKey> {
        let block = pem::first_block(self.private_key.as_bytes()).ok()?;
        SigningKey::of_pkcs8(Algorithm::Rs256, &Secret::new(block.der)).ok()
    }

    /// Requests an access token for all APIs.
    ///
    /// # Errors
    /// If Google is unreachable or rejects the key.
    pub async fn token(&self, connector: &dyn Connector, now: Timestamp) -> Result<Secret<String>, ExternalError> {
        Ok(self.scoped_token(connector, now, GOOGLE_SCOPE).await?.token)
    }

    /// Requests an access token for `scope`: one or more scopes, separated by spaces.
    ///
    /// # Errors
    /// If Google is unreachable, or rejects the key or a scope.
    pub async fn scoped_token(&self, connector: &dyn Connector, now: Timestamp, scope: &str) -> Result<AccessToken, ExternalError> {
        let now = now.secs();
        let claims = json!({
            "iss": self.client_email, "scope": scope, "aud": self.token_uri, "iat": now, "exp": now + ASSERTION_TTL,
        });
        let signed = self.key().and_then(|key| key.sign(&self.private_key_id, &object(claims)).ok());
        let signed = signed.ok_or_else(|| ExternalError::new("the private key in the credentials is invalid"))?;
        let form = [("grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer"), ("assertion", signed.expose().as_str())];
        token(connector, &self.token_uri, &form).await
    }
}
