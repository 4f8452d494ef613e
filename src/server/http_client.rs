//! HTTP clients for external servers, each with a pool of connections. Requests share a client only if they have the same TLS settings.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Uri;
use http_body_util::Full;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::connector::{CONNECT_MAX, config, tls_error};
use coffer_outbound::{ClientSettings, HttpProxy, Route, SendError};
use coffer_sdk::external::{ExternalError, HttpRequest, HttpResponse, TlsTrust, host_and_port, request_error};
use coffer_types::http_proxy::proxy_for;

/// Shorter than the idle timeouts of common load balancers.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
const IDLE_PER_HOST_MAX: usize = 16;
/// The next client reads the system's authorities again.
const CLIENT_LIFETIME: Duration = Duration::from_secs(300);
const CLIENTS_MAX: usize = 256;

type HttpClient = coffer_outbound::HttpClient<Full<Bytes>>;

/// The settings that the requests of one client share.
#[derive(PartialEq, Eq, Hash)]
struct ClientKey {
    trust: blake3::Hash,
    is_https: bool,
    /// Name and value of the variable.
    proxy: Option<(&'static str, String)>,
}

/// Clients with their creation times.
#[derive(Default)]
pub(super) struct HttpClients(Mutex<HashMap<ClientKey, (Instant, HttpClient)>>);

impl HttpClients {
    pub(super) async fn send(&self, request: HttpRequest, trust: &TlsTrust) -> Result<HttpResponse, ExternalError> {
        let url = request.uri().clone();
        self.client(&url, trust)?.send(request).await.map_err(|error| match error {
            SendError::Dial(error) => ExternalError::new(error),
            SendError::Broken(reason) => request_error(&url, &reason),
        })
    }

    fn client(&self, url: &Uri, trust: &TlsTrust) -> Result<HttpClient, ExternalError> {
        let proxy = proxy_for(url, &|name| std::env::var(name).ok());
        let key = ClientKey { trust: hash(trust), is_https: url.scheme_str() == Some("https"), proxy };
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

fn settings(key: &ClientKey, url: &Uri, trust: &TlsTrust) -> Result<ClientSettings, ExternalError> {
    let proxy = key.proxy.as_ref().map(|(variable, value)| HttpProxy::parse(variable, value, || config(&TlsTrust::default())));
    // A system without authorities can still call servers without TLS.
    let tls = key.is_https.then(|| config(trust)).transpose().map_err(|error| tls_error(&host_and_port(url).0, &error))?;
    Ok(ClientSettings {
        route: proxy.transpose().map_err(ExternalError)?.map_or(Route::Direct, Route::Proxy),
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
mod tests {
    use std::convert::Infallible;
    use std::net::SocketAddr;

    use hyper::server::conn::http1;
    use hyper::service::service_fn;
    use hyper_util::rt::TokioIo;
    use tokio::net::TcpListener;

    use super::*;
    use crate::server::connector::Network;
    use coffer_sdk::external::{ExternalRequest, call_once};

    /// Starts a server that responds with the address of its client.
    async fn start_server() -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((stream, client)) = listener.accept().await {
                let respond = move |_| async move { Ok::<_, Infallible>(http::Response::new(client.to_string())) };
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service_fn(respond)));
            }
        });
        address
    }

    #[tokio::test]
    async fn a_connection_is_reused_only_with_the_same_settings_and_without_a_pinned_address() {
        let (network, server) = (Network::default(), start_server().await);
        let client_address = async |trust: &TlsTrust, at| {
            let request = ExternalRequest { url: format!("http://{server}/"), at, ..ExternalRequest::default() };
            let body = call_once(&network, request, trust).await.unwrap().body;
            // The connection returns to the pool in a task of its own.
            tokio::time::sleep(Duration::from_millis(20)).await;
            body
        };
        let (usual, insecure) = (TlsTrust::default(), TlsTrust { insecure_skip_verify: true, ..TlsTrust::default() });
        let first = client_address(&usual, None).await;
        assert_eq!(client_address(&usual, None).await, first);
        assert_ne!(client_address(&insecure, None).await, first);
        assert_ne!(client_address(&usual, Some(server.ip())).await, first);
    }
}
