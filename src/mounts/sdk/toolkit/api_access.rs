//! `config/access` of engines whose server has an HTTP API with its own tokens: Consul and Nomad.

use ::http::{HeaderName, HeaderValue, Method, header};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use url::Url;

use crate::FieldType::Text;
use crate::external::json_api::secret_header;
use crate::external::{Connector, ExternalRequest, TlsTrust, call};
use crate::{EngineError, Field, FieldData, Storage};
use coffer_types::Secret;

const ROW: &str = "config/access";
/// Longest error text that is passed on, in characters.
const TEXT_MAX: usize = 400;

/// Stored access to the API.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ApiAccess {
    /// URL without a slash at the end.
    pub address: String,
    token: String,
    /// Certificate authorities to trust, in PEM.
    pub ca_cert: String,
    /// Client certificate in PEM.
    pub client_cert: String,
    client_key: String,
}

impl ApiAccess {
    /// Fields of a write, besides the address.
    pub const FIELDS: &[Field] = &[
        Field::new("token", Text, "Token that may create others. Never returned. Required."),
        Field::new("ca_cert", Text, "Certificate authorities to trust, in PEM. Default: those of the system."),
        Field::new("client_cert", Text, "Client certificate in PEM."),
        Field::new("client_key", Text, "Key of client_cert in PEM. Never returned."),
    ];

    /// Returns the access with the fields of a request. Omitted fields keep their values.
    ///
    /// # Errors
    /// If a field is missing or invalid.
    pub fn updated(self, address: &str, data: &FieldData) -> Result<Self, EngineError> {
        // URLs appear in logs and errors, so they must not contain a password.
        let is_plain = |url: &Url| ["http", "https"].contains(&url.scheme()) && url.username().is_empty() && url.password().is_none();
        let url = Url::parse(address).ok().filter(is_plain);
        let url = url.ok_or_else(|| EngineError::invalid("address must be http://HOST:PORT or https://HOST:PORT, without a user"))?;
        let text = |field: &str, stored: String| data.text(field).map(|sent| sent.unwrap_or(stored));
        let access = Self {
            address: url.as_str().trim_end_matches('/').to_owned(),
            token: text("token", self.token)?,
            ca_cert: text("ca_cert", self.ca_cert)?,
            client_cert: text("client_cert", self.client_cert)?,
            client_key: text("client_key", self.client_key)?,
        };
        if access.token.is_empty() {
            return Err(EngineError::invalid("missing token"));
        }
        if access.client_cert.is_empty() != access.client_key.is_empty() {
            return Err(EngineError::invalid("client_cert and client_key belong together: set both or none"));
        }
        Ok(access)
    }

    /// Stores the access.
    pub fn store(&self, storage: &mut Storage<'_>) {
        storage.put_json(ROW, self);
    }

    /// Deletes the access.
    pub fn delete(storage: &mut Storage<'_>) {
        storage.delete(ROW);
    }

    /// Loads the access.
    ///
    /// # Errors
    /// If storage fails.
    pub fn load(storage: &mut Storage<'_>) -> Result<Option<Self>, EngineError> {
        Ok(storage.get_json(ROW)?)
    }

    /// Loads the access.
    ///
    /// # Errors
    /// If there is none.
    pub fn required(storage: &mut Storage<'_>) -> Result<Self, EngineError> {
        Self::load(storage)?.ok_or_else(|| EngineError::invalid("there is no access to the server: write config/access first"))
    }

    /// Sends a request with the token in the header `name`, and returns the JSON response.
    ///
    /// # Errors
    /// If the server is unreachable, or with its text if it rejects the request.
    pub async fn call(
        &self,
        connector: &dyn Connector,
        name: HeaderName,
        (method, path): (Method, &str),
        body: &Value,
    ) -> Result<Value, EngineError> {
        let url = format!("{}/v1/acl/{path}", self.address);
        let headers =
            vec![secret_header(name, "the token", &self.token)?, (header::CONTENT_TYPE, HeaderValue::from_static("application/json"))];
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let request = ExternalRequest { method: method.clone(), url, headers, body: body.into(), ..ExternalRequest::default() };
        let client = (!self.client_key.is_empty()).then(|| (self.client_cert.clone(), Secret::new(self.client_key.clone())));
        let trust = TlsTrust { authorities: self.ca_cert.clone(), client_certificate: client, ..TlsTrust::default() };
        let response = call(connector, request, &trust).await?;
        if (200..300).contains(&response.status) {
            return Ok(serde_json::from_slice(&response.body).unwrap_or_default());
        }
        let text: String = String::from_utf8_lossy(&response.body).chars().filter(|c| !c.is_control()).take(TEXT_MAX).collect();
        Err(EngineError::AsFailure(format!("{method} {} returned {}: {text}", response.url, response.status)))
    }
}
