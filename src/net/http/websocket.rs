//! WebSocket connections (RFC 6455): a client that requests one receives each line of a streamed body as a message.

use std::time::Duration;

use futures::{SinkExt, StreamExt};
use http::header::{CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, UPGRADE};
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

use coffer_sdk::ChunkStream;

/// Largest message from a client, in bytes. Clients only send control messages.
const MESSAGE_BYTES_MAX: usize = 4096;
/// Time after which a client that accepts no data is disconnected.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);

/// A client's request to replace HTTP by WebSocket messages.
pub struct WebSocketUpgrade {
    connection: OnUpgrade,
    accept: String,
}

impl WebSocketUpgrade {
    /// Returns the upgrade that `request` asks for; `None` for plain HTTP.
    pub fn of(request: &mut http::Request<Incoming>) -> Option<Self> {
        let is_websocket = request.headers().get(UPGRADE).is_some_and(|name| name.as_bytes().eq_ignore_ascii_case(b"websocket"));
        let accept = request.headers().get(SEC_WEBSOCKET_KEY).map(|key| derive_accept_key(key.as_bytes()))?;
        is_websocket.then(|| Self { connection: hyper::upgrade::on(request), accept })
    }

    /// Returns the head of the response, and sends `lines` once the client has received it. `held` is dropped with the connection.
    pub fn start(self, lines: ChunkStream, held: impl Send + 'static) -> http::Response<()> {
        let connection = self.connection;
        tokio::spawn(async move {
            let _held = held;
            match connection.await {
                Ok(upgraded) => send(TokioIo::new(upgraded), lines).await,
                Err(error) => tracing::debug!(%error, "a WebSocket connection failed"),
            }
        });
        let mut response = http::Response::new(());
        *response.status_mut() = http::StatusCode::SWITCHING_PROTOCOLS;
        let headers = response.headers_mut();
        headers.insert(CONNECTION, http::HeaderValue::from_static("Upgrade"));
        headers.insert(UPGRADE, http::HeaderValue::from_static("websocket"));
        if let Ok(accept) = self.accept.try_into() {
            headers.insert(SEC_WEBSOCKET_ACCEPT, accept);
        }
        response
    }
}

/// Sends each line as a message until the lines end or the client disconnects.
async fn send(stream: impl tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin, mut lines: ChunkStream) {
    let config = WebSocketConfig::default().max_message_size(Some(MESSAGE_BYTES_MAX)).max_frame_size(Some(MESSAGE_BYTES_MAX));
    // The default buffers take a quarter of a megabyte for each client.
    let config = config.read_buffer_size(MESSAGE_BYTES_MAX).write_buffer_size(0);
    let mut socket = WebSocketStream::from_raw_socket(stream, Role::Server, Some(config)).await;
    loop {
        tokio::select! {
            line = lines.next() => {
                let Some(Ok(line)) = line else { break };
                let text = String::from_utf8_lossy(&line).trim_end().to_owned();
                if !matches!(timeout(SEND_TIMEOUT, socket.send(Message::text(text))).await, Ok(Ok(()))) {
                    return;
                }
            }
            // Reading also answers pings.
            received = socket.next() => match received {
                Some(Ok(message)) if !message.is_close() => {}
                _ => return,
            }
        }
    }
    // The client may be gone.
    let _ = timeout(SEND_TIMEOUT, socket.close(None)).await;
}
