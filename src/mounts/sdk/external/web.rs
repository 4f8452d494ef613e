//! In-memory web servers for tests. A handler returns a status, and JSON or plain text.

use std::convert::Infallible;
use std::sync::Arc;

use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response, header};
use hyper_util::rt::TokioIo;
use serde_json::Value;

use super::TestConnector;

/// Recorded HTTP request.
pub struct RecordedRequest {
    /// HTTP method, such as `GET`.
    pub method: String,
    /// Path with the query.
    pub path: String,
    /// Value of the `Authorization` header, or empty.
    pub authorization: String,
    /// All headers.
    pub headers: HeaderMap,
    /// Complete body.
    pub body: String,
}

/// Serves requests to `host` with `answer`.
pub fn serve(connector: &TestConnector, host: &str, port: u16, answer: impl Fn(&RecordedRequest) -> (u16, Value) + Send + Sync + 'static) {
    serve_with_headers(connector, host, port, move |request| (answer(request), HeaderMap::new()));
}

/// Serves requests to `host` with `answer`, which also returns the headers of the response.
pub fn serve_with_headers(
    connector: &TestConnector,
    host: &str,
    port: u16,
    answer: impl Fn(&RecordedRequest) -> ((u16, Value), HeaderMap) + Send + Sync + 'static,
) {
    let answer = Arc::new(answer);
    connector.listen(host, port, move |stream| {
        let answer = answer.clone();
        async move {
            let service = service_fn(|request: Request<Incoming>| {
                let answer = answer.clone();
                async move {
                    let head = |name| request.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default().to_owned();
                    let (method, path) = (request.method().to_string(), request.uri().to_string());
                    let (authorization, headers) = (head(header::AUTHORIZATION), request.headers().clone());
                    let body = request.into_body().collect().await.unwrap().to_bytes();
                    let body = String::from_utf8(body.to_vec()).unwrap();
                    let ((status, said), headers) = answer(&RecordedRequest { method, path, authorization, headers, body });
                    let said = if let Value::String(text) = said { text } else { said.to_string() };
                    let mut response = Response::builder().status(status).body(Full::new(Bytes::from(said))).unwrap();
                    *response.headers_mut() = headers;
                    Ok::<_, Infallible>(response)
                }
            });
            let _ = hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service).await;
        }
    });
}
