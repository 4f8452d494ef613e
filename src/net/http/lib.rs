//! The HTTP API at its edge: bytes in, an [`sdk::Request`](coffer_sdk::Request), a response, bytes out.
//!
//! Every request, from a client or from another node, becomes a `RawRequest` and goes through `Api::respond`. Node-local endpoints are
//! served first (`node_local`), then a standby forwards the rest (`forward`), and the active node parses and serves.
//!
//! Not here: authorization (`core`), the cluster's port (`cluster`).

mod admission;
mod body_budget;
mod client_certs;
mod connection_limit;
mod cors;
mod custom_headers;
mod detach;
mod form;
mod forward;
mod forwarded_cert;
mod forwarded_for;
mod listener;
mod metrics;
mod metrics_access;
mod namespace_header;
mod node_local;
mod ocsp;
mod page;
mod parse;
#[cfg(any(test, fuzzing))]
pub mod properties;
mod proxy_protocol;
mod rate_limit;
mod redaction;
mod render;
mod response;
mod serve;
mod shape_limits;
mod status;
mod timeout_stream;
mod tls;
#[cfg(test)]
mod transcript;
mod websocket;

pub use client_certs::ClientCerts;
pub use custom_headers::CustomHeaders;
pub use forwarded_cert::{Decoder, ForwardedCert};
pub use forwarded_for::ForwardedFor;
pub use listener::{BoundListener, Limits, ListenError, bind};
pub use metrics_access::MetricsAccess;
pub use node_local::routes as node_routes;
pub use proxy_protocol::ProxyProtocol;
pub use redaction::Redaction;
pub use serve::{Api, Options};
pub use shape_limits::ShapeLimits;
pub use status::table as refusal;
pub use tls::{TlsFiles, TlsIdentity};
