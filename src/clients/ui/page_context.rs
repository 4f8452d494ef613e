//! Context of one page request: the browser's request, the session, and access to the API.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use parking_lot::Mutex;
use serde_json::{Map, Value, json};

use super::browser::{FormData, Request, Response};
use super::call::{ApiCall, ApiError};
pub use super::screen::{NavSection, Screen, ScreenError, ScreenOutcome};
use super::session::Session;
use super::{Node, Ui};
use coffer_health::Report;
use coffer_types::condition::Condition;
use coffer_types::control_group::{NEEDS_APPROVAL, NO_DEFER_HEADER, REASON_HEADER};
use coffer_types::{Secret, is_in_namespaces, sudo};

/// Endpoints about the token of the request.
const OWN_TOKEN: [&str; 3] = ["auth/token/lookup-self", "auth/token/renew-self", "auth/token/revoke-self"];

/// Capabilities of a token on some paths.
#[derive(Debug, Default)]
pub struct PathCapabilities(BTreeMap<String, Vec<String>>);

impl PathCapabilities {
    /// Reports whether the capabilities could not be read.
    pub fn is_unknown(&self) -> bool {
        self.0.values().all(Vec::is_empty)
    }
    /// Reports whether the token has the capability `what`: `read`, `list`, `create`, `update` or `delete`. Paths that require `sudo` need
    /// that too.
    pub fn may(&self, what: &str, path: &str) -> bool {
        let Some(has) = self.0.get(path) else { return false };
        let has = |capability: &str| has.iter().any(|one| one == capability || one == "root");
        has(what) && (!sudo::requires_sudo(path) || has("sudo"))
    }
    /// Reports whether the token may create or update the path.
    pub fn may_write(&self, path: &str) -> bool {
        self.may("update", path) || self.may("create", path)
    }
}

/// Context of one page request.
pub struct PageContext<'v> {
    /// State of the web interface on this node.
    pub ui: &'v Ui,
    /// Node that serves the request.
    pub node: &'v dyn Node,
    /// Request of the browser.
    pub request: &'v Request,
    /// Path of the namespace that the page shows, with the final slash; empty for root.
    pub namespace: String,
    /// The path below `/ui/`.
    pub path: String,
    /// Query parameters.
    pub query: FormData,
    /// Fields of a submitted form; empty if another site sent it.
    pub form: FormData,
    /// Session of the user.
    pub session: Option<Session>,
    /// Response of `sys/seal-status`.
    pub seal: Value,
    /// The call that needs the approval of a control group, and a description of the approvers.
    pub controlled: Mutex<Option<(ApiCall, String)>>,
    /// Health report that this request has collected; `None` if that has failed.
    pub health: OnceLock<Option<Report>>,
}

impl PageContext<'_> {
    /// Reports whether the script of an open page has sent the request, to update that page.
    pub fn is_refresh(&self) -> bool {
        self.query.has("part")
    }
    /// Reports whether a form was submitted.
    pub fn is_sent(&self) -> bool {
        self.request.method == "POST"
    }
    /// Returns the name of this cluster.
    pub fn cluster(&self) -> &str {
        self.seal["cluster_name"].as_str().unwrap_or_default()
    }
    /// Returns the id of this cluster.
    pub fn cluster_id(&self) -> &str {
        self.seal["cluster_id"].as_str().unwrap_or_default()
    }

    /// Returns the namespace for a call of `path`. The user's token is looked up in its own, and endpoints about the cluster belong to root.
    pub fn namespace_of(&self, path: &str) -> &str {
        match path {
            _ if OWN_TOKEN.contains(&path) => self.session.as_ref().map(|session| session.namespace.as_str()).unwrap_or_default(),
            _ if is_in_namespaces(path) => &self.namespace,
            _ => "",
        }
    }

    /// Creates an API request with the user's token.
    pub fn request_of(&self, call: &ApiCall) -> Request {
        self.request_with(call, self.session.as_ref().map(|session| &session.token))
    }

    /// Creates an API request without a token.
    pub fn request_without_token(&self, call: &ApiCall) -> Request {
        self.request_with(call, None)
    }

    fn request_with(&self, call: &ApiCall, token: Option<&Secret<String>>) -> Request {
        let mut headers = vec![("x-vault-request".to_owned(), b"true".to_vec())];
        let namespace = call.namespace.as_deref().unwrap_or_else(|| self.namespace_of(&call.path));
        headers.extend((!namespace.is_empty()).then(|| ("x-vault-namespace".to_owned(), namespace.as_bytes().to_vec())));
        headers.extend(token.map(|token| ("x-vault-token".to_owned(), token.expose().clone().into_bytes())));
        headers.extend(call.wrap.as_ref().map(|ttl| ("x-vault-wrap-ttl".to_owned(), ttl.clone().into_bytes())));
        headers.push(match &call.reason {
            Some(reason) => (REASON_HEADER.to_owned(), reason.clone().into_bytes()),
            None => (NO_DEFER_HEADER.to_owned(), b"true".to_vec()),
        });
        headers.extend(call.condition.as_ref().map(Condition::header).map(|(name, value)| (name.to_owned(), value.into_bytes())));
        let body = if call.data.is_empty() { Vec::new() } else { Value::Object(call.data.clone()).to_string().into_bytes() };
        if call.method == "PATCH" {
            headers.push(("content-type".to_owned(), b"application/merge-patch+json".to_vec()));
        }
        Request { method: call.method.to_owned(), uri: call.uri(), headers, body: body.into(), remote: self.request.remote.clone() }
    }

    /// Calls the API and returns the complete response, or `null` if it is empty.
    ///
    /// # Errors
    /// If the API returns an error.
    pub async fn call_api(&self, call: &ApiCall) -> Result<Value, ApiError> {
        self.call_with_token(call, self.session.as_ref().map(|session| &session.token)).await
    }

    /// Calls the API with another token.
    ///
    /// # Errors
    /// If the API returns an error.
    pub async fn call_with_token(&self, call: &ApiCall, token: Option<&Secret<String>>) -> Result<Value, ApiError> {
        self.body_of(call, &self.node.call(self.request_with(call, token)).await)
    }

    pub(super) fn body_of(&self, call: &ApiCall, response: &Response) -> Result<Value, ApiError> {
        let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        if response.status < 300 {
            return Ok(body);
        }
        let errors = body["errors"].as_array().map(|errors| errors.iter().filter_map(Value::as_str).map(str::to_owned).collect());
        let error = ApiError { status: response.status, errors: errors.unwrap_or_default(), path: call.path.clone(), body };
        if let Some(approvers) = error.text().strip_prefix(NEEDS_APPROVAL) {
            let mut controlled = self.controlled.lock();
            // A form may read before and after its write.
            if controlled.as_ref().is_none_or(|(first, _)| first.is_read() && !call.is_read()) {
                *controlled = Some((call.clone(), approvers.to_owned()));
            }
        }
        Err(error)
    }

    /// Reads `path` and returns the `data` of the response.
    ///
    /// # Errors
    /// If the API returns an error.
    pub async fn data(&self, path: &str) -> Result<Map<String, Value>, ApiError> {
        Ok(data_of(self.call_api(&ApiCall::read(path)).await?))
    }

    /// Lists the names in a folder. Returns an empty list if the folder does not exist.
    ///
    /// # Errors
    /// If the API returns an error.
    pub async fn names(&self, call: &ApiCall) -> Result<Vec<String>, ApiError> {
        match self.call_api(call).await {
            Ok(response) => Ok(texts(&response["data"]["keys"])),
            Err(error) if error.status == 404 && error.errors.is_empty() => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    /// Limits a listing to the page that the query selects.
    pub fn paged(&self, call: &ApiCall, limit: usize) -> ApiCall {
        call.clone().with("after", self.query.text("after")).with("limit", limit.to_string())
    }

    /// Returns the user's capabilities on `paths`; empty if they cannot be read.
    pub async fn rights(&self, paths: &[&str]) -> PathCapabilities {
        let Some(session) = self.session.as_ref().filter(|_| !paths.is_empty()) else { return PathCapabilities::default() };
        // Most tokens may ask in their own namespace only. There, the paths begin with the namespace of the page.
        let complete = |path: &str| format!("{}{path}", self.namespace_of(path)).strip_prefix(&session.namespace).map(str::to_owned);
        let complete: Vec<_> = paths.iter().map(|path| complete(path)).collect();
        let requested: Vec<&String> = complete.iter().flatten().collect();
        let call = ApiCall::write("sys/capabilities-self", json!({ "paths": requested }));
        let response = self.call_api(&ApiCall { namespace: Some(session.namespace.clone()), ..call }).await.unwrap_or_default();
        let capabilities = |path: &Option<String>| path.as_ref().map(|path| texts(&response["data"][path])).unwrap_or_default();
        PathCapabilities(paths.iter().zip(&complete).map(|(path, complete)| ((*path).to_owned(), capabilities(complete))).collect())
    }

    /// Reports whether the user's token has expired: the API rejects an expired token like one without permission.
    pub async fn is_over(&self) -> bool {
        let is_refused = async || self.call_api(&ApiCall::read("auth/token/lookup-self")).await.is_err_and(|error| error.status == 403);
        self.session.is_none() || is_refused().await
    }
}

/// Returns the `data` member of a response.
pub fn data_of(response: Value) -> Map<String, Value> {
    match response {
        Value::Object(mut members) => match members.remove("data") {
            Some(Value::Object(data)) => data,
            _ => Map::new(),
        },
        _ => Map::new(),
    }
}

/// Converts a JSON list to strings.
pub fn texts(list: &Value) -> Vec<String> {
    list.as_array().map(|items| items.iter().filter_map(Value::as_str).map(str::to_owned).collect()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capabilities_include_sudo_where_the_api_requires_it() {
        let rights = |path: &str, has: &[&str]| {
            PathCapabilities(BTreeMap::from([(path.to_owned(), has.iter().map(|one| (*one).to_owned()).collect())]))
        };
        assert!(rights("sys/mounts/a", &["update"]).may_write("sys/mounts/a"));
        assert!(!rights("sys/mounts/a", &["update"]).may("delete", "sys/mounts/a"));
        assert!(!rights("sys/auth/a", &["update"]).may_write("sys/auth/a"));
        assert!(rights("sys/auth/a", &["create", "sudo"]).may_write("sys/auth/a"));
        assert!(rights("sys/auth/a", &["root"]).may("delete", "sys/auth/a"));
        assert!(!rights("a", &["root"]).may("read", "b"), "nobody asked");
    }
}
