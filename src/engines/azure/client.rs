//! Requests to Microsoft Graph and Azure Resource Manager, as Coffer's application.

use std::time::Duration;

use http::{HeaderName, HeaderValue, Method};
use serde_json::Value;
use tokio::time::Instant;

use super::Azure;
use super::config::Config;
use coffer_sdk::external::oauth::ClientCredentials;
use coffer_sdk::external::rest::{self, RestError, encode};
use coffer_sdk::external::{Backoff, TlsTrust};
use coffer_types::{Secret, Timestamp};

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
        let (connector, Config { tenant_id, client_id, client_secret, .. }) = (self.engine.connector.as_ref(), &self.config);
        let token_url = format!("https://{}/{tenant_id}/oauth2/v2.0/token", self.config.cloud().login);
        let (scope, url, trust) = (format!("https://{host}/.default"), format!("https://{host}{path}"), TlsTrust::default());
        let credentials =
            ClientCredentials { token_url: &token_url, client_id, client_secret: &Secret::new(client_secret.clone()), scope: &scope };
        let fetch = async { Ok(credentials.access_token(connector).await?) };
        let send = |authorization| {
            let headers = header.clone().into_iter().chain([authorization]).collect();
            rest::send(connector, (method.clone(), &url), headers, body, &trust)
        };
        Box::pin(self.engine.tokens.call(&[&token_url, client_id, client_secret, &scope], self.now, fetch, send)).await
    }

    /// Repeats `attempt` while its error `is_delay`: the replica that has received the request lacks a new object.
    pub(super) async fn retry_replication<T, F: Future<Output = Result<T, RestError>>>(
        &self,
        is_delay: impl Fn(&RestError) -> bool,
        attempt: impl Fn() -> F,
    ) -> Result<T, RestError> {
        let deadline = REPLICATION_TIMEOUT.saturating_sub(self.began.elapsed());
        let result = Backoff::new(u32::MAX).retry_within(deadline, &is_delay, attempt).await;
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
