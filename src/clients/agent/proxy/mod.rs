//! API proxy: forwards client requests, with the agent's token if configured, and caches responses with leases.
//!
//! Reading order: `listener` (sockets), this file (one request), `cache`, `keeper` (renewals), `agent_api` (the agent's own endpoints).

mod agent_api;
mod cache;
mod keeper;
mod listener;
mod tls;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

pub use self::cache::Cache;
pub use self::keeper::run as keep_cache;
pub use self::listener::BoundListener;

use super::auth::{TokenRejectionNotifier, TokenWatch};
use super::config::TokenUse;
use super::lifetime::random_fraction;
use super::{describe, metrics};
use coffer_cli::decisions::SiteRequest;
use coffer_cli::{CallError, Client, ProxiedResponse};
use coffer_types::Secret;

/// Headers of one connection, which are not forwarded.
const HOP_BY_HOP: &[&str] = &[
    "connection",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "expect",
    "host",
    "content-length",
    "accept-encoding",
    "x-vault-token",
];

const NAMESPACE_HEADER: &str = "x-vault-namespace";

/// Namespace that precedes the namespace of each client request, if `prepend_configured_namespace` is set.
#[derive(Clone, Debug, Default)]
pub struct NamespacePrefix(pub Option<String>);

impl NamespacePrefix {
    /// Returns the namespace for the server, given that of the client.
    fn join(&self, namespace: &str) -> String {
        let path = format!("{}/{}", self.0.as_deref().unwrap_or_default(), namespace.trim_matches('/'));
        path.trim_matches('/').to_owned()
    }

    /// Returns the headers of `request` for the server.
    fn headers(&self, request: &ProxyRequest) -> Vec<(String, String)> {
        let mut headers = request.headers.clone();
        if self.0.is_some() {
            headers.retain(|(name, _)| name != NAMESPACE_HEADER);
            headers.push((NAMESPACE_HEADER.to_owned(), self.join(request.header(NAMESPACE_HEADER).unwrap_or_default())));
        }
        headers
    }
}

/// State that all listeners share.
pub struct Proxy {
    /// Client for the server, without a token.
    pub client: Client,
    /// Namespace below which all requests run.
    pub namespace_prefix: NamespacePrefix,
    /// Which token to forward.
    pub token_use: TokenUse,
    /// The agent's token, if it has auto-auth.
    pub sessions: Option<TokenWatch>,
    /// Notified when the server refuses the agent's token.
    pub doubts: TokenRejectionNotifier,
    /// The cache, if it is enabled.
    pub cache: Option<Arc<Cache>>,
    /// Most retries of a request.
    pub retries: u32,
    /// Stops the agent.
    pub quit: CancellationToken,
}

/// A complete request.
#[derive(Clone, Debug)]
pub struct ProxyRequest {
    method: Method,
    /// With the query.
    path: String,
    headers: Vec<(String, String)>,
    token: Option<Secret<String>>,
    body: Bytes,
}

impl ProxyRequest {
    fn new(method: Method, path: String, headers: &HeaderMap, body: Bytes) -> Self {
        let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let bearer = text("authorization").and_then(|value| value.strip_prefix("Bearer "));
        let token =
            text("x-vault-token").or(bearer).map(str::trim).filter(|token| !token.is_empty()).map(|token| Secret::new(token.to_owned()));
        let is_dropped = |name: &str| HOP_BY_HOP.contains(&name) || (name == "authorization" && bearer.is_some());
        let pair =
            |(name, value): (&http::HeaderName, &http::HeaderValue)| Some((name.as_str().to_owned(), value.to_str().ok()?.to_owned()));
        let headers = headers.iter().filter(|(name, _)| !is_dropped(name.as_str())).filter_map(pair).collect();
        Self { method, path, headers, token, body }
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(header, _)| header == name).map(|(_, value)| value.as_str())
    }

    /// Returns whether the request only reads, so that a retry is always safe.
    fn only_reads(&self) -> bool {
        matches!(self.method.as_str(), "GET" | "HEAD" | "LIST" | "OPTIONS")
    }
}

impl Proxy {
    /// Handles a client request.
    async fn serve(self: Arc<Self>, mut request: ProxyRequest) -> ProxiedResponse {
        let own = self.sessions.as_ref().and_then(|sessions| sessions.borrow().clone()).map(|session| session.token.clone());
        let is_own = match self.token_use {
            TokenUse::Client => false,
            TokenUse::Fallback => request.token.is_none(),
            TokenUse::Force => true,
        };
        if is_own {
            if own.is_none() {
                return failure(StatusCode::SERVICE_UNAVAILABLE, "the agent has no token yet: it is still logging in");
            }
            request.token = own.clone();
        }
        let key = self.cache.as_ref().map(|_| cache::key(&request));
        let mut _first = None;
        if let Some((cache, key)) = self.cache.as_ref().zip(key) {
            if cache.find(&key).is_none() {
                _first = cache.join_single_flight(key).await;
            }
            if let Some(response) = cache.find(&key) {
                metrics::count(metrics::CACHE_HIT);
                return response;
            }
            metrics::count(metrics::CACHE_MISS);
        }
        let response = match self.pass(&request).await {
            Ok(response) => response,
            Err(error) => {
                metrics::count(metrics::PROXY_ERROR);
                tracing::warn!(reason = describe(&error), "failed to forward a request");
                return failure(StatusCode::BAD_GATEWAY, &format!("failed to connect to the server: {}", describe(&error)));
            }
        };
        metrics::count(if response.status < 400 { metrics::PROXY_SUCCESS } else { metrics::PROXY_CLIENT_ERROR });
        if response.status == 403 && is_own {
            self.doubts.notify();
        }
        let Some((cache, key)) = self.cache.as_ref().zip(key) else { return response };
        cache.evict_ended_by(&request, response.status);
        let is_kept = cache.keep(key, &request, &response, own.as_ref());
        if is_kept { marked(response, "MISS", 0) } else { response }
    }

    /// Forwards the request, with retries where they are safe.
    async fn pass(&self, request: &ProxyRequest) -> Result<ProxiedResponse, CallError> {
        let client = self.client.clone().with_token(request.token.clone());
        let mut tries = 0;
        loop {
            let (method, path, headers) = (request.method.to_string(), request.path.clone(), self.namespace_prefix.headers(request));
            let response = client.forward(SiteRequest { method, path, headers, body: request.body.clone() }).await;
            let may_help = match &response {
                Ok(response) => matches!(response.status, 412 | 503) || (request.only_reads() && matches!(response.status, 502 | 504)),
                Err(error) => request.only_reads() && matches!(error, CallError::Unreachable(_)),
            };
            // Health endpoints use error statuses for the state of the server.
            let is_probe = request.path.starts_with("/v1/sys/health") || request.path.starts_with("/v1/sys/seal-status");
            if !may_help || is_probe || tries >= self.retries || self.client.fails_over() {
                return response;
            }
            tries += 1;
            tokio::time::sleep(Duration::from_secs(1).mul_f64(1.0 + random_fraction() / 2.0)).await;
        }
    }
}

/// Builds an error response in Vault's format.
fn failure(status: StatusCode, text: &str) -> ProxiedResponse {
    response(status, &json!({ "errors": [text] }))
}

fn response(status: StatusCode, body: &Value) -> ProxiedResponse {
    let headers = vec![("content-type".to_owned(), b"application/json".to_vec()), ("cache-control".to_owned(), b"no-store".to_vec())];
    ProxiedResponse { status: status.as_u16(), headers, body: format!("{body}\n").into_bytes() }
}

/// Adds the cache headers to a response.
fn marked(mut response: ProxiedResponse, state: &str, age: u64) -> ProxiedResponse {
    response.headers.push(("x-cache".to_owned(), state.as_bytes().to_vec()));
    if state == "HIT" {
        response.headers.push(("age".to_owned(), age.to_string().into_bytes()));
    }
    response
}

#[cfg(test)]
mod tests;
