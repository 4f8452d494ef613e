//! Local inputs of an identity: the metadata service of the machine, and token files.

use std::path::Path;
use std::sync::Arc;

use http::{HeaderName, HeaderValue, Method};
use serde_json::Value;
use tokio::io::AsyncReadExt;

use crate::external::json_api::{error_text, one_line};
use crate::external::{Connector, ExternalError, ExternalRequest, TlsTrust, call};
use coffer_types::{Secret, Timestamp, Ttl};

/// Maximum size of a response or a token file. Tokens have a few kilobytes.
const BYTES_MAX: u32 = 64 * 1024;

pub(super) fn header(name: &'static str, value: &'static str) -> (HeaderName, HeaderValue) {
    (HeaderName::from_static(name), HeaderValue::from_static(value))
}

/// Sends a request to a metadata service, and returns the body. Errors omit the path, which is a secret in ECS.
pub(super) async fn request(
    connector: &Arc<dyn Connector>,
    method: Method,
    url: String,
    header: Option<(HeaderName, HeaderValue)>,
) -> Result<Secret<String>, ExternalError> {
    let (headers, longest) = (header.into_iter().collect(), BYTES_MAX as usize);
    // A proxy would see the credentials, or return those of its own machine.
    let request = ExternalRequest { method, url, headers, longest, is_direct: true, ..ExternalRequest::default() };
    let response = call(connector.as_ref(), request, &TlsTrust::default()).await?;
    let body = Secret::new(String::from_utf8_lossy(&response.body).into_owned());
    if response.status == 200 {
        return Ok(body);
    }
    let is_structured = body.expose().trim().is_empty() || body.expose().starts_with(['{', '<']);
    let text = if is_structured { error_text(&response.body) } else { one_line(body.expose()) };
    Err(ExternalError(format!("the metadata service returned {}: {text}", response.status)))
}

/// Reads a JSON document from a metadata service.
pub(super) async fn get_json(
    connector: &Arc<dyn Connector>,
    url: String,
    header: Option<(HeaderName, HeaderValue)>,
) -> Result<Value, ExternalError> {
    let body = request(connector, Method::GET, url, header).await?;
    serde_json::from_str(body.expose()).map_err(|_| ExternalError::new("the response of the metadata service is not JSON"))
}

/// Returns a text field of a metadata service's response.
pub(super) fn field(response: &Value, name: &str) -> Result<Secret<String>, ExternalError> {
    let text = response[name].as_str().filter(|text| !text.is_empty()).map(|text| Secret::new(text.to_owned()));
    text.ok_or_else(|| ExternalError(format!("the response of the metadata service has no {name}")))
}

/// Returns the access token of a response, and its expiration: `now`, if there is none.
pub(super) fn access_token(response: &Value, now: Timestamp) -> Result<(Secret<String>, Timestamp), ExternalError> {
    // Azure sends numbers as texts. Its `expires_in` may be the whole lifetime of a token that it has cached.
    let seconds = |name: &str| response[name].as_u64().or_else(|| response[name].as_str()?.parse().ok()).and_then(Ttl::of);
    let expires_on = seconds("expires_on").map(|time| Timestamp::from_secs(time.0));
    Ok((field(response, "access_token")?, expires_on.unwrap_or_else(|| now.plus(seconds("expires_in").unwrap_or_default()))))
}

/// Reads a token file. Callers don't keep the token, because the kubelet replaces the file.
pub(super) async fn read_token(path: &Path) -> Result<Secret<String>, ExternalError> {
    let failed = |reason: &dyn std::fmt::Display| ExternalError(format!("cannot read the token in {}: {reason}", path.display()));
    let (file, mut text) = (tokio::fs::File::open(path).await.map_err(|error| failed(&error))?, String::new());
    let length = file.take(u64::from(BYTES_MAX) + 1).read_to_string(&mut text).await.map_err(|error| failed(&error))?;
    match Secret::new(text).expose().trim() {
        _ if length > BYTES_MAX as usize => Err(failed(&format!("the file has more than {BYTES_MAX} bytes"))),
        "" => Err(failed(&"the file is empty")),
        token => Ok(Secret::new(token.to_owned())),
    }
}
