//! Settings of a connection to Elasticsearch, and requests to its security API.

use std::sync::Arc;

use http::Method;
use http::header::AUTHORIZATION;
use serde_json::Value;
use url::Url;

use super::super::connection::ConnectionConfig;
use super::super::plugin::DatabaseError;
use coffer_sdk::base64;
use coffer_sdk::external::json_api::secret_header;
use coffer_sdk::external::rest::{self, RestError};
use coffer_sdk::external::{Connector, RetryPolicy, TlsTrust};
use coffer_types::Secret;

pub(super) struct SecurityApi {
    /// URL without a slash at the end.
    url: String,
    /// Values of the `Authorization` header: two during a rotation.
    credentials: Vec<Secret<String>>,
    trust: TlsTrust,
    connector: Arc<dyn Connector>,
}

fn trust(connection: &ConnectionConfig) -> Result<TlsTrust, DatabaseError> {
    let pem = |field: &str| match connection.text(field) {
        text if text.is_empty() || text.contains("-----BEGIN") => Ok(text.to_owned()),
        _ => Err(DatabaseError::Settings(format!("{field} must be PEM, not the name of a file: write {field}=@FILE"))),
    };
    let (certificate, key) = (pem("client_cert")?, pem("client_key")?);
    if certificate.is_empty() != key.is_empty() {
        return Err(DatabaseError::Settings("client_cert and client_key belong together: set both or none".to_owned()));
    }
    Ok(TlsTrust {
        authorities: pem("ca_cert")?,
        client_certificate: (!key.is_empty()).then(|| (certificate, Secret::new(key))),
        name: connection.text("tls_server_name").to_owned(),
        insecure_skip_verify: connection.details().flag("insecure")?.unwrap_or(false),
        ..TlsTrust::default()
    })
}

impl SecurityApi {
    pub(super) fn new(connection: &ConnectionConfig, connector: Arc<dyn Connector>) -> Result<Self, DatabaseError> {
        // URLs appear in logs and errors, so they must not contain a password.
        let is_plain = |url: &Url| ["http", "https"].contains(&url.scheme()) && !url.authority().contains('@') && url.query().is_none();
        let url = Url::parse(connection.text("url")).ok().filter(is_plain);
        let url =
            url.ok_or_else(|| DatabaseError::Settings("url must be https://HOST:PORT or http://HOST:PORT, without a user".to_owned()))?;
        let prefix = if connection.details().flag("use_old_xpack")?.unwrap_or(false) { "_xpack/security" } else { "_security" };
        let username = connection.required_text("username")?;
        let basic = |password: &Secret<String>| format!("Basic {}", base64::encode(format!("{username}:{}", password.expose()).as_bytes()));
        Ok(Self {
            url: format!("{}/{prefix}", url.as_str().trim_end_matches('/')),
            credentials: connection.passwords()?.iter().map(basic).map(Secret::new).collect(),
            trust: trust(connection)?,
            connector,
        })
    }

    pub(super) async fn call(&self, method: Method, path: &str, body: &Value) -> Result<Value, RestError> {
        let (url, mut result) = (format!("{}/{path}", self.url), Ok(Value::Null));
        for credentials in &self.credentials {
            let headers = vec![secret_header(AUTHORIZATION, "the password", credentials.expose())?];
            let attempt = || rest::send(self.connector.as_ref(), (method.clone(), &url), headers.clone(), body, &self.trust);
            result = RetryPolicy::new(2).retry(RestError::is_overloaded, attempt).await;
            // After a rejected password, the other one may be valid.
            if !result.as_ref().is_err_and(|error| error.is(401)) {
                break;
            }
        }
        result
    }
}
