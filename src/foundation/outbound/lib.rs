//! Connections to other servers: TCP, TLS, proxies, and pooled HTTP. The server and the command line both use them.
//!
//! Not here: whom to trust (`tls`), which proxy the environment names (`types::http_proxy`), redirects and retries.

mod client;
mod dial;
mod proxy;

pub use client::{ClientSettings, HttpClient, Route, SendError};
pub use dial::{DialError, connect, handshake, resolve};
pub use proxy::HttpProxy;
