//! TLS configurations of servers and clients, made of PEM files. Not here: mutual TLS between the nodes of a cluster (`cluster::tls`).
//!
//! A certificate that is trusted may be an authority's or the peer's own: `openssl req -x509` creates certificates that are both.

mod any_certificate;
mod client;
mod files;
mod server;
mod trusted;

pub use any_certificate::AnyCertificate;
pub use client::{ClientIdentity, TrustedServers, client_config};
pub use files::{FileError, certificates, private_key, system_authorities};
pub use server::{CipherSuites, server_config, trusted_clients};

use std::sync::{Arc, LazyLock};

use rustls::crypto::CryptoProvider;

/// The cryptography of all TLS connections.
pub static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
