//! Requests to Microsoft Graph and Azure Resource Manager, as Coffer's application.

use http::{HeaderName, HeaderValue, Method};
use serde_json::Value;
use tokio::sync::OnceCell;

use super::config::Config;
use coffer_sdk::external::json_api::bearer;
use coffer_sdk::external::oauth::ClientCredentials;
use coffer_sdk::external::rest::{self, RestError, encode};
use coffer_sdk::external::{Connector, TlsTrust};
use coffer_types::Secret;

/// API version of role definitions and role assignments.
const AUTHORIZATION_VERSION: &str = "2022-04-01";

/// Client for one request or task. Requests each of its two access tokens at the first use.
pub(super) struct Client<'c> {
    connector: &'c dyn Connector,
    pub(super) config: Config,
    graph_token: OnceCell<Secret<String>>,
    management_token: OnceCell<Secret<String>>,
}

/// Encodes the id of a resource or a scope as the path of a URL.
pub(super) fn resource_path(id: &str) -> String {
    id.split('/').filter(|segment| !segment.is_empty()).map(|segment| format!("/{}", encode(segment))).collect()
}

/// Returns a query for objects whose `property` has a value.
pub(super) fn filter(property: &str, value: &str) -> String {
    format!("$filter={}", encode(&format!("{property} eq '{}'", value.replace('\'', "''"))))
}

impl<'c> Client<'c> {
    pub(super) fn new(connector: &'c dyn Connector, config: Config) -> Self {
        Self { connector, config, graph_token: OnceCell::new(), management_token: OnceCell::new() }
    }

    async fn authorization(&self, host: &str, token: &OnceCell<Secret<String>>) -> Result<(HeaderName, HeaderValue), RestError> {
        let credentials = ClientCredentials {
            token_url: &format!("https://{}/{}/oauth2/v2.0/token", self.config.cloud().login, self.config.tenant_id),
            client_id: &self.config.client_id,
            client_secret: &Secret::new(self.config.client_secret.clone()),
            scope: &format!("https://{host}/.default"),
        };
        Ok(bearer(token.get_or_try_init(|| credentials.token(self.connector)).await?)?)
    }

    /// Calls Microsoft Graph. `PATCH` creates a missing object.
    pub(super) async fn graph(&self, method: Method, path: &str, body: &Value) -> Result<Value, RestError> {
        let host = self.config.cloud().graph;
        let mut headers = vec![self.authorization(host, &self.graph_token).await?];
        if method == Method::PATCH {
            headers.push((HeaderName::from_static("prefer"), HeaderValue::from_static("create-if-missing")));
        }
        rest::send(self.connector, (method, &format!("https://{host}/v1.0/{path}")), headers, body, &TlsTrust::default()).await
    }

    /// Reads an object of Microsoft Graph. Returns `None` if it does not exist.
    pub(super) async fn find(&self, path: &str) -> Result<Option<Value>, RestError> {
        rest::found(self.graph(Method::GET, path, &Value::Null).await)
    }

    /// Deletes an object of Microsoft Graph. A missing object is no error.
    pub(super) async fn delete(&self, path: &str) -> Result<(), RestError> {
        rest::found(self.graph(Method::DELETE, path, &Value::Null).await).map(drop)
    }

    /// Calls Azure Resource Manager. `path` begins with a slash.
    pub(super) async fn management(&self, method: Method, path: &str, body: &Value) -> Result<Value, RestError> {
        let (host, separator) = (self.config.cloud().management, if path.contains('?') { '&' } else { '?' });
        let url = format!("https://{host}{path}{separator}api-version={AUTHORIZATION_VERSION}");
        let headers = vec![self.authorization(host, &self.management_token).await?];
        rest::send(self.connector, (method, &url), headers, body, &TlsTrust::default()).await
    }
}
