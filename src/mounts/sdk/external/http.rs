//! HTTP requests to external servers, with a time limit, a size limit and retries. Redirects are not followed.
//!
//! Not here: the pool of connections (`server::http_client`).

use std::fmt::Display;
use std::net::IpAddr;
use std::time::Duration;

use ::http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, Uri, header};
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::time::{Instant, sleep, timeout};

use super::{Connector, ExternalError, RetryAfter, RetryPolicy, TlsTrust, host_and_port};

/// Default timeout of a request.
const CALL_MAX: Duration = Duration::from_secs(10);
const RETRIES: u32 = 2;
const USER_AGENT: &str = concat!("coffer/", env!("CARGO_PKG_VERSION"));
/// Default maximum size of a response, in bytes.
const ANSWER_BYTES_MAX: usize = 4 * 1024 * 1024;

/// HTTP request to an external server.
#[derive(Clone, Debug)]
pub struct ExternalRequest {
    /// HTTP method.
    pub method: Method,
    /// Complete URL, as configured. Secrets belong in a header or the body.
    pub url: String,
    /// Names and values. `Host` defaults to the URL's host.
    pub headers: Vec<(HeaderName, HeaderValue)>,
    /// Body of the request.
    pub body: Bytes,
    /// Timeout, from connecting to the last byte.
    pub patience: Duration,
    /// Maximum size of the response, in bytes.
    pub longest: usize,
    /// The address to connect to, if the caller has resolved the host. No proxy is used then.
    pub at: Option<IpAddr>,
}

impl Default for ExternalRequest {
    fn default() -> Self {
        let (method, url, headers, body) = Default::default();
        Self { method, url, headers, body, patience: CALL_MAX, longest: ANSWER_BYTES_MAX, at: None }
    }
}

/// A request with an absolute URL and a `Host` header.
pub type HttpRequest = Request<Full<Bytes>>;
/// A response whose body has not been read.
pub type HttpResponse = Response<Incoming>;

/// HTTP response of an external server.
#[derive(Clone, Debug)]
pub struct ExternalResponse {
    /// HTTP status, which may be a redirect.
    pub status: u16,
    /// Headers of the response.
    pub headers: HeaderMap,
    /// Complete body.
    pub body: Bytes,
}

/// Sends a request, and repeats it within its timeout while the service is overloaded. Returns the last response.
///
/// # Errors
/// As [`call_once`].
pub async fn call(connector: &dyn Connector, request: ExternalRequest, trust: &TlsTrust) -> Result<ExternalResponse, ExternalError> {
    let (began, mut next_delay) = (Instant::now(), RetryPolicy::new(RETRIES).delays(request.patience));
    loop {
        let patience = request.patience.saturating_sub(began.elapsed());
        let response = call_once(connector, ExternalRequest { patience, ..request.clone() }, trust).await?;
        // Only 429 proves that the request has not run. Consul creates a token with each `PUT`.
        let is_idempotent = request.method.is_safe() || request.method == Method::DELETE;
        let is_transient = response.status == 429 || is_idempotent && matches!(response.status, 500 | 502..=504);
        match is_transient.then(|| next_delay(response.headers.retry_after())).flatten() {
            Some(delay) => sleep(delay).await,
            None => return Ok(response),
        }
    }
}

/// Sends one request, for callers that classify the errors for [`RetryPolicy`] themselves.
///
/// # Errors
/// If the URL is invalid, or no complete response arrives in time.
pub async fn call_once(connector: &dyn Connector, call: ExternalRequest, trust: &TlsTrust) -> Result<ExternalResponse, ExternalError> {
    let uri: Uri = call.url.parse().map_err(|_| ExternalError::new(format!("{:?} is no URL", call.url)))?;
    let authority = uri.authority().ok_or_else(|| ExternalError::new(format!("{:?} names no host", call.url)))?;
    if !matches!(uri.scheme_str(), Some("http" | "https")) {
        return Err(ExternalError::new(format!("{:?} must begin with http:// or https://", call.url)));
    }
    let failed = |error: &dyn Display| request_error(&uri, error);
    let mut request = Request::builder().method(call.method).uri(&uri);
    // The caller's values prevail, because a signature may cover them.
    for (name, default) in [(header::HOST, authority.as_str()), (header::USER_AGENT, USER_AGENT)] {
        if !call.headers.iter().any(|(present, _)| *present == name) {
            request = request.header(name, default);
        }
    }
    for (name, value) in call.headers {
        request = request.header(name, value);
    }
    let request = request.body(Full::new(call.body)).map_err(|error| failed(&error))?;
    let exchange = async {
        let response = match call.at {
            Some(address) => send_directly(connector, &address.to_string(), request, trust).await?,
            None => connector.send_http(request, trust).await?,
        };
        let (head, body) = response.into_parts();
        let body = Limited::new(body, call.longest).collect().await.map_err(|error| failed(&error))?.to_bytes();
        Ok(ExternalResponse { status: head.status.as_u16(), headers: head.headers, body })
    };
    timeout(call.patience, exchange).await.unwrap_or_else(|_| Err(failed(&"no whole answer in time")))
}

/// Returns an error that names the server of `url`, but not its path.
pub fn request_error(url: &Uri, error: &dyn Display) -> ExternalError {
    let (host, port) = host_and_port(url);
    ExternalError::new(format!("{host}:{port}: {error}"))
}

/// Sends `request` on a connection of its own to `address`. A pool or a proxy could lead to an address that the caller has not checked.
pub(super) async fn send_directly<C: Connector + ?Sized>(
    connector: &C,
    address: &str,
    mut request: HttpRequest,
    trust: &TlsTrust,
) -> Result<HttpResponse, ExternalError> {
    let url = request.uri().clone();
    let (host, port) = host_and_port(&url);
    let mut stream = connector.connect(address, port).await?;
    if url.scheme_str() == Some("https") {
        stream = connector.secure(stream, &host, trust).await?;
    }
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(|error| request_error(&url, &error))?;
    // The task ends when the response has been read or dropped.
    tokio::spawn(connection);
    *request.uri_mut() = url.path_and_query().cloned().map_or_else(Uri::default, Uri::from);
    sender.send_request(request).await.map_err(|error| request_error(&url, &error))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

    use super::super::TestConnector;
    use super::*;

    async fn said(stream: &mut DuplexStream) -> String {
        let mut bytes = vec![0; 4096];
        let len = stream.read(&mut bytes).await.unwrap();
        String::from_utf8_lossy(&bytes[..len]).into_owned()
    }

    #[tokio::test]
    async fn a_request_is_repeated_only_if_that_is_safe_and_within_its_timeout() {
        for (method, status, retry_after, attempts) in [
            (Method::GET, 503, 0, 3),
            (Method::POST, 429, 0, 3),
            (Method::PUT, 503, 0, 1),
            (Method::GET, 429, 60, 1),
            (Method::GET, 403, 0, 1),
        ] {
            let (connector, headers) = (TestConnector::default(), HeaderMap::from_iter([(header::RETRY_AFTER, retry_after.into())]));
            super::super::web::serve_with_headers(&connector, "busy.example", 80, move |_| {
                ((status, serde_json::Value::Null), headers.clone())
            });
            let request = ExternalRequest { method, url: "http://busy.example/".to_owned(), ..ExternalRequest::default() };
            assert_eq!(call(&connector, request, &TlsTrust::default()).await.unwrap().status, status);
            assert_eq!(connector.called().len(), attempts, "{status}");
        }
    }

    #[tokio::test]
    async fn redirects_are_returned_and_not_followed() {
        let connector = TestConnector::default();
        connector.listen("idp.example", 80, |mut stream| async move {
            let request = said(&mut stream).await;
            assert!(request.starts_with("GET /keys?a=1 HTTP/1.1\r\nhost: idp.example\r\n"), "{request}");
            stream.write_all(b"HTTP/1.1 302 Found\r\nlocation: http://10.0.0.1/\r\ncontent-length: 2\r\n\r\nno").await.unwrap();
        });
        let asked = |url: &str| ExternalRequest { url: url.to_owned(), ..ExternalRequest::default() };
        let answer = call(&connector, asked("http://idp.example/keys?a=1"), &TlsTrust::default()).await.unwrap();
        assert_eq!((answer.status, answer.body.as_ref()), (302, b"no".as_slice()));
        assert_eq!(connector.called(), [("idp.example".to_owned(), 80)]);
    }

    #[tokio::test]
    async fn a_signed_request_is_sent_with_its_own_headers() {
        let connector = TestConnector::default();
        connector.listen("proxy.example", 80, |mut stream| async move {
            let request = said(&mut stream).await;
            assert!(request.contains("host: sts.example\r\n") && !request.contains("proxy.example"), "{request}");
            assert!(request.contains("user-agent: ruby\r\n") && !request.contains("coffer/"), "{request}");
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.unwrap();
        });
        let headers = vec![(header::HOST, HeaderValue::from_static("sts.example")), (header::USER_AGENT, HeaderValue::from_static("ruby"))];
        let asked = ExternalRequest { url: "http://proxy.example/".to_owned(), headers, ..ExternalRequest::default() };
        assert_eq!(call(&connector, asked, &TlsTrust::default()).await.unwrap().status, 200);
    }

    #[tokio::test]
    async fn silent_and_endless_responses_are_limited_in_time_and_size() {
        let connector = TestConnector::default();
        connector.listen("slow", 80, |stream| async move {
            tokio::time::sleep(Duration::from_secs(3600)).await;
            drop(stream);
        });
        connector.listen("endless", 80, |mut stream| async move {
            said(&mut stream).await;
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
            while stream.write_all(&[b'x'; 4096]).await.is_ok() {}
        });
        let asked = |url: &str| ExternalRequest { url: url.to_owned(), patience: Duration::from_millis(500), ..ExternalRequest::default() };
        for (url, part) in [
            ("http://slow/", "slow:80: no whole answer in time"),
            ("http://endless/", "endless:80: length limit exceeded"),
            ("http://nobody/", "nobody:80"),
            ("ftp://a/", "must begin with http:// or https://"),
            ("no url", "is no URL"),
        ] {
            let error = call(&connector, asked(url), &TlsTrust::default()).await.unwrap_err();
            assert!(error.0.contains(part), "{url}: {error}");
        }
    }
}
