//! Client for RabbitMQ's management API. All operations are idempotent.

use http::{HeaderValue, Method, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use serde_json::{Value, json};

use super::connection::ConnectionConfig;
use super::credentials::NewUser;
use coffer_sdk::external::{Connector, ExternalError, ExternalRequest, TlsTrust, call};
use coffer_sdk::{EngineError, base64};

/// Client for the server of a connection.
pub(super) struct Api<'a> {
    pub(super) connector: &'a dyn Connector,
    pub(super) connection: &'a ConnectionConfig,
}

/// Characters to escape in a segment of a path.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

/// Escapes a name as one segment of a path: the default virtual host is called `/`.
fn part(name: &str) -> PercentEncode<'_> {
    utf8_percent_encode(name, ENCODED)
}

impl Api<'_> {
    /// Checks that Coffer can log in and manage users.
    pub(super) async fn verify(&self) -> Result<(), EngineError> {
        // A user who may list users may create them.
        self.ask(Method::GET, "users?columns=name", Value::Null).await
    }

    /// Creates a user with the permissions of a role.
    pub(super) async fn ensure_user(&self, user: &NewUser) -> Result<(), EngineError> {
        let (name, role) = (part(&user.username), &user.role);
        self.ask(Method::PUT, &format!("users/{name}"), json!({ "password": user.password, "tags": role.tags })).await?;
        for (vhost, permissions) in &role.vhosts {
            self.ask(Method::PUT, &format!("permissions/{}/{name}", part(vhost)), json!(permissions)).await?;
        }
        for (vhost, exchanges) in &role.vhost_topics {
            for (exchange, permissions) in exchanges {
                let permissions = json!({ "exchange": exchange, "write": permissions.write, "read": permissions.read });
                self.ask(Method::PUT, &format!("topic-permissions/{}/{name}", part(vhost)), permissions).await?;
            }
        }
        Ok(())
    }

    /// Removes a user. A missing user is no error.
    pub(super) async fn delete_user(&self, username: &str) -> Result<(), EngineError> {
        self.ask(Method::DELETE, &format!("users/{}", part(username)), Value::Null).await
    }

    async fn ask(&self, method: Method, path: &str, sent: Value) -> Result<(), EngineError> {
        let ConnectionConfig { uri, username, password, .. } = self.connection;
        let url = format!("{uri}/api/{path}");
        let login = format!("Basic {}", base64::encode(format!("{username}:{password}").as_bytes()));
        let mut login = HeaderValue::try_from(login).map_err(ExternalError::new)?;
        login.set_sensitive(true);
        let headers = vec![(header::AUTHORIZATION, login), (header::CONTENT_TYPE, HeaderValue::from_static("application/json"))];
        let body = if sent.is_null() { String::new() } else { sent.to_string() };
        let requested = ExternalRequest { method: method.clone(), url, headers, body: body.into(), ..ExternalRequest::default() };
        let response = call(self.connector, requested, &TlsTrust::default()).await.map_err(|error| {
            EngineError::Unavailable(format!("RabbitMQ cannot be reached: {error}; connection_uri must be the URL of its management API"))
        })?;
        if (200..300).contains(&response.status) {
            return Ok(());
        }
        let message: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        // A proxy that does not find RabbitMQ returns 404 too, but not in JSON.
        if (&method, response.status) == (&Method::DELETE, 404) && message.is_object() {
            return Ok(());
        }
        // After an internal error, the response may quote the request.
        let is_harmless =
            |reason: &String| response.status < 500 && sent["password"].as_str().is_none_or(|secret| !reason.contains(secret));
        let reason = message.get("reason").map(Value::to_string).filter(is_harmless);
        let reason = reason.as_deref().map_or("no reason given", |reason| reason.trim_matches('"'));
        Err(EngineError::AsFailure(format!("RabbitMQ refused {method} {}: {} {reason}", response.url, response.status)))
    }
}
