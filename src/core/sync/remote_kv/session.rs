//! Calls to one address of a destination, with one token.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use http::{HeaderName, HeaderValue, Method, header};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::plan::{Change, CopyMetadata, Target};
use super::settings::VaultSettings;
use crate::sync::error::{Failure, TransferError};
use coffer_sdk::CurrentSecret;
use coffer_sdk::external::json_api::{error_text, secret_header};
use coffer_sdk::external::rest::encode;
use coffer_sdk::external::{Connector, ExternalRequest, RetryAfter as _, TlsTrust, call_once};
use coffer_types::{ApiPath, Secret, Timestamp};

const INDEX: HeaderName = HeaderName::from_static("x-vault-index");
/// Maximum size of a response: a secret, or a list of 200,000 names.
const RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The state that all sessions of a destination share.
pub(super) struct Client {
    pub settings: VaultSettings,
    pub trust: TlsTrust,
    pub connector: Arc<dyn Connector>,
}

/// A token at one address.
pub struct Session {
    pub(super) client: Arc<Client>,
    pub(super) address: String,
    pub(super) token: Option<Secret<String>>,
    /// Accessor of the target's mount.
    pub(super) accessor: String,
    /// Time for a new login or a renewal.
    pub renew_at: Option<Instant>,
    /// End of a configured token that can't be extended.
    pub expires: Option<Timestamp>,
    /// Whether a call has failed, so that the next address is tried.
    pub(super) is_broken: AtomicBool,
    /// Whether a call was forbidden, so that the token may be invalid.
    pub(super) is_doubted: AtomicBool,
    /// The state after the last write, which later reads must see.
    index: Mutex<Option<HeaderValue>>,
}

impl Session {
    pub(super) fn new(client: Arc<Client>, address: String) -> Self {
        let (token, accessor, renew_at, expires, is_broken, is_doubted, index) = Default::default();
        Self { client, address, token, accessor, renew_at, expires, is_broken, is_doubted, index }
    }

    pub fn target(&self) -> Target<'_> {
        Target { accessor: &self.accessor, overwrites: self.client.settings.overwrite }
    }

    /// Sends a request to an encoded path. Returns the JSON of its response, which is null if it is empty; `None` if the path has no data.
    pub(super) async fn call(&self, method: Method, path: &str, body: Vec<u8>) -> Result<Option<Value>, TransferError> {
        let Client { settings, trust, connector } = &*self.client;
        let header =
            |name, value: &str| secret_header(HeaderName::from_static(name), name, value).map_err(|error| Failure::denied(error.0));
        let mut headers = vec![(header::CONTENT_TYPE, HeaderValue::from_static("application/json")), header("x-vault-request", "true")?];
        headers.extend(self.token.as_ref().map(|token| header("x-vault-token", token.expose())).transpose()?);
        headers.extend((!settings.namespace.is_empty()).then(|| header("x-vault-namespace", &settings.namespace)).transpose()?);
        headers.extend(self.index.lock().clone().map(|index| (INDEX, index)));
        let (url, is_read) = (format!("{}/v1/{path}", self.address), method.is_safe());
        let request =
            ExternalRequest { method, url, headers, body: body.into(), longest: RESPONSE_BYTES_MAX, ..ExternalRequest::default() };
        let response = call_once(connector.as_ref(), request, trust).await.map_err(|error| self.broken(Failure::external(error.0)))?;
        let json: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        let text = || format!("{} returned {}: {}", self.address, response.status, error_text(&response.body));
        // The 404 of a load balancer or of a missing mount must not pass for a missing secret.
        let is_missing = json["errors"].as_array().is_some_and(Vec::is_empty) || json["data"]["metadata"].is_object();
        match response.status {
            200 | 204 if response.body.is_empty() || json.is_object() && json["wrap_info"].is_null() => {
                if let Some(index) = response.headers.get(INDEX).filter(|_| !is_read) {
                    *self.index.lock() = Some(index.clone());
                }
                Ok(Some(json))
            }
            404 if is_read && is_missing => Ok(None),
            400 if text().contains("check-and-set parameter did not match") => Err(TransferError::Mismatch),
            400 | 413 | 414 => Err(TransferError::Refused(text())),
            403 => {
                self.is_doubted.store(true, Ordering::Relaxed);
                Err(TransferError::Forbidden(text()))
            }
            _ => Err(self.broken(Failure { retry_after: response.headers.retry_after(), ..Failure::external(text()) })),
        }
    }

    fn broken(&self, failure: Failure) -> TransferError {
        self.is_broken.store(true, Ordering::Relaxed);
        failure.into()
    }

    pub(super) async fn get(&self, path: &str) -> Result<Option<Value>, TransferError> {
        self.call(Method::GET, path, Vec::new()).await
    }

    pub(super) async fn post(&self, path: &str, body: &Value) -> Result<Value, TransferError> {
        self.call(Method::POST, path, body.to_string().into()).await.map(Option::unwrap_or_default)
    }

    fn unexpected(&self) -> TransferError {
        self.broken(Failure::external(format!("{} doesn't respond like a KV mount of version 2", self.address)))
    }

    /// Returns the encoded path of a copy in one section of the mount, such as `data`.
    fn path(&self, section: &str, secret: &str) -> String {
        let VaultSettings { mount, prefix, .. } = &self.client.settings;
        encode_path(&format!("{mount}/{section}/{prefix}{secret}"))
    }

    pub async fn read_metadata(&self, secret: &str) -> Result<Option<CopyMetadata>, TransferError> {
        let response = self.get(&self.path("metadata", secret)).await?;
        response.map(|mut response| serde_json::from_value(response["data"].take()).map_err(|_| self.unexpected())).transpose()
    }

    /// Reports whether the copy has the data of `current`.
    pub async fn has_data(&self, secret: &str, current: &CurrentSecret) -> Result<bool, TransferError> {
        let response = self.get(&self.path("data", secret)).await?;
        let expected = serde_json::from_slice(current.json.expose()).ok();
        Ok(response.zip(expected).is_some_and(|(response, expected)| is_same(&response["data"]["data"], &expected)))
    }

    /// Returns the names in a folder. Omits those that the source could not have.
    pub async fn list(&self, folder: &str) -> Result<Vec<String>, TransferError> {
        let Some(response) = self.get(&format!("{}?list=true", self.path("metadata", folder))).await? else { return Ok(Vec::new()) };
        let is_name = |name: &&str| {
            let (path, last) = ([folder, name].concat(), name.strip_suffix('/').unwrap_or(name));
            !last.is_empty() && !last.contains('/') && ApiPath::parse(&path).is_ok_and(|parsed| parsed.as_str() == path)
        };
        let keys = response["data"]["keys"].as_array().ok_or_else(|| self.unexpected())?;
        Ok(keys.iter().filter_map(Value::as_str).filter(is_name).map(str::to_owned).collect())
    }

    pub async fn apply(&self, secret: &str, change: &Change<'_>) -> Result<(), TransferError> {
        if let Change::Write { metadata: Some(metadata), .. } | Change::Destroy { metadata: Some(metadata), .. } = change {
            self.post(&self.path("metadata", secret), metadata).await?;
        }
        match change {
            Change::Write { secret: current, cas, .. } => {
                let body = [format!(r#"{{"options":{{"cas":{cas}}},"data":"#).as_bytes(), current.json.expose(), b"}"].concat();
                let response = self.call(Method::POST, &self.path("data", secret), body).await?.unwrap_or_default();
                response["data"]["version"].as_u64().map(drop).ok_or_else(|| self.unexpected())
            }
            Change::Destroy { versions, .. } if versions.is_empty() => Ok(()),
            Change::Destroy { versions, .. } => self.post(&self.path("destroy", secret), &json!({ "versions": versions })).await.map(drop),
            Change::Remove => self.call(Method::DELETE, &self.path("metadata", secret), Vec::new()).await.map(drop),
        }
    }
}

pub(super) fn encode_path(path: &str) -> String {
    Vec::from_iter(path.split('/').map(encode)).join("/")
}

/// Compares numbers as floats, because a destination may not keep their digits.
fn is_same(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Number(one), Value::Number(other)) => one.as_f64() == other.as_f64(),
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_same(one, other))
        }
        (Value::Object(one), Value::Object(other)) => {
            one.len() == other.len() && one.iter().all(|(key, one)| other.get(key).is_some_and(|other| is_same(one, other)))
        }
        _ => one == other,
    }
}
