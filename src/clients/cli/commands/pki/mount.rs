//! Reads the data of a `pki` mount for the checks. Issuers and roles are read once.

use serde_json::{Map, Value};

use super::{Finding, Severity};
use crate::call::ApiCall;
use crate::client::Client;
use crate::failure::Failure;
use crate::invocation::{keys_of, members_of};
use coffer_types::pem;

/// Most roles and issuers that are checked.
const OBJECTS_MAX: usize = 1_000;

pub(super) struct PkiMount {
    client: Client,
    path: String,
    /// Ids with certificates in DER.
    pub issuers: Result<Vec<(String, Vec<u8>)>, Finding>,
    pub roles: Result<Vec<(String, Map<String, Value>)>, Finding>,
    pub tune: Result<Map<String, Value>, Finding>,
}

impl PkiMount {
    /// # Errors
    /// If there is no `pki` mount at `path`.
    pub fn open(client: Client, path: &str) -> Result<Self, Failure> {
        let mut mount = Self { client, path: path.to_owned(), issuers: Ok(Vec::new()), roles: Ok(Vec::new()), tune: Ok(Map::new()) };
        // Readable without a token. A mount without an issuer returns another error than 404.
        match mount.client.envelope(&ApiCall::get(format!("{path}/cert/ca"))) {
            Err(error) if error.status() == Some(404) => {
                let text = "refusing to run PKI health-check on non-PKI mount: path cert/ca did not exist: route entry not found";
                return Err(Failure::local(text));
            }
            Err(error) if error.status().is_none() => return Err(error.into()),
            _ => {}
        }
        mount.issuers = mount.list("issuers").and_then(|ids| {
            let issuer = |id: String| {
                let endpoint = format!("issuer/{id}");
                let text = mount.read(&endpoint)?.get("certificate").and_then(Value::as_str).unwrap_or_default().to_owned();
                Ok((id, mount.der(&endpoint, &text)?))
            };
            ids.into_iter().take(OBJECTS_MAX).map(issuer).collect()
        });
        mount.roles = mount.list("roles").and_then(|names| {
            names.into_iter().take(OBJECTS_MAX).map(|name| Ok((name.clone(), mount.read(&format!("roles/{name}"))?))).collect()
        });
        mount.tune = mount.call(&ApiCall::get(format!("sys/mounts/{path}/tune"))).map(|response| members_of(&response));
        Ok(mount)
    }

    /// Returns the path of an endpoint for people.
    pub fn endpoint(&self, name: &str) -> String {
        format!("/{}/{name}", self.path)
    }

    /// Returns the path of the endpoint with the mount's settings.
    pub fn tune_endpoint(&self) -> String {
        format!("/sys/mounts/{}/tune", self.path)
    }

    /// Returns the fields of an endpoint. Empty if it has none.
    pub fn read(&self, name: &str) -> Result<Map<String, Value>, Finding> {
        self.call(&ApiCall::get(format!("{}/{name}", self.path))).map(|response| members_of(&response))
    }

    pub fn list(&self, name: &str) -> Result<Vec<String>, Finding> {
        Ok(keys_of(&self.call(&ApiCall::list(format!("{}/{name}", self.path)))?).unwrap_or_default())
    }

    /// Decodes the certificate or revocation list in `text`, which `endpoint` returned.
    pub fn der(&self, endpoint: &str, text: &str) -> Result<Vec<u8>, Finding> {
        let block = pem::first_block(text.as_bytes());
        block.map(|block| block.der).map_err(|error| Finding::new(Severity::InvalidVersion, self.endpoint(endpoint), error.to_string()))
    }

    fn call(&self, call: &ApiCall) -> Result<Map<String, Value>, Finding> {
        match self.client.envelope(&call.clone().unwrapped()) {
            Ok(response) => Ok(response.unwrap_or_default()),
            Err(error) if error.status() == Some(404) => Ok(Map::new()),
            Err(error) => {
                let is_denied = error.status() == Some(403);
                let severity = if is_denied { Severity::InsufficientPermissions } else { Severity::InvalidVersion };
                let message = if is_denied { "The token has no permission to read this endpoint.".to_owned() } else { error.to_string() };
                Err(Finding::new(severity, format!("/{}", call.path), message))
            }
        }
    }
}
