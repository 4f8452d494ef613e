//! Calls of cloud key services: one retry policy, and one reading of their errors. AWS sends most errors with status 400.

use std::sync::Arc;

use http::{HeaderValue, Method, header};
use serde_json::Value;

use super::KeyError;
use crate::external::credentials::{CredentialCache, CredentialSource};
use crate::external::json_api::bearer;
use crate::external::rest::RestError;
use crate::external::{Connector, ExternalError, ExternalRequest, RetryPolicy, TlsTrust, call_once};
use coffer_types::{Secret, Timestamp};

const RETRIES: u32 = 3;

fn has_code(error: &RestError, codes: &[&str]) -> bool {
    codes.iter().any(|code| error.text.contains(code))
}

/// Reports whether the service has not run the call.
pub(super) fn is_throttled(error: &RestError) -> bool {
    error.is(429) || has_code(error, &["ThrottlingException"])
}

pub(super) fn is_transient(error: &RestError) -> bool {
    let has_no_response = error.status.is_none();
    has_no_response
        || is_throttled(error)
        || error.is_overloaded()
        || has_code(error, &["KMSInternalException", "DependencyTimeout", "KeyUnavailable"])
}

pub(super) fn is_missing(error: &RestError) -> bool {
    error.is(404) || has_code(error, &["NotFoundException"])
}

fn rejects_credentials(error: &RestError) -> bool {
    let codes = ["AccessDenied", "ExpiredToken", "InvalidClientTokenId", "InvalidSignatureException", "UnrecognizedClient"];
    error.is(401) || error.is(403) || has_code(error, &codes)
}

impl From<RestError> for KeyError {
    fn from(error: RestError) -> Self {
        let is_disabled = has_code(&error, &["DisabledException", "KMSInvalidState", "is not enabled"]);
        if is_missing(&error) {
            Self::Missing(error.text)
        } else if !error.is_refusal() || is_transient(&error) || rejects_credentials(&error) || is_disabled {
            Self::Unavailable(error.text)
        } else {
            Self::Invalid(error.text)
        }
    }
}

/// Sends a request whose headers are made from `credentials`.
pub(super) async fn send<S: CredentialSource>(
    connector: &dyn Connector,
    credentials: &CredentialCache<S>,
    request: &ExternalRequest,
    may_retry: fn(&RestError) -> bool,
) -> Result<Value, RestError> {
    let attempt = || async move {
        let response = call_once(connector, request.clone(), &TlsTrust::default()).await?;
        let url = &response.url;
        match response.status {
            200..300 if response.body.is_empty() => Ok(Value::Null),
            200..300 => {
                serde_json::from_slice(&response.body).map_err(|_| ExternalError(format!("the response of {url} is not JSON")).into())
            }
            _ => Err(RestError::of(url, &response)),
        }
    };
    let result = RetryPolicy::new(RETRIES).retry_within(request.patience, may_retry, attempt).await;
    if result.as_ref().is_err_and(rejects_credentials) {
        credentials.invalidate();
    }
    result
}

/// Posts `body`, or reads `url` without one, with a bearer token.
pub(super) async fn send_with_token<S: CredentialSource<Credentials = Secret<String>>>(
    connector: &Arc<dyn Connector>,
    credentials: &CredentialCache<S>,
    now: Timestamp,
    url: &str,
    body: Option<&Value>,
) -> Result<Value, RestError> {
    let headers =
        vec![bearer(&credentials.get(connector, now).await?)?, (header::CONTENT_TYPE, HeaderValue::from_static("application/json"))];
    let (method, body) = body.map_or((Method::GET, String::new()), |body| (Method::POST, body.to_string()));
    let request = ExternalRequest { method, url: url.to_owned(), headers, body: body.into(), ..ExternalRequest::default() };
    send(connector.as_ref(), credentials, &request, is_transient).await
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;
    use crate::external::TestConnector;
    use crate::external::credentials::GoogleSource;

    #[tokio::test]
    async fn a_broken_connection_is_retried_unless_the_call_creates_something() {
        for (may_retry, attempts) in [(is_transient as fn(&RestError) -> bool, 2), (is_throttled, 1)] {
            let (connector, has_broken) = (TestConnector::default(), AtomicBool::new(false));
            connector.listen("kms.example", 80, move |mut stream| {
                let responds = has_broken.swap(true, Ordering::Relaxed);
                async move {
                    assert_ne!(stream.read(&mut [0; 4096]).await.unwrap(), 0);
                    if responds {
                        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.unwrap();
                    }
                }
            });
            let credentials = CredentialCache::new(GoogleSource::MetadataServer { origin: "http://unused.example".into() });
            let request = ExternalRequest { method: Method::POST, url: "http://kms.example/sign".into(), ..ExternalRequest::default() };
            let result = send(&connector, &credentials, &request, may_retry).await;
            assert_eq!((result.is_ok(), connector.called().len()), (attempts == 2, attempts));
        }
    }
}
