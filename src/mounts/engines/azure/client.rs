//! Requests to Microsoft Graph and Azure Resource Manager, as Coffer's application.

use std::time::Duration;

use http::{HeaderName, HeaderValue, Method};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::Azure;
use super::config::{Config, NO_SECRET};
use coffer_sdk::EngineError;
use coffer_sdk::external::oauth::AccessToken;
use coffer_sdk::external::rest::{self, RestError, encode};
use coffer_sdk::external::{RetryPolicy, TlsTrust};
use coffer_sdk::mount_identity::AzureLogin;
use coffer_types::Timestamp;

/// API version of role definitions and role assignments.
const AUTHORIZATION_VERSION: &str = "2022-04-01";
/// Longest time that one request or task waits for the replication of new objects.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(80);
/// Timeout of a task that waits for replication.
pub(super) const TASK_TIMEOUT: Duration = Duration::from_secs(85);

/// Client for one request or task. Retries each call while Azure is overloaded.
pub(super) struct Client<'c> {
    engine: &'c Azure,
    pub(super) config: Config,
    now: Timestamp,
    began: Instant,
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
    pub(super) fn new(engine: &'c Azure, config: Config, now: Timestamp) -> Self {
        Self { engine, config, now, began: Instant::now() }
    }

    async fn send(
        &self,
        method: Method,
        (host, path): (&str, &str),
        header: Option<(HeaderName, HeaderValue)>,
        body: &Value,
    ) -> Result<Value, RestError> {
        let (connector, url, trust) = (self.engine.connector.as_ref(), format!("https://{host}{path}"), TlsTrust::default());
        let send = |authorization| {
            let headers = header.clone().into_iter().chain([authorization]).collect();
            rest::send(connector, (method.clone(), &url), headers, body, &trust)
        };
        Box::pin(self.engine.tokens.call(&[&self.cache_key(), host], self.now, self.fetch_token(host), send)).await
    }

    fn cache_key(&self) -> String {
        let Config { tenant_id, client_id, client_secret, federation, .. } = &self.config;
        json!([tenant_id, client_id, client_secret, federation]).to_string()
    }

    async fn fetch_token(&self, host: &str) -> Result<AccessToken, RestError> {
        let (Config { tenant_id, client_id, client_secret, federation, .. }, default_host) = (&self.config, self.config.cloud().login);
        let login = AzureLogin { login_url: &format!("https://{default_host}"), default_host, tenant_id, client_id, client_secret };
        Ok(self.engine.login.azure(federation, login, &format!("https://{host}"), self.now).await?)
    }

    /// Logs in if the mount has no secret: see [`coffer_sdk::mount_identity::Federation::login_error`].
    pub(super) async fn check_identity(&self) -> Result<(), EngineError> {
        if self.config.client_secret.is_empty() {
            let host = self.config.cloud().graph;
            let token = self.engine.tokens.authorization(&[&self.cache_key(), host], self.now, self.fetch_token(host)).await;
            token.map_err(|error| self.config.federation.login_error(NO_SECRET, error))?;
        }
        Ok(())
    }

    /// Repeats `attempt` while its error `is_delay`: the replica that has received the request lacks a new object.
    pub(super) async fn retry_replication<T, F: Future<Output = Result<T, RestError>>>(
        &self,
        is_delay: impl Fn(&RestError) -> bool,
        attempt: impl Fn() -> F,
    ) -> Result<T, RestError> {
        let deadline = REPLICATION_TIMEOUT.saturating_sub(self.began.elapsed());
        let result = RetryPolicy::new(u32::MAX).retry_within(deadline, &is_delay, attempt).await;
        // A delay of Azure is no error of the client.
        result.map_err(|error| if is_delay(&error) { RestError { status: None, ..error } } else { error })
    }

    /// Calls Microsoft Graph. `PATCH` creates a missing object.
    pub(super) async fn graph(&self, method: Method, path: &str, body: &Value) -> Result<Value, RestError> {
        let header = (method == Method::PATCH).then(|| (HeaderName::from_static("prefer"), HeaderValue::from_static("create-if-missing")));
        self.send(method, (self.config.cloud().graph, &format!("/v1.0/{path}")), header, body).await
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
        let separator = if path.contains('?') { '&' } else { '?' };
        let path = format!("{path}{separator}api-version={AUTHORIZATION_VERSION}");
        self.send(method, (self.config.cloud().management, &path), None, body).await
    }
}
