//! HTTP requests to external servers, with a time limit, a size limit, retries and redirects.
//!
//! Not here: the pool of connections (`server::http_client`).

use std::fmt::Display;
use std::net::IpAddr;
use std::time::Duration;

use ::http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, Uri, header};
use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::time::{Instant, sleep, timeout};
use url::Url;

use super::json_api::secret_header;
use super::{Connector, ExternalError, RetryAfter, RetryPolicy, TlsTrust};
use coffer_outbound::{HEADERS_MAX, USER_AGENT, host_and_port, is_https, read_body};
use coffer_types::{split_credentials, without_credentials};

/// Default timeout of a request.
const CALL_MAX: Duration = Duration::from_secs(10);
const RETRIES: u32 = 2;
/// The limit of Go's client.
const REDIRECTS_MAX: usize = 10;
/// Default maximum size of a response, in bytes.
const ANSWER_BYTES_MAX: usize = 4 * 1024 * 1024;

/// HTTP request to an external server.
#[derive(Clone, Debug)]
pub struct ExternalRequest {
    /// HTTP method.
    pub method: Method,
    /// Complete URL, as configured. Its user and password are sent with basic authentication.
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
    /// Whether the request must not pass a proxy.
    pub is_direct: bool,
    /// Whether the request may run twice, although its method doesn't imply that.
    pub is_idempotent: bool,
}

impl ExternalRequest {
    /// `PUT` doesn't count: Consul creates a token with each.
    fn may_repeat(&self) -> bool {
        self.is_idempotent || self.method.is_safe() || self.method == Method::DELETE
    }

    /// Returns the URL to which `response` redirects this request, if that is safe to follow: no credential reaches another server, and TLS
    /// stays on.
    fn redirect(&self, response: &ExternalResponse, trust: &TlsTrust) -> Option<String> {
        let is_plain = self.method == Method::GET && self.at.is_none() && self.headers.iter().all(|(name, _)| name == header::ACCEPT);
        if !is_plain || !matches!(response.status, 301..=303 | 307 | 308) {
            return None;
        }
        let from = Url::parse(&self.url).ok()?;
        // Only a relative location inherits the credentials in the URL.
        let mut to = from.join(response.headers.get(header::LOCATION)?.to_str().ok()?).ok()?;
        to.set_fragment(None);
        let keeps_tls = to.scheme() == "https" || to.scheme() == from.scheme();
        (keeps_tls && (trust.client_certificate.is_none() || to.origin() == from.origin())).then(|| to.into())
    }
}

/// Extension of an [`HttpRequest`] that may run twice.
#[derive(Clone, Copy, Debug)]
pub struct Idempotent;

impl Default for ExternalRequest {
    fn default() -> Self {
        let (method, url, headers, body) = Default::default();
        Self { method, url, headers, body, patience: CALL_MAX, longest: ANSWER_BYTES_MAX, at: None, is_direct: false, is_idempotent: false }
    }
}

/// A request with an absolute URL and a `Host` header.
pub type HttpRequest = Request<Full<Bytes>>;
/// A response whose body has not been read.
pub type HttpResponse = Response<Incoming>;

/// HTTP response of an external server.
#[derive(Clone, Debug)]
pub struct ExternalResponse {
    /// URL of the request without its credentials, for error texts.
    pub url: String,
    /// HTTP status, which may be a redirect.
    pub status: u16,
    /// Headers of the response.
    pub headers: HeaderMap,
    /// Complete body.
    pub body: Bytes,
}

/// Sends a request, follows safe redirects, and repeats it while the service is overloaded, all within its timeout. Returns the last
/// response.
///
/// # Errors
/// As [`call_once`].
pub async fn call(connector: &dyn Connector, mut request: ExternalRequest, trust: &TlsTrust) -> Result<ExternalResponse, ExternalError> {
    let (began, mut next_delay) = (Instant::now(), RetryPolicy::new(RETRIES).delays(request.patience));
    let mut redirects = 0..REDIRECTS_MAX;
    loop {
        let patience = request.patience.saturating_sub(began.elapsed());
        let response = call_once(connector, ExternalRequest { patience, ..request.clone() }, trust).await?;
        if let Some(url) = request.redirect(&response, trust) {
            redirects.next().ok_or_else(|| ExternalError(format!("{} redirects more than {REDIRECTS_MAX} times", response.url)))?;
            request.url = url;
            continue;
        }
        // Only 429 proves that the request has not run.
        let is_transient = response.status == 429 || request.may_repeat() && matches!(response.status, 500 | 502..=504);
        match is_transient.then(|| next_delay(response.headers.retry_after())).flatten() {
            Some(delay) => sleep(delay).await,
            None => return Ok(response),
        }
    }
}

/// Sends a request, and returns its response with any status. For callers that follow no redirects, and classify the errors for
/// [`RetryPolicy`] themselves.
///
/// # Errors
/// If the URL is invalid, or no complete response arrives in time.
pub async fn call_once(connector: &dyn Connector, call: ExternalRequest, trust: &TlsTrust) -> Result<ExternalResponse, ExternalError> {
    let invalid = |reason: &str| ExternalError(format!("{:?} {reason}", without_credentials(&call.url)));
    let (url, credentials) = split_credentials(&call.url);
    let uri: Uri = url.parse().map_err(|_| invalid("is no URL"))?;
    let authority = uri.authority().ok_or_else(|| invalid("names no host"))?;
    if !matches!(uri.scheme_str(), Some("http" | "https")) {
        return Err(invalid("must begin with http:// or https://"));
    }
    // A slash in an unescaped password ends the authority early, and makes a part of the password the port.
    if authority.port().is_none() && authority.as_str().trim_end_matches(':') != authority.host() {
        return Err(invalid("has an invalid port"));
    }
    let failed = |error: &dyn Display| request_error(&uri, error);
    let mut defaults = vec![
        (header::HOST, HeaderValue::from_str(authority.as_str()).map_err(|error| failed(&error))?),
        (header::USER_AGENT, HeaderValue::from_static(USER_AGENT)),
    ];
    defaults.extend(credentials.map(|value| secret_header(header::AUTHORIZATION, "the URL", value.expose())).transpose()?);
    // The caller's values prevail, because a signature may cover them.
    defaults.retain(|(name, _)| call.headers.iter().all(|(present, _)| present != name));
    let mut request = Request::builder().method(&call.method).uri(&uri);
    if call.may_repeat() {
        request = request.extension(Idempotent);
    }
    let request = defaults.into_iter().chain(call.headers).fold(request, |request, (name, value)| request.header(name, value));
    let request = request.body(Full::new(call.body)).map_err(|error| failed(&error))?;
    let exchange = async {
        let response = match call.at {
            None if !call.is_direct => connector.send_http(request, trust).await?,
            address => send_directly(connector, address, request, trust).await?,
        };
        let (head, body) = read_body(response, call.longest).await.map_err(|error| failed(&error))?.into_parts();
        Ok(ExternalResponse { url, status: head.status.as_u16(), headers: head.headers, body })
    };
    timeout(call.patience, exchange).await.unwrap_or_else(|_| Err(failed(&"no whole answer in time")))
}

/// Returns an error that names the server of `url`, but not its path.
pub fn request_error(url: &Uri, error: &dyn Display) -> ExternalError {
    let (host, port) = host_and_port(url);
    ExternalError::new(format!("{host}:{port}: {error}"))
}

/// Sends `request` on a connection of its own, to `address` or to its host. A pool or a proxy could lead to an address that the caller has
/// not checked.
pub(super) async fn send_directly<C: Connector + ?Sized>(
    connector: &C,
    address: Option<IpAddr>,
    mut request: HttpRequest,
    trust: &TlsTrust,
) -> Result<HttpResponse, ExternalError> {
    let url = request.uri().clone();
    let (host, port) = host_and_port(&url);
    let mut stream = connector.connect(&address.map_or_else(|| host.to_owned(), |address| address.to_string()), port).await?;
    if is_https(&url) {
        stream = connector.secure(stream, host, trust).await?;
    }
    let handshake = http1::Builder::new().max_headers(HEADERS_MAX).handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = handshake.map_err(|error| request_error(&url, &error))?;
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

    #[test]
    fn only_a_get_without_secret_headers_is_redirected_and_never_from_tls() {
        let redirect = |request: &ExternalRequest, trust: &TlsTrust, location: &str| {
            let headers = HeaderMap::from_iter([(header::LOCATION, location.parse().unwrap())]);
            request.redirect(&ExternalResponse { url: String::new(), status: 307, headers, body: Bytes::new() }, trust)
        };
        let get = ExternalRequest { url: "https://ann:secret@a.example/x".to_owned(), ..ExternalRequest::default() };
        for (location, expected) in [
            ("/y#z", Some("https://ann:secret@a.example/y")),
            ("https://b.example/y", Some("https://b.example/y")),
            ("//b.example/y", Some("https://b.example/y")),
            ("http://a.example/y", None),
            ("file:///y", None),
        ] {
            assert_eq!(redirect(&get, &TlsTrust::default(), location).as_deref(), expected, "{location}");
        }
        for request in [
            ExternalRequest { method: Method::POST, ..get.clone() },
            ExternalRequest { headers: vec![(header::AUTHORIZATION, HeaderValue::from_static("Bearer t"))], ..get.clone() },
            ExternalRequest { at: Some([192, 0, 2, 1].into()), ..get.clone() },
        ] {
            assert_eq!(redirect(&request, &TlsTrust::default(), "/y"), None);
        }
        let mutual =
            TlsTrust { client_certificate: Some((String::new(), coffer_types::Secret::new(String::new()))), ..TlsTrust::default() };
        assert!(redirect(&get, &mutual, "/y").is_some() && redirect(&get, &mutual, "https://b.example/").is_none());
    }

    #[tokio::test]
    async fn a_loop_of_redirects_ends_and_a_single_call_follows_none() {
        let connector = TestConnector::default();
        connector.listen("idp.example", 80, |mut stream| async move {
            said(&mut stream).await;
            stream.write_all(b"HTTP/1.1 302 Found\r\nlocation: /keys\r\ncontent-length: 0\r\n\r\n").await.unwrap();
        });
        let request = ExternalRequest { url: "http://ann:secret@idp.example/keys".to_owned(), ..ExternalRequest::default() };
        assert_eq!(call_once(&connector, request.clone(), &TlsTrust::default()).await.unwrap().status, 302);
        let error = call(&connector, request, &TlsTrust::default()).await.unwrap_err();
        assert_eq!((error.0.as_str(), connector.called().len()), ("http://idp.example/keys redirects more than 10 times", 12));
    }

    #[tokio::test]
    async fn the_credentials_of_a_url_are_only_in_their_header() {
        let connector = TestConnector::default();
        connector.listen("idp.example", 80, |mut stream| async move {
            let request = said(&mut stream).await;
            assert!(
                request.contains("host: idp.example\r\n") && request.contains("authorization: Basic YW5uOnNlY3JldA==\r\n"),
                "{request}"
            );
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.unwrap();
        });
        let get = async |url: &str| {
            call(&connector, ExternalRequest { url: url.to_owned(), ..ExternalRequest::default() }, &TlsTrust::default()).await
        };
        assert_eq!(get("http://ann:secret@idp.example/keys").await.unwrap().url, "http://idp.example/keys");
        for url in ["ftp://ann:secret@a/", "http://ann:secret@a b/", "http://ann:secret@nobody/", "http://ann:secret/1@a/", "ann:secret@a"]
        {
            let error = get(url).await.unwrap_err().0;
            assert!(!error.contains("secret") && !error.contains("ann"), "{url}: {error}");
        }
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
            ("http://endless/", "endless:80: the response has more than 4194304 bytes"),
            ("http://nobody/", "nobody:80"),
            ("ftp://a/", "must begin with http:// or https://"),
            ("no url", "is no URL"),
        ] {
            let error = call(&connector, asked(url), &TlsTrust::default()).await.unwrap_err();
            assert!(error.0.contains(part), "{url}: {error}");
        }
    }
}
