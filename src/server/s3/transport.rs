//! Signed requests to a storage, with the retries of AWS's SDKs.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use md5::{Digest, Md5};
use tokio::runtime::Handle;

use coffer_sdk::base64;
use coffer_sdk::external::json_api::error_text;
use coffer_sdk::external::{Connector, ExternalError, ExternalRequest, RetryAfter, RetryPolicy, TlsTrust, call_once, xml};

/// Timeout of one attempt.
pub(super) const CALL_MAX: Duration = Duration::from_secs(300);
const RETRIES: u32 = 4;
/// Maximum size of a response, in bytes: a list of a thousand objects.
pub(super) const RESPONSE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Codes of errors that are transient with any status.
const TRANSIENT: [&str; 4] = ["RequestTimeout", "InternalError", "SlowDown", "ServiceUnavailable"];

/// Sends the requests of blocking callers.
#[derive(Clone)]
pub(super) struct Transport {
    pub connector: Arc<dyn Connector>,
    pub runtime: Handle,
}

/// A successful response.
pub(super) struct S3Response {
    pub text: String,
    pub etag: String,
}

/// A failed request.
pub(super) struct S3Error {
    /// `None` without a response.
    pub status: Option<u16>,
    /// Such as `NoSuchUpload`; may be empty.
    pub code: String,
    /// For the operator.
    pub text: String,
    retry_after: Option<Duration>,
}

impl S3Error {
    pub fn of_response(status: u16, headers: &HeaderMap, body: &[u8]) -> Self {
        let code = xml::texts(&String::from_utf8_lossy(body), "Code").concat();
        let text = format!("the storage returned status {status}: {}", error_text(body));
        Self { status: Some(status), code, text, retry_after: headers.retry_after() }
    }

    fn is_transient(&self) -> bool {
        matches!(self.status, None | Some(429 | 500..)) || TRANSIENT.contains(&self.code.as_str())
    }
}

impl From<ExternalError> for S3Error {
    fn from(error: ExternalError) -> Self {
        Self { status: None, code: String::new(), text: format!("failed to connect to the storage: {error}"), retry_after: None }
    }
}

impl From<S3Error> for String {
    fn from(error: S3Error) -> Self {
        error.text
    }
}

impl RetryAfter for S3Error {
    fn retry_after(&self) -> Option<Duration> {
        self.retry_after
    }
}

impl Transport {
    /// Repeats `attempt` while its error is transient. Blocks.
    pub fn retry<T, F: Future<Output = Result<T, S3Error>>>(&self, attempt: impl Fn() -> F) -> Result<T, S3Error> {
        self.runtime.block_on(RetryPolicy::new(RETRIES).retry_within(2 * CALL_MAX, S3Error::is_transient, attempt))
    }

    /// Sends a request, and reads its response. Blocks.
    pub fn call(&self, method: Method, url: &str, headers: &[(&'static str, String)], body: Bytes) -> Result<S3Response, S3Error> {
        // Required for buckets with Object Lock, and verified by all storages.
        let checksum = (method == Method::PUT).then(|| ("content-md5", base64::encode(&Md5::digest(&body))));
        // Storages reject a `POST` without it, also if the body is empty.
        let length = (method == Method::POST).then(|| ("content-length", body.len().to_string()));
        let headers = headers.iter().chain(&checksum).chain(&length);
        let headers = headers.map(|(name, value)| HeaderValue::from_str(value).map(|value| (HeaderName::from_static(name), value)));
        let headers = headers.collect::<Result<_, _>>().map_err(ExternalError::new)?;
        let (url, patience, longest) = (url.to_owned(), CALL_MAX, RESPONSE_BYTES_MAX);
        let request = &ExternalRequest { method, url, headers, body, patience, longest, ..ExternalRequest::default() };
        self.retry(|| async move {
            let response = call_once(self.connector.as_ref(), request.clone(), &TlsTrust::default()).await?;
            let text = String::from_utf8_lossy(&response.body).into_owned();
            // The completion of an upload may fail after its status 200 was sent.
            if !(200..300).contains(&response.status) || request.method == Method::POST && text.contains("<Error>") {
                return Err(S3Error::of_response(response.status, &response.headers, &response.body));
            }
            let etag = response.headers.get(header::ETAG).and_then(|value| value.to_str().ok()).unwrap_or_default();
            Ok(S3Response { text, etag: etag.to_owned() })
        })
    }
}
