//! HTTP clients for external servers, each with a pool of connections. Requests share a client only if they have the same TLS settings and
//! allowed networks.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Response, Uri, header};
use http_body_util::Full;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::connector::{CONNECT_MAX, config, tls_error};
use coffer_outbound::{AllowedNetworks, ClientSettings, HttpProxy, Route, SendError, host_and_port, is_https, read_body};
use coffer_sdk::external::{ExternalError, HttpRequest, HttpResponse, Idempotent, TlsTrust, request_error};
use coffer_types::http_proxy::proxy_for;

/// Shorter than the idle timeouts of common load balancers.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Covers the concurrent transfers of secrets sync.
const IDLE_PER_HOST_MAX: usize = 32;
/// The next client reads the system's authorities again.
const CLIENT_LIFETIME: Duration = Duration::from_secs(300);
const CLIENTS_MAX: usize = 256;

type HttpClient = coffer_outbound::HttpClient<Full<Bytes>>;

/// The settings that the requests of one client share.
#[derive(PartialEq, Eq, Hash)]
struct ClientKey {
    trust: blake3::Hash,
    networks: AllowedNetworks,
    is_https: bool,
    /// Name and value of the variable.
    proxy: Option<(&'static str, String)>,
}

/// Clients with their creation times.
#[derive(Default)]
pub(super) struct HttpClients(Mutex<HashMap<ClientKey, (Instant, HttpClient)>>);

impl HttpClients {
    pub(super) async fn send(
        &self,
        request: HttpRequest,
        trust: &TlsTrust,
        networks: &AllowedNetworks,
    ) -> Result<HttpResponse, ExternalError> {
        let url = request.uri().clone();
        let client = self.client(&url, trust, networks)?;
        let result = match request.extensions().get() {
            Some(Idempotent) => client.send_idempotent(request).await,
            None => client.send(request).await,
        };
        result.map_err(|error| match error {
            SendError::Dial(error) => ExternalError::new(error),
            SendError::Broken(reason) => request_error(&url, &reason),
        })
    }

    fn client(&self, url: &Uri, trust: &TlsTrust, networks: &AllowedNetworks) -> Result<HttpClient, ExternalError> {
        let proxy = proxy_for(url, &|name| std::env::var(name).ok());
        let key = ClientKey { trust: hash(trust), networks: networks.clone(), is_https: is_https(url), proxy };
        let mut clients = self.0.lock();
        clients.retain(|_, (created, _)| created.elapsed() < CLIENT_LIFETIME);
        if let Some((_, client)) = clients.get(&key) {
            return Ok(client.clone());
        }
        let client = HttpClient::new(settings(&key, url, trust)?);
        if clients.len() < CLIENTS_MAX {
            clients.insert(key, (Instant::now(), client.clone()));
        }
        Ok(client)
    }
}

/// Sends one request on a connection of its own, and reads a response of at most `bytes_max` within `limit`.
pub(super) async fn exchange(
    settings: ClientSettings,
    mut request: HttpRequest,
    bytes_max: usize,
    limit: Duration,
) -> Result<Response<Bytes>, SendError> {
    request.headers_mut().insert(header::USER_AGENT, header::HeaderValue::from_static(coffer_outbound::USER_AGENT));
    let response = async { read_body(HttpClient::new(settings).send(request).await?, bytes_max).await };
    tokio::time::timeout(limit, response)
        .await
        .unwrap_or_else(|_| Err(SendError::Broken(format!("no response within {} s", limit.as_secs()))))
}

fn settings(key: &ClientKey, url: &Uri, trust: &TlsTrust) -> Result<ClientSettings, ExternalError> {
    let proxy = key.proxy.as_ref().map(|(variable, value)| HttpProxy::parse(variable, value, || config(&TlsTrust::default())));
    // A system without authorities can still call servers without TLS.
    let tls = key.is_https.then(|| config(trust)).transpose().map_err(|error| tls_error(host_and_port(url).0, &error))?;
    Ok(ClientSettings {
        route: proxy.transpose().map_err(ExternalError)?.map_or(Route::Direct, Route::Proxy),
        networks: key.networks.clone(),
        tls: tls.map(Arc::new),
        server_name: trust.name.clone(),
        connect_timeout: CONNECT_MAX,
        idle_timeout: IDLE_TIMEOUT,
        idle_max: IDLE_PER_HOST_MAX,
    })
}

fn hash(trust: &TlsTrust) -> blake3::Hash {
    let TlsTrust { authorities, client_certificate, name, insecure_skip_verify, versions } = trust;
    let (chain, key) = client_certificate.as_ref().map_or(("", ""), |(chain, key)| (chain.as_str(), key.expose().as_str()));
    let mut hasher = blake3::Hasher::new();
    for text in [authorities.as_str(), chain, key, name.as_str()] {
        hasher.update(&text.len().to_be_bytes()).update(text.as_bytes());
    }
    hasher.update(&[u8::from(*insecure_skip_verify), *versions as u8]).finalize()
}

#[cfg(test)]
mod tests;
