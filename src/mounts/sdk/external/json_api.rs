//! Requests to APIs with JSON responses, and the error texts of different services.

use ::http::header::{AUTHORIZATION, CONTENT_TYPE};
use ::http::{HeaderName, HeaderValue, Method};
use bytes::Bytes;
use serde_json::{Value, json};

use super::{Connector, ExternalError, ExternalRequest, TlsTrust, call, xml};
use coffer_types::Secret;

/// Maximum length of a service's error text, in characters.
const TEXT_MAX: usize = 400;

/// Creates a header whose value must not be logged.
///
/// # Errors
/// If `value` has characters that a header can't have. `what` names the value.
pub fn secret_header(name: HeaderName, what: &str, value: &str) -> Result<(HeaderName, HeaderValue), ExternalError> {
    let mut value =
        HeaderValue::from_str(value).map_err(|_| ExternalError(format!("{what} has characters that cannot be sent in a header")))?;
    value.set_sensitive(true);
    Ok((name, value))
}

/// Creates the header for an access token.
///
/// # Errors
/// If the token has characters that a header can't have.
pub fn bearer(token: &Secret<String>) -> Result<(HeaderName, HeaderValue), ExternalError> {
    let value = Secret::new(format!("Bearer {}", token.expose()));
    secret_header(AUTHORIZATION, "the access token", value.expose())
}

/// Posts JSON and returns the JSON response.
///
/// # Errors
/// With a text for the operator, if the service is unreachable or rejects the request.
pub async fn post_json(
    connector: &dyn Connector,
    url: String,
    mut headers: Vec<(HeaderName, HeaderValue)>,
    body: &Value,
    trust: &TlsTrust,
) -> Result<Value, ExternalError> {
    headers.push((CONTENT_TYPE, HeaderValue::from_static("application/json")));
    post(connector, url, headers, body.to_string().into(), trust).await
}

/// Posts `body`, whose type is in the headers, and returns the JSON response.
///
/// # Errors
/// As [`post_json`].
pub async fn post(
    connector: &dyn Connector,
    url: String,
    headers: Vec<(HeaderName, HeaderValue)>,
    body: Bytes,
    trust: &TlsTrust,
) -> Result<Value, ExternalError> {
    let request = ExternalRequest { method: Method::POST, url, headers, body, ..ExternalRequest::default() };
    let response = call(connector, request, trust).await?;
    let url = &response.url;
    if (200..300).contains(&response.status) {
        return serde_json::from_slice(&response.body).map_err(|_| ExternalError(format!("the response of {url} is not JSON")));
    }
    Err(ExternalError(format!("{url} returned {}: {}", response.status, error_text(&response.body))))
}

/// Returns code and message of an error response on one line. Each service has its own fields, and AWS returns XML for some errors.
pub fn error_text(body: &[u8]) -> String {
    let response: Value = serde_json::from_slice(body).unwrap_or_else(|_| {
        let xml = String::from_utf8_lossy(body);
        let texts = [xml::texts(&xml, "Code"), xml::texts(&xml, "Message")].concat();
        json!({ "errors": texts })
    });
    let nested = &response["error"];
    let texts = [
        &response["__type"],
        &response["code"],
        &response["message"],
        &response["Message"],
        &nested["status"],
        &nested["code"],
        &nested["message"],
        &nested["reason"],
        nested,
        &response["error_description"],
    ];
    let texts = texts.into_iter().chain(response["errors"].as_array().into_iter().flatten()).filter_map(Value::as_str);
    let text = texts.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ");
    if text.is_empty() { "no error text".to_owned() } else { one_line(&text) }
}

/// Shortens a service's text for an error.
pub(super) fn one_line(text: &str) -> String {
    text.trim().chars().map(|c| if c.is_control() { ' ' } else { c }).take(TEXT_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_responses_of_all_services_have_a_text() {
        for (response, expected) in [
            (json!({"errors": ["1 error occurred:\n\t* permission denied\n\n"]}), "1 error occurred: * permission denied"),
            (json!({"__type": "NotFoundException", "message": "Key 'k' does not exist"}), "NotFoundException Key 'k' does not exist"),
            (json!({"__type": "AccessDeniedException", "Message": "no"}), "AccessDeniedException no"),
            (json!({"error": {"code": "Forbidden", "message": "no access"}}), "Forbidden no access"),
            (json!({"error": {"code": 403, "message": "denied", "status": "PERMISSION_DENIED"}}), "PERMISSION_DENIED denied"),
            (json!({"error": "invalid_client", "error_description": "wrong secret"}), "invalid_client wrong secret"),
            (json!({"code": "NotAuthorizedOrNotFound", "message": "no"}), "NotAuthorizedOrNotFound no"),
            (Value::Null, "no error text"),
        ] {
            assert_eq!(error_text(response.to_string().as_bytes()), expected);
        }
        assert_eq!(error_text(b"<Error><Code>InvalidToken</Code><Message>unknown key</Message></Error>"), "InvalidToken unknown key");
        assert_eq!(error_text(json!({"message": "x".repeat(10_000)}).to_string().as_bytes()).len(), TEXT_MAX);
    }
}
