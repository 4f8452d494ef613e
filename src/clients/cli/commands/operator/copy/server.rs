//! Requests to the cluster or the target. Waits while the server is busy.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use backon::BlockingRetryable;
use serde_json::{Map, Value};

use super::super::migrate::verify::secret_text;
use super::super::migrate::verify::servers::reason;
use crate::call::ApiCall;
use crate::call_error::CallError;
use crate::client::Client;
use crate::failure::Failure;
use crate::fields::{text, texts};
use crate::route::encode_path;
use coffer_types::Backoff;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(5));
/// Total time that one request waits for a busy server.
const WAIT_MAX: Duration = Duration::from_secs(600);
/// Errors that stand for a missing object: a revocation list of `cert`, a setting of SSH or Consul, or an issuer or key of PKI.
const MISSING: [&str; 4] = ["no such CRL", "haven't been configured", "no default issuer currently configured", "unable to find PKI"];

/// Fields of an object.
pub(super) type Fields = Map<String, Value>;
pub(super) type Step<T = ()> = Result<T, CopyError>;

/// Reason for not copying an object.
#[derive(Debug)]
pub(super) enum CopyError {
    /// The server rejects the request. Other objects can still be copied.
    Rejected(String),
    /// The server doesn't have the endpoint.
    Unsupported(String),
    /// The server doesn't respond, or the run is interrupted. No further object is copied.
    Unavailable(String),
}

impl From<CopyError> for Failure {
    fn from(error: CopyError) -> Self {
        let (CopyError::Rejected(text) | CopyError::Unsupported(text) | CopyError::Unavailable(text)) = error;
        Self::local(text)
    }
}

#[derive(Clone)]
pub(super) struct Server {
    /// Subject of messages.
    name: &'static str,
    client: Client,
    namespace: String,
    /// Whether the namespace or mount doesn't exist. No request is sent then: a server without namespaces would answer from its root.
    is_absent: bool,
}

impl Server {
    pub(super) fn new(name: &'static str, client: Client) -> Self {
        Self { name, client, namespace: String::new(), is_absent: false }
    }

    pub(super) fn in_namespace(&self, namespace: &str) -> Self {
        Self { client: self.client.clone().in_namespace(namespace), namespace: namespace.to_owned(), ..self.clone() }
    }

    pub(super) fn absent_if(self, is_absent: bool) -> Self {
        Self { is_absent: self.is_absent || is_absent, ..self }
    }

    pub(super) fn cluster_id(&self) -> Step<String> {
        let status = self.read("sys/seal-status")?.unwrap_or_default();
        let id =
            status.get("cluster_id").and_then(Value::as_str).filter(|id| !id.is_empty() && status.get("sealed") == Some(&false.into()));
        let unknown =
            || CopyError::Unavailable(format!("{} at {} is not an unsealed server with a cluster id", self.name, self.client.address()));
        id.map(str::to_owned).ok_or_else(unknown)
    }

    /// Returns the accessor of the token. Fails if the token is invalid.
    pub(super) fn own_accessor(&self) -> Step<String> {
        Ok(text(&self.read("auth/token/lookup-self")?.unwrap_or_default(), "accessor").to_owned())
    }

    pub(super) fn has_orphan_token(&self) -> Step<bool> {
        let token = self.read("auth/token/lookup-self")?.unwrap_or_default();
        Ok(token.get("orphan") == Some(&Value::Bool(true)))
    }

    /// Returns the role in performance replication, such as `primary`.
    pub(super) fn replication_mode(&self) -> Step<String> {
        Ok(text(&self.replication_status()?, "mode").to_owned())
    }

    pub(super) fn is_fenced(&self) -> Step<bool> {
        Ok(self.replication_status()?.contains_key("fenced_by_generation"))
    }

    fn replication_status(&self) -> Step<Fields> {
        Ok(self.read("sys/replication/performance/status")?.unwrap_or_default())
    }

    /// Returns the addresses that the server may put into URLs of its own API.
    pub(super) fn addresses(&self) -> Step<[String; 2]> {
        Ok([self.client.address().to_owned(), text(&self.read("sys/leader")?.unwrap_or_default(), "leader_address").to_owned()])
    }

    pub(super) fn read(&self, path: &str) -> Step<Option<Fields>> {
        self.find(ApiCall::get(path))
    }

    /// Sends a call that changes nothing, and returns the data.
    pub(super) fn find(&self, call: ApiCall) -> Step<Option<Fields>> {
        self.find_body(call)?.map(|body| self.data_of(&body)).transpose()
    }

    /// Sends a call that changes nothing, and returns the body. `None` if the object doesn't exist.
    pub(super) fn find_body(&self, call: ApiCall) -> Step<Option<Vec<u8>>> {
        if self.is_absent {
            return Ok(None);
        }
        let call = call.unwrapped();
        match patiently(|| self.client.send(&call)) {
            Ok(response) => Ok(Some(response.body).filter(|body| !body.is_empty())),
            Err(error) if error.status() == Some(404) && !is_unsupported(&error) => Ok(None),
            Err(error) if matches!(error.status(), Some(400 | 500)) && MISSING.iter().any(|text| reason(&error).contains(text)) => Ok(None),
            Err(error) => Err(self.copy_error("read", &error)),
        }
    }

    /// Returns the names in a folder. A server without the endpoint has none.
    pub(super) fn list(&self, path: &str) -> Step<BTreeSet<String>> {
        match self.find(ApiCall::list(path)) {
            Ok(data) => Ok(data.iter().flat_map(|data| texts(data, "keys")).map(str::to_owned).collect()),
            Err(CopyError::Unsupported(_)) => Ok(BTreeSet::new()),
            Err(error) => Err(error),
        }
    }

    pub(super) fn write(&self, path: &str, body: impl Into<Value>) -> Step<Fields> {
        self.send(ApiCall::post(path, body.into()))
    }

    /// Sends a call that changes the server, and returns the data of the response.
    pub(super) fn send(&self, call: ApiCall) -> Step<Fields> {
        self.check_present()?;
        let call = call.unwrapped();
        let response = patiently(|| self.client.send(&call)).map_err(|error| self.copy_error("write", &error))?;
        if response.body.is_empty() { Ok(Fields::new()) } else { self.data_of(&response.body) }
    }

    /// Writes JSON as it is, so that numbers keep their digits.
    pub(super) fn write_raw(&self, path: &str, json: &[u8]) -> Step {
        self.check_present()?;
        let headers = [("X-Vault-Request", "true"), ("Content-Type", "application/json"), ("X-Vault-Namespace", self.namespace.as_str())];
        let headers: Vec<_> =
            headers.iter().filter(|(_, value)| !value.is_empty()).map(|&(name, value)| (name.into(), value.into())).collect();
        let send = || match self.client.pass("POST", &format!("/v1/{}", encode_path(path)), headers.clone(), json)? {
            response if response.status < 300 => Ok(()),
            response => Err(CallError::Refused { status: response.status, head: String::new(), body: response.body }),
        };
        patiently(send).map_err(|error| self.copy_error("write", &error))
    }

    fn check_present(&self) -> Step {
        if self.is_absent { Err(CopyError::Rejected(format!("{} lacks the namespace or mount", self.name))) } else { Ok(()) }
    }

    /// Returns `data`, or the top level for the endpoints without an envelope.
    pub(super) fn data_of(&self, body: &[u8]) -> Step<Fields> {
        let invalid = |_| CopyError::Rejected(format!("the response of {} is not a JSON object", self.name));
        let mut envelope: Fields = serde_json::from_slice(body).map_err(invalid)?;
        Ok(match envelope.remove("data") {
            Some(Value::Object(data)) => data,
            Some(_) => Fields::new(),
            None => envelope,
        })
    }

    /// Returns `data` for [`secret_text::different_names`]: its numbers are texts with all their digits.
    pub(super) fn secret_of(&self, body: &[u8]) -> Step<Value> {
        let invalid = || CopyError::Rejected(format!("{} returns a secret without data", self.name));
        secret_text::parse(body).and_then(|mut envelope| envelope.remove("data")).ok_or_else(invalid)
    }

    fn copy_error(&self, verb: &str, error: &CallError) -> CopyError {
        let rejection = || format!("{} rejects the {verb}: {}", self.name, reason(error));
        match error.status() {
            None => CopyError::Unavailable(format!("{} doesn't respond: {error}", self.name)),
            Some(429 | 502..=504) => CopyError::Unavailable(rejection()),
            Some(_) if is_unsupported(error) => CopyError::Unsupported(format!("{} doesn't have this feature", self.name)),
            Some(_) => CopyError::Rejected(rejection()),
        }
    }
}

fn is_unsupported(error: &CallError) -> bool {
    error.status() == Some(404) && ["unsupported path", "enterprise-only"].iter().any(|text| reason(error).contains(text))
}

/// Repeats a request that the server has rejected without effect: at a rate limit, or while it prepares a new KV mount.
fn patiently<T>(send: impl Fn() -> Result<T, CallError>) -> Result<T, CallError> {
    let is_busy = |error: &CallError| match error.status() {
        Some(400) => reason(error).to_lowercase().contains("from non-versioned to versioned"),
        status => status == Some(429),
    };
    send.retry(BACKOFF.builder().with_total_delay(Some(WAIT_MAX))).sleep(thread::sleep).when(is_busy).call()
}

/// Returns those of the fields `names` that exist.
pub(super) fn select(fields: &Fields, names: &[&str]) -> Fields {
    names.iter().filter_map(|name| Some(((*name).to_owned(), fields.get(*name)?.clone()))).collect()
}
