//! Subscription to the events of a server, over a WebSocket. The connection is direct, without an HTTP proxy.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream, ToSocketAddrs};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use rustls::{ClientConnection, StreamOwned};
use rustls_pki_types::ServerName;
use serde_json::Value;
use tungstenite::client::IntoClientRequest;
use tungstenite::handshake::HandshakeError;
use tungstenite::http::{HeaderName, HeaderValue, Response};
use tungstenite::protocol::WebSocketConfig;
use tungstenite::{Error, Message, WebSocket};
use url::Url;

use crate::call::ApiCall;
use crate::client::Client;
use crate::socket;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Silence after which the client sends a ping, and the timeout of the response. Pings also keep load balancers from closing the connection.
const SILENCE_MAX: Duration = Duration::from_secs(25);
/// Largest event, in bytes.
const EVENT_BYTES_MAX: usize = 1024 * 1024;

/// A plain or encrypted connection.
trait Stream: Read + Write + Send {}
impl<S: Read + Write + Send> Stream for S {}

/// Error of a subscription.
#[derive(Debug, thiserror::Error)]
pub enum SubscribeError {
    /// The server responded without starting a WebSocket.
    #[error("the server returned status {status}: {errors}")]
    Refused {
        /// HTTP status.
        status: u16,
        /// Texts of the server.
        errors: String,
        /// Address of a redirect.
        location: Option<String>,
    },
    /// The connection could not be opened, or broke.
    #[error("{0}")]
    Connection(String),
}

fn broken(error: impl ToString) -> SubscribeError {
    SubscribeError::Connection(error.to_string())
}

/// Closes a subscription when it is dropped, which ends a read on another thread.
#[derive(Debug)]
pub struct CloseGuard(TcpStream);

impl Drop for CloseGuard {
    fn drop(&mut self) {
        // The connection may be closed already.
        let _ = self.0.shutdown(Shutdown::Both);
    }
}

/// Behind a load balancer, each redirect may lead to another standby.
const REDIRECTS_MAX: usize = 30;

/// Events of a subscription.
pub struct EventStream(WebSocket<Box<dyn Stream>>);

impl EventStream {
    /// Subscribes with `call`. Follows the redirects of standbys, but never from TLS to plain HTTP.
    ///
    /// # Errors
    /// If the server refuses, or cannot be reached.
    pub fn open(client: &Client, call: &ApiCall) -> Result<(Self, CloseGuard), SubscribeError> {
        let client = &client.at_preferred_site();
        let mut url = client.url(call);
        for _ in 0..REDIRECTS_MAX {
            match connect(client, call, &url) {
                Err(SubscribeError::Refused { location: Some(to), .. }) if url.starts_with("https://") && !to.starts_with("https://") => {
                    return Err(broken(format!("redirect would cause protocol downgrade: {to}")));
                }
                Err(SubscribeError::Refused { location: Some(to), .. }) => url = to,
                connected => return connected,
            }
        }
        connect(client, call, &url)
    }

    /// Waits for the next event, which is JSON. Returns `None` once the server has ended the subscription.
    ///
    /// # Errors
    /// If the connection breaks, or the server does not respond to a ping.
    pub fn next_event(&mut self) -> Result<Option<String>, SubscribeError> {
        let mut awaits_pong = false;
        loop {
            match self.0.read() {
                Ok(Message::Text(event)) => return Ok(Some(event.trim_end().to_owned())),
                Ok(Message::Close(_)) | Err(Error::ConnectionClosed) => return Ok(None),
                Ok(_) => awaits_pong = false,
                Err(Error::Io(error)) if error.kind() == ErrorKind::Interrupted => {}
                Err(Error::Io(error)) if error.kind() == ErrorKind::WouldBlock && !awaits_pong => {
                    self.0.send(Message::Ping(Vec::new().into())).map_err(broken)?;
                    awaits_pong = true;
                }
                Err(Error::Io(error)) if error.kind() == ErrorKind::WouldBlock => return Err(broken("the server does not respond")),
                Err(error) => return Err(broken(error)),
            }
        }
    }
}

fn connect(client: &Client, call: &ApiCall, url: &str) -> Result<(EventStream, CloseGuard), SubscribeError> {
    let socket = client.socket_of(url);
    let url = &client.http_url(url);
    let parsed = Url::parse(url).map_err(broken)?;
    let host = parsed.host_str().ok_or_else(|| broken("the address has no host"))?.trim_matches(['[', ']']);
    let connected = match socket {
        // Reads, writes, timeouts and the shutdown are the same calls for both kinds of socket.
        Some(path) => socket::connect(path).map(|stream| OwnedFd::from(stream).into()),
        None => open_socket(host, parsed.port_or_known_default().unwrap_or(443)),
    };
    let tcp = connected.map_err(broken)?;
    tcp.set_read_timeout(Some(SILENCE_MAX)).and_then(|()| tcp.set_write_timeout(Some(SILENCE_MAX))).map_err(broken)?;
    let guard = CloseGuard(tcp.try_clone().map_err(broken)?);
    let stream: Box<dyn Stream> = match client.tls(url).map_err(|failure| broken(failure.text))? {
        None => Box::new(tcp),
        Some(config) => {
            let name = ServerName::try_from(client.server_name().unwrap_or(host).trim_matches(['[', ']']).to_owned()).map_err(broken)?;
            Box::new(StreamOwned::new(ClientConnection::new(Arc::new(config), name).map_err(broken)?, tcp))
        }
    };
    // `http` becomes `ws`, and `https` becomes `wss`.
    let mut request = url.replacen("http", "ws", 1).into_client_request().map_err(broken)?;
    for (name, value) in client.authorized_headers(call) {
        let value = HeaderValue::try_from(value.expose().as_str()).map_err(broken)?;
        request.headers_mut().insert(HeaderName::try_from(name).map_err(broken)?, value);
    }
    let config = WebSocketConfig::default().max_message_size(Some(EVENT_BYTES_MAX)).max_frame_size(Some(EVENT_BYTES_MAX));
    match tungstenite::client::client_with_config(request, stream, Some(config)) {
        Ok((socket, _)) => Ok((EventStream(socket), guard)),
        Err(HandshakeError::Failure(Error::Http(response))) => Err(refusal(&response)),
        Err(HandshakeError::Failure(error)) => Err(broken(error)),
        Err(HandshakeError::Interrupted(_)) => Err(broken("the server does not respond")),
    }
}

/// Connects to the first address of `host` that responds.
fn open_socket(host: &str, port: u16) -> std::io::Result<TcpStream> {
    let mut connected = Err(ErrorKind::AddrNotAvailable.into());
    for address in (host, port).to_socket_addrs()? {
        connected = connected.or_else(|_: std::io::Error| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT));
    }
    connected
}

fn refusal(response: &Response<Option<Vec<u8>>>) -> SubscribeError {
    let location = response.headers().get("location").and_then(|to| to.to_str().ok()).filter(|_| response.status().is_redirection());
    let body: Value = serde_json::from_slice(response.body().as_deref().unwrap_or_default()).unwrap_or_default();
    let errors: Vec<&str> = body["errors"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    SubscribeError::Refused { status: response.status().as_u16(), errors: errors.join("; "), location: location.map(with_http_scheme) }
}

/// Replaces `ws` with `http`, and `wss` with `https`.
fn with_http_scheme(url: &str) -> String {
    url.strip_prefix("ws").map_or_else(|| url.to_owned(), |rest| format!("http{rest}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_may_have_the_scheme_of_a_websocket() {
        for (sent, expected) in [("wss://a/v1", "https://a/v1"), ("ws://a/v1", "http://a/v1"), ("https://a/v1", "https://a/v1")] {
            let error = refusal(&Response::builder().status(307).header("location", sent).body(None).unwrap());
            assert!(matches!(&error, SubscribeError::Refused { location: Some(to), .. } if to == expected), "{error:?}");
        }
    }
}
