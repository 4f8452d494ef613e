//! HTTP responses: status, headers, body.

use bytes::Bytes;
use serde::Serialize;
use serde_json::json;

use coffer_core::RawResponse;
use coffer_sdk::StreamedBody;

/// An HTTP response. `Debug` doesn't show the body.
#[derive(Clone)]
pub struct HttpResponse {
    /// HTTP status.
    pub status: u16,
    /// Lower-case names.
    headers: Vec<(&'static str, String)>,
    /// Replace all other headers of the same names.
    overrides: Vec<(String, String)>,
    body: Bytes,
    streamed: Option<Box<StreamedBody>>,
}

impl std::fmt::Debug for HttpResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Answer({})", self.status)
    }
}

/// The media type of every JSON body; some clients compare the whole value.
pub const JSON: &str = "application/json";

impl HttpResponse {
    /// Bytes with a media type.
    pub fn bytes(status: u16, content_type: &str, body: impl Into<Bytes>) -> Self {
        Self { status, headers: vec![("content-type", content_type.to_owned())], body: body.into(), streamed: None, overrides: Vec::new() }
    }
    /// A body that is produced while it is sent.
    pub fn streamed(streamed: StreamedBody) -> Self {
        let response = Self::bytes(200, streamed.content_type, Bytes::new());
        let response = streamed.headers.iter().fold(response, |response, (name, value)| response.with_header(name, value.clone()));
        Self { streamed: Some(Box::new(streamed)), ..response }
    }
    /// No body.
    pub fn empty(status: u16) -> Self {
        Self::bytes(status, JSON, Bytes::new())
    }
    /// A JSON object and a line end.
    pub fn json(status: u16, body: &impl Serialize) -> Self {
        Self::serialized(status, serde_json::to_vec(body))
    }
    /// A body that is serialized as JSON.
    pub fn serialized(status: u16, json: serde_json::Result<Vec<u8>>) -> Self {
        match json {
            Ok(mut bytes) => {
                bytes.push(b'\n');
                Self::bytes(status, JSON, bytes)
            }
            Err(error) => {
                tracing::error!(%error, "failed to render a response");
                Self::bytes(500, JSON, Bytes::from_static(b"{\"errors\":[\"internal error\"]}\n"))
            }
        }
    }
    /// `{"errors": […]}`.
    pub fn errors(status: u16, errors: Vec<String>) -> Self {
        Self::json(status, &json!({ "errors": errors }))
    }
    /// `{"errors": ["…"]}`.
    pub fn error(status: u16, text: impl Into<String>) -> Self {
        Self::errors(status, vec![text.into()])
    }
    /// Adds a header.
    #[must_use]
    pub fn with_header(mut self, name: &'static str, value: String) -> Self {
        if name == "content-type" {
            self.headers.retain(|(other, _)| *other != name);
        }
        self.headers.push((name, value));
        self
    }
    /// Sets headers that replace all others of the same names.
    #[must_use]
    pub fn with_overrides(self, overrides: Vec<(String, String)>) -> Self {
        Self { overrides, ..self }
    }
    /// A header's value.
    #[cfg(any(test, fuzzing))]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(key, _)| *key == name).map(|(_, value)| value.as_str())
    }
    /// The body.
    #[cfg(test)]
    pub fn body(&self) -> &Bytes {
        &self.body
    }
    /// The response for the wire, with the headers that every response has.
    pub fn into_raw(self) -> RawResponse {
        let mut headers: Vec<(String, Vec<u8>)> = vec![
            ("cache-control".to_owned(), b"no-store".to_vec()),
            ("strict-transport-security".to_owned(), b"max-age=31536000; includeSubDomains".to_vec()),
        ];
        headers.extend(self.headers.into_iter().map(|(name, value)| (name.to_owned(), value.into_bytes())));
        headers.retain(|(name, _)| self.overrides.iter().all(|(other, _)| other != name));
        headers.extend(self.overrides.into_iter().map(|(name, value)| (name, value.into_bytes())));
        RawResponse { status: self.status, headers, body: self.body, streamed: self.streamed.map(|streamed| *streamed) }
    }
}
