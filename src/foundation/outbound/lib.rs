//! Connections to other servers: TCP, TLS, proxies, and pooled HTTP. The server and the command line both use them.
//!
//! Not here: whom to trust (`tls`), which proxy the environment names (`types::http_proxy`), redirects and back-off.

mod body;
mod client;
mod dial;
mod networks;
mod proxy;
mod tls_stream;

pub use body::read_body;
pub use client::{ClientSettings, HEADERS_MAX, HttpClient, Route, SendError, USER_AGENT, host_and_port, is_https};
pub use dial::{DialError, Stream, connect, handshake, resolve, secure};
pub use networks::AllowedNetworks;
pub use proxy::HttpProxy;
