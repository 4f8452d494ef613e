//! Client of Okta's API, for the auth method and for second factors of logins.

use ::http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use serde_json::Value;

use super::json_api::secret_header;
use super::{Connector, ExternalError, ExternalRequest, TlsTrust, call, is_of_hostname};
use crate::EngineError;
use coffer_types::Secret;

/// Client of one organization.
#[derive(Clone, Copy)]
pub struct OktaClient<'a> {
    /// Connects to Okta.
    pub connector: &'a dyn Connector,
    /// Name of the organization: `acme` for `acme.okta.com`.
    pub org_name: &'a str,
    /// Domain of the organization; empty for `okta.com`.
    pub base_url: &'a str,
    /// API token of the organization.
    pub api_token: &'a str,
}

/// Response of Okta.
#[derive(Debug)]
pub struct OktaResponse {
    /// HTTP status.
    pub status: u16,
    /// Headers, which name the next page of a list.
    pub headers: HeaderMap,
    /// Body; `null` if it is not JSON.
    pub body: Value,
}

impl OktaResponse {
    /// Returns the response if the request has succeeded.
    ///
    /// # Errors
    /// With a text for the operator.
    pub fn into_success(self) -> Result<Self, ExternalError> {
        match self.status {
            200..300 => Ok(self),
            401 | 403 => Err(ExternalError::new("Okta refused api_token: it may have expired, or lacks permissions for users and groups")),
            status => Err(ExternalError(format!("Okta returned status {status}"))),
        }
    }
}

/// Checks the fields `org_name` and `base_url`.
///
/// # Errors
/// If they don't form a hostname.
pub fn check_organization(org_name: &str, base_url: &str) -> Result<(), EngineError> {
    if org_name.is_empty() {
        return Err(EngineError::invalid("org_name is missing"));
    }
    if !is_of_hostname(org_name) || !is_of_hostname(base_url) {
        let text = "org_name and base_url must be the parts of Okta's hostname: acme and okta.com for https://acme.okta.com";
        return Err(EngineError::invalid(text));
    }
    Ok(())
}

impl OktaClient<'_> {
    /// Reads `path`, which is below `/api/v1/`, with the API token.
    ///
    /// # Errors
    /// If Okta is unreachable, or rejects the request.
    pub async fn get(&self, path: &str) -> Result<OktaResponse, ExternalError> {
        self.send(Method::GET, path, Some(self.authorization()?), String::new()).await?.into_success()
    }

    /// Posts `body` with the API token.
    ///
    /// # Errors
    /// If Okta is unreachable.
    pub async fn post(&self, path: &str, body: &Value) -> Result<OktaResponse, ExternalError> {
        self.send(Method::POST, path, Some(self.authorization()?), body.to_string()).await
    }

    /// Posts `body` without the API token, as the application of a user does.
    ///
    /// # Errors
    /// If Okta is unreachable.
    pub async fn post_without_token(&self, path: &str, body: &Value) -> Result<OktaResponse, ExternalError> {
        self.send(Method::POST, path, None, body.to_string()).await
    }

    /// Returns the path of a link in a response. `None` if it leads to another server, which must not get the API token.
    pub fn path_of<'l>(&self, link: &'l str) -> Option<&'l str> {
        link.strip_prefix(&self.url(""))
    }

    fn url(&self, path: &str) -> String {
        let base = if self.base_url.is_empty() { "okta.com" } else { self.base_url };
        format!("https://{}.{base}/api/v1/{path}", self.org_name)
    }

    fn authorization(&self) -> Result<(HeaderName, HeaderValue), ExternalError> {
        secret_header(header::AUTHORIZATION, "api_token", Secret::new(format!("SSWS {}", self.api_token)).expose())
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        authorization: Option<(HeaderName, HeaderValue)>,
        body: String,
    ) -> Result<OktaResponse, ExternalError> {
        let json = HeaderValue::from_static("application/json");
        let headers = [(header::ACCEPT, json.clone()), (header::CONTENT_TYPE, json)].into_iter().chain(authorization).collect();
        let request = ExternalRequest { method, url: self.url(path), headers, body: body.into(), ..ExternalRequest::default() };
        let response = call(self.connector, request, &TlsTrust::default()).await?;
        let body = serde_json::from_slice(&response.body).unwrap_or_default();
        Ok(OktaResponse { status: response.status, headers: response.headers, body })
    }
}
