//! Sends a request to one address: pooled connections, the time limit, and one redirect.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::request::Builder;
use http::{Request, Response, Uri, header};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use parking_lot::Mutex;

use super::{Client, is_redirect};
use crate::call::ProxiedResponse;
use crate::call_error::{CallError, unreachable};
use crate::failure::Failure;
use crate::sites::SiteRequest;
use crate::{route, tls};
use coffer_outbound::{AllowedNetworks, ClientSettings, HttpClient, HttpProxy, Route, SendError};
use coffer_types::Secret;
use coffer_types::http_proxy::proxy_for;

/// Largest response that is read into memory.
const RESPONSE_BYTES_MAX: usize = 128 * 1024 * 1024;
/// One for each concurrent request of a proxy. With fewer, it would keep opening connections under load.
const IDLE_CONNECTIONS_MAX: usize = 512;
/// Shorter than the idle timeouts of common load balancers.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
const USER_AGENT: &str = concat!("coffer/", env!("CARGO_PKG_VERSION"));
const TIMED_OUT: &str = "context deadline exceeded (the request may still be running at the server)";

pub(super) type RequestBody = UnsyncBoxBody<Bytes, io::Error>;
pub(super) type Pool = HttpClient<RequestBody>;

/// Connection pools by address, each with the number of removed sites that its TLS settings have.
#[derive(Default)]
pub(super) struct Pools(Mutex<HashMap<String, (Pool, usize)>>);

/// Sends a request with `body`, and returns the head of the response.
pub(super) async fn send(pool: &Pool, request: Builder, body: RequestBody) -> Result<Response<Incoming>, SendError> {
    pool.send(request.body(body).map_err(|error| SendError::broken(&error))?).await
}

pub(super) fn body_of(bytes: Bytes) -> RequestBody {
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

pub(super) async fn read_body(response: Response<Incoming>) -> Result<Response<Vec<u8>>, SendError> {
    Ok(coffer_outbound::read_body(response, RESPONSE_BYTES_MAX).await?.map(Vec::from))
}

impl Client {
    /// Reads `path` at this client's address, without a token; `None` without a response.
    pub(crate) async fn probe(self, path: &str, timeout: Duration) -> Option<ProxiedResponse> {
        let headers = vec![("X-Vault-Request".to_owned(), "true".to_owned())];
        let request = SiteRequest { method: "GET".to_owned(), path: format!("/v1/{path}"), headers, body: Bytes::new() };
        self.with_token(None).send_within(&request, timeout).await.ok()
    }

    pub(crate) async fn send_to_address(&self, request: &SiteRequest) -> Result<ProxiedResponse, CallError> {
        self.send_within(request, self.connection.timeout).await
    }

    async fn send_within(&self, request: &SiteRequest, timeout: Duration) -> Result<ProxiedResponse, CallError> {
        let SiteRequest { method, path, headers, body } = request;
        let exchange = |pool: Pool, mut request: Builder| async move {
            // Some gateways reject a write without this header.
            if body.is_empty() && matches!(method.as_str(), "POST" | "PUT" | "PATCH") {
                request = request.header(header::CONTENT_LENGTH, 0);
            }
            let response = async { read_body(send(&pool, request, body_of(body.clone())).await?).await };
            tokio::time::timeout(timeout, response).await.unwrap_or_else(|_| Err(SendError::Broken(TIMED_OUT.to_owned())))
        };
        let response = self.follow(method, format!("{}{path}", self.connection.address), headers, exchange).await?;
        let headers = response.headers().iter().map(|(name, value)| (name.as_str().to_owned(), value.as_bytes().to_vec())).collect();
        Ok(ProxiedResponse { status: response.status().as_u16(), headers, body: response.into_body() })
    }

    /// Sends a request with `exchange`, and follows one redirect.
    pub(super) async fn follow<T, F: Future<Output = Result<Response<T>, SendError>>>(
        &self,
        method: &str,
        mut url: String,
        headers: &[(String, String)],
        exchange: impl Fn(Pool, Builder) -> F,
    ) -> Result<Response<T>, CallError> {
        let mut pool = self.pool()?;
        let mut may_follow = !self.connection.ignores_redirects;
        loop {
            if let Some(limit) = &self.connection.rate_limit {
                tokio::time::sleep(limit.reserve(Instant::now())).await;
            }
            let response = exchange(pool.clone(), self.request(method, &url, headers)).await;
            let response = response.map_err(|error| unreachable(pool.route(), method, &url, &error))?;
            let location = response.headers().get(header::LOCATION).and_then(|value| value.to_str().ok());
            let Some(location) = location.filter(|_| may_follow && is_redirect(response.status().as_u16())) else { return Ok(response) };
            url = self.redirect_target(&url, location)?;
            pool = self.new_pool(&url)?;
            may_follow = false;
        }
    }

    /// A redirect never leads from TLS to plain HTTP, or to another protocol.
    fn redirect_target(&self, url: &str, location: &str) -> Result<String, CallError> {
        let origin = if self.socket_of(url).is_some() { self.connection.address.clone() } else { route::origin(url) };
        let target = if location.starts_with('/') { format!("{origin}{location}") } else { location.to_owned() };
        let is_downgrade =
            !target.starts_with("https://") && (url.starts_with("https://") || !self.http_url(&target).starts_with("http://"));
        if is_downgrade {
            return Err(CallError::Unreachable(format!("redirect would cause protocol downgrade: {target}")));
        }
        Ok(target)
    }

    fn request(&self, method: &str, url: &str, headers: &[(String, String)]) -> Builder {
        // A gateway needs the configured headers in probes and forwarded requests too.
        let is_missing = |name: &str| {
            !name.to_lowercase().starts_with("x-vault-") && !headers.iter().any(|(present, _)| present.eq_ignore_ascii_case(name))
        };
        let missing = self.connection.headers.iter().filter(|(name, _)| is_missing(name));
        let mut request = Request::builder().method(method).uri(self.http_url(url));
        for (name, value) in headers.iter().chain(missing) {
            request = request.header(name, value);
        }
        let defaults =
            [(header::USER_AGENT, Some(USER_AGENT)), (header::AUTHORIZATION, self.credentials_for(url).map(|text| &**text.expose()))];
        for (name, value) in defaults {
            if let Some(value) = value.filter(|_| request.headers_ref().is_some_and(|present| !present.contains_key(&name))) {
                request = request.header(name, value);
            }
        }
        match &self.token {
            Some(token) => request.header("X-Vault-Token", token.expose()),
            None => request,
        }
    }

    /// The credentials of the address. Only its own server gets them.
    fn credentials_for(&self, url: &str) -> Option<&Secret<String>> {
        self.connection.credentials.as_ref().filter(|_| route::origin(url) == route::origin(&self.connection.address))
    }

    /// Returns the pool of this client's address.
    pub(super) fn pool(&self) -> Result<Pool, CallError> {
        let address = &self.connection.address;
        let mut pools = self.pools.0.lock();
        // A new pool also ends the open connections and TLS sessions of a removed site.
        let removals = self.connection.removals.count();
        if let Some((pool, _)) = pools.get(address).filter(|(_, known)| *known == removals) {
            return Ok(pool.clone());
        }
        let pool = self.new_pool(address)?;
        pools.insert(address.clone(), (pool.clone(), removals));
        Ok(pool)
    }

    fn new_pool(&self, url: &str) -> Result<Pool, CallError> {
        Ok(Pool::new(ClientSettings {
            route: self.route_to(url).map_err(|text| CallError::Local(Failure::local(text)))?,
            tls: tls::settings(&self.connection, &self.http_url(url)).map_err(CallError::Local)?.map(Arc::new),
            server_name: self.connection.server_name.clone().unwrap_or_default(),
            connect_timeout: self.connection.timeout,
            idle_timeout: IDLE_TIMEOUT,
            networks: AllowedNetworks::All,
            idle_max: if self.connection.closes_idle { 0 } else { IDLE_CONNECTIONS_MAX },
        }))
    }

    fn route_to(&self, url: &str) -> Result<Route, String> {
        if let Some(path) = self.socket_of(url) {
            return Ok(Route::Socket(path.to_owned()));
        }
        let url: Uri = url.parse().map_err(|error| format!("address {url:?}: {error}"))?;
        let Some((variable, value)) = self.connection.proxy.clone().or_else(|| proxy_for(&url, &|name| std::env::var(name).ok())) else {
            return Ok(Route::Direct);
        };
        HttpProxy::parse(variable, &value, || tls::config(&self.connection).map_err(|failure| failure.text)).map(Route::Proxy)
    }
}
