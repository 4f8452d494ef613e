//! Requests that change objects of REST APIs: errors with their status, and retries for APIs that are eventually consistent.

use std::time::Duration;

use ::http::header::CONTENT_TYPE;
use ::http::{HeaderName, HeaderValue, Method};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::json_api::error_text;
use super::{Connector, ExternalError, ExternalRequest, ExternalResponse, RetryAfter, RetryPolicy, TlsTrust, call_once};
use crate::EngineError;

/// Retries of [`retry`], which take 20 to 25 seconds.
const RETRIES: u32 = 8;
/// Characters that are encoded in a part of a URL.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'@');

/// Error of a request. The text is for operators and contains no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct RestError {
    /// HTTP status; `None` without a valid response.
    pub status: Option<u16>,
    /// Request, and the text of the service.
    pub text: String,
    /// The header `Retry-After`.
    pub retry_after: Option<Duration>,
}

impl RetryAfter for RestError {
    fn retry_after(&self) -> Option<Duration> {
        self.retry_after
    }
}

impl RestError {
    /// Returns the error of a response to `request`, which is the URL or a description of the call.
    pub fn of(request: &str, response: &ExternalResponse) -> Self {
        let text = format!("{request} returned {}: {}", response.status, error_text(&response.body));
        Self { status: Some(response.status), text, retry_after: response.headers.retry_after() }
    }

    /// Reports whether the service has responded with this status.
    pub fn is(&self, status: u16) -> bool {
        self.status == Some(status)
    }

    /// Reports whether the service is overloaded or has failed, or another request has changed the same object.
    pub fn is_busy(&self) -> bool {
        self.is_overloaded() || self.is_conflict()
    }

    /// Reports whether the service is overloaded or has failed.
    pub fn is_overloaded(&self) -> bool {
        matches!(self.status, Some(429 | 500 | 502..=504))
    }

    /// Reports whether another request has changed the same object.
    pub fn is_conflict(&self) -> bool {
        matches!(self.status, Some(409 | 412))
    }

    /// Reports whether the service has rejected the request, and would do so again.
    pub fn is_refusal(&self) -> bool {
        matches!(self.status, Some(400..500)) && !self.is_busy()
    }
}

impl From<ExternalError> for RestError {
    fn from(error: ExternalError) -> Self {
        Self { status: None, text: error.0, retry_after: None }
    }
}

impl From<RestError> for EngineError {
    fn from(error: RestError) -> Self {
        if error.is_refusal() { Self::Invalid(error.text) } else { Self::Unavailable(error.text) }
    }
}

/// Encodes a segment of a path, or a value of a query.
pub fn encode(text: &str) -> String {
    utf8_percent_encode(text, ENCODED).to_string()
}

/// Sends `body` as JSON, unless it is null. Returns the JSON response, or null for an empty one.
///
/// # Errors
/// If the service is unreachable or rejects the request.
pub async fn send(
    connector: &dyn Connector,
    (method, url): (Method, &str),
    mut headers: Vec<(HeaderName, HeaderValue)>,
    body: &Value,
    trust: &TlsTrust,
) -> Result<Value, RestError> {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    if !body.is_empty() {
        headers.push((CONTENT_TYPE, HeaderValue::from_static("application/json")));
    }
    let request = ExternalRequest { method: method.clone(), url: url.to_owned(), headers, body: body.into(), ..ExternalRequest::default() };
    let response = call_once(connector, request, trust).await?;
    let url = &response.url;
    match response.status {
        200..300 if response.body.is_empty() => Ok(Value::Null),
        200..300 => serde_json::from_slice(&response.body).map_err(|_| ExternalError(format!("the response of {url} is not JSON")).into()),
        _ => Err(RestError::of(&format!("{method} {url}"), &response)),
    }
}

/// Converts the status 404 to `None`.
///
/// # Errors
/// All others.
pub fn found<T>(result: Result<T, RestError>) -> Result<Option<T>, RestError> {
    match result {
        Err(error) if error.is(404) => Ok(None),
        other => other.map(Some),
    }
}

/// Returns a text field that a response must have.
///
/// # Errors
/// If the field is missing.
pub fn required<'v>(response: &'v Value, field: &str) -> Result<&'v str, RestError> {
    let text = response[field].as_str().filter(|text| !text.is_empty());
    text.ok_or_else(|| ExternalError(format!("a response of the service has no {field}")).into())
}

/// Repeats `attempt` with exponential back-off while its error `is_transient`, for up to 25 seconds.
///
/// # Errors
/// That of the last attempt.
pub async fn retry<T, F: Future<Output = Result<T, RestError>>>(
    is_transient: impl Fn(&RestError) -> bool,
    attempt: impl Fn() -> F,
) -> Result<T, RestError> {
    RetryPolicy::new(RETRIES).retry(is_transient, attempt).await
}
