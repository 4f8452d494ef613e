//! Fetches a provider's metadata (OpenID Connect Discovery 1.0) and keys (RFC 7517).
//!
//! Only servers that an operator configured are called, and servers that their metadata names. A provider with TLS can't name a server without.
//!
//! Not here: caching (`refresh_cache`).

use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use coffer_crypto::jws::VerificationKey;
use coffer_sdk::external::{self, Connector, ExternalError, ExternalRequest, ExternalResponse, TlsTrust};
use coffer_types::split_credentials;

/// Timeout of a request for metadata or keys.
const PATIENCE: Duration = Duration::from_secs(5);
/// Maximum number of keys of a provider.
const KEYS_MAX: usize = 500;

/// Path of the metadata below the issuer's URL.
const WELL_KNOWN: &str = ".well-known/openid-configuration";

/// Provider metadata, as far as it is used.
#[derive(Deserialize)]
pub(crate) struct Document {
    /// Value of `iss` in the provider's tokens.
    pub(crate) issuer: String,
    pub(crate) jwks_uri: String,
    #[serde(default)]
    pub(crate) authorization_endpoint: String,
    #[serde(default)]
    pub(crate) token_endpoint: String,
    pub(crate) userinfo_endpoint: Option<String>,
    pub(crate) device_authorization_endpoint: Option<String>,
    /// Supported methods of client authentication. `None` means `client_secret_basic`.
    pub(crate) token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

impl Document {
    /// Checks that the issuer is `name`.
    ///
    /// # Errors
    /// If the issuer has another name.
    pub(crate) fn check_name(&self, name: &str) -> Result<(), ExternalError> {
        let (name, _) = split_credentials(name);
        match split_credentials(&self.issuer).0 == name {
            true => Ok(()),
            false => Err(ExternalError(format!("the provider's issuer is {:?}, not {name:?}: configure the issuer", self.issuer))),
        }
    }
}

#[derive(Deserialize)]
struct KeySet {
    keys: Vec<Value>,
}

/// Fetches the metadata of the provider at `url`.
///
/// # Errors
/// If the provider cannot be reached, or uses TLS but names an endpoint without TLS.
pub(crate) async fn document(connector: &dyn Connector, url: &str, trust: &TlsTrust) -> Result<Document, ExternalError> {
    let call =
        ExternalRequest { url: format!("{}/{WELL_KNOWN}", url.trim_end_matches('/')), patience: PATIENCE, ..ExternalRequest::default() };
    let document: Document = json(external::call(connector, call, trust).await?)?;
    let (url, _) = split_credentials(url);
    let is_secret = url.starts_with("https://");
    let named = [&document.jwks_uri, &document.authorization_endpoint, &document.token_endpoint];
    let mut named = named
        .into_iter()
        .chain(&document.userinfo_endpoint)
        .chain(&document.device_authorization_endpoint)
        .filter(|named| !named.is_empty());
    if let Some(open) = named.find(|named| is_secret && !named.starts_with("https://")) {
        return Err(ExternalError(format!("{url} uses TLS but names {open:?}, which does not")));
    }
    drop(named);
    Ok(document)
}

/// Fetches the keys at `url`. Keys that can't verify signatures are omitted.
///
/// # Errors
/// If the request fails, or there are too many keys.
pub(crate) async fn keys(connector: &dyn Connector, url: &str, trust: &TlsTrust) -> Result<Vec<VerificationKey>, ExternalError> {
    let call = ExternalRequest { url: url.to_owned(), patience: PATIENCE, ..ExternalRequest::default() };
    let set: KeySet = json(external::call(connector, call, trust).await?)?;
    let (url, _) = split_credentials(url);
    match set.keys.len() {
        0..=KEYS_MAX => Ok(set.keys.iter().filter_map(VerificationKey::from_jwk).collect()),
        more => Err(ExternalError(format!("{url} has {more} keys, the limit is {KEYS_MAX}"))),
    }
}

/// Parses the JSON body of a response.
///
/// # Errors
/// If the status is not 200, or the body has another format.
pub(crate) fn json<T: DeserializeOwned>(response: ExternalResponse) -> Result<T, ExternalError> {
    let url = &response.url;
    if response.status != 200 {
        return Err(ExternalError(format!("{url} returned status {}", response.status)));
    }
    serde_json::from_slice(&response.body).map_err(|_| ExternalError(format!("{url} returned an unexpected response")))
}
