//! API calls and their responses.
//!
//! Not here: sending calls (`client`), errors (`call_error`).

use serde_json::{Map, Value};

use super::output::digits;

/// An API call.
#[derive(Clone, Debug)]
pub struct ApiCall {
    /// HTTP method.
    pub method: &'static str,
    /// Path below `/v1/`, not encoded.
    pub path: String,
    /// Query parameters.
    pub query: Vec<(String, String)>,
    /// JSON body.
    pub body: Option<Value>,
    /// Whether the response may be wrapped.
    pub may_wrap: bool,
    /// Whether numbers of the response keep their digits, as texts that only `output` can print.
    pub keeps_digits: bool,
    /// Further headers.
    pub headers: Vec<(&'static str, String)>,
}

impl ApiCall {
    fn new(method: &'static str, path: impl Into<String>, body: Option<Value>) -> Self {
        Self { method, path: path.into(), query: Vec::new(), body, may_wrap: true, keeps_digits: false, headers: Vec::new() }
    }
    /// Creates a call that reads.
    pub fn get(path: impl Into<String>) -> Self {
        Self::new("GET", path, None)
    }
    /// Creates a call that lists.
    pub fn list(path: impl Into<String>) -> Self {
        Self::get(path).with("list", "true")
    }
    /// Creates a call that writes.
    pub fn put(path: impl Into<String>, body: Value) -> Self {
        Self::new("PUT", path, Some(body))
    }
    /// Creates a call that writes, where Vault's client uses POST.
    pub fn post(path: impl Into<String>, body: Value) -> Self {
        Self::new("POST", path, Some(body))
    }
    /// Creates a call that changes some fields.
    pub fn patch(path: impl Into<String>, body: Value) -> Self {
        Self::new("PATCH", path, Some(body))
    }
    /// Creates a call that deletes.
    pub fn delete(path: impl Into<String>) -> Self {
        Self::new("DELETE", path, None)
    }
    /// Adds a query parameter if it has a value.
    #[must_use]
    pub fn with_some(self, name: &str, value: Option<&str>) -> Self {
        match value {
            Some(value) => self.with(name, value),
            None => self,
        }
    }
    /// Adds a query parameter.
    #[must_use]
    pub fn with(mut self, name: &str, value: &str) -> Self {
        self.query.push((name.to_owned(), value.to_owned()));
        self
    }
    /// Disables response wrapping: this program needs the response itself.
    #[must_use]
    pub fn unwrapped(mut self) -> Self {
        self.may_wrap = false;
        self
    }
    /// Keeps all digits of the numbers in a response that is only printed.
    #[must_use]
    pub fn with_digits(mut self) -> Self {
        self.keeps_digits = true;
        self
    }
    /// Returns the body as JSON text.
    pub fn body_text(&self) -> Option<String> {
        self.body.as_ref().map(|body| digits::in_json(&body.to_string()))
    }
    /// Returns the body of this call's response if it is a JSON object.
    pub fn parse(&self, response: &ApiResponse) -> Option<Map<String, Value>> {
        response.json().map(|object| if self.keeps_digits { digits::marked(&response.body, object) } else { object })
    }
}

/// Response of a server.
#[derive(Clone, Debug)]
pub struct ApiResponse {
    /// HTTP status.
    pub status: u16,
    /// Response body.
    pub body: Vec<u8>,
    /// The tag of the object, without quotes.
    pub etag: Option<String>,
}

impl ApiResponse {
    /// Returns the body if it is a JSON object.
    pub fn json(&self) -> Option<Map<String, Value>> {
        serde_json::from_slice(&self.body).ok()
    }
}

/// Response to a forwarded request.
#[derive(Clone, Debug)]
pub struct ProxiedResponse {
    /// HTTP status.
    pub status: u16,
    /// Unchanged headers.
    pub headers: Vec<(String, Vec<u8>)>,
    /// Response body.
    pub body: Vec<u8>,
}
