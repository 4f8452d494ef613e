//! TLS configurations of listeners.

use std::path::Path;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::server::danger::ClientCertVerifier;
use rustls::{CipherSuite, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion};
use rustls_pki_types::CertificateDer;

use super::trusted::TrustedClient;
use super::{PROVIDER, files};

/// The cipher suites of a listener. They also determine its versions of TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CipherSuites(Vec<CipherSuite>);

impl CipherSuites {
    /// Selects the suites of `versions`. Unless `names` is empty, it restricts those of TLS 1.2, as in Go.
    pub fn select(versions: &[&SupportedProtocolVersion], names: &[String]) -> Self {
        let is_allowed =
            |suite: &&SupportedCipherSuite| names.is_empty() || suite.tls13().is_some() || names.iter().any(|name| is_named(**suite, name));
        let suites = PROVIDER.cipher_suites.iter().filter(|suite| versions.contains(&suite.version())).filter(is_allowed);
        Self(suites.map(SupportedCipherSuite::suite).collect())
    }

    /// Reports whether a suite has this name.
    pub fn is_supported(name: &str) -> bool {
        PROVIDER.cipher_suites.iter().any(|suite| is_named(*suite, name))
    }

    /// Reports whether no client could connect.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Go's names of TLS 1.3 lack the version, and those of ChaCha20 may lack the hash function.
fn is_named(suite: SupportedCipherSuite, name: &str) -> bool {
    let own = suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_");
    own == name || own.contains("CHACHA") && own.strip_suffix("_SHA256") == Some(name)
}

impl Default for CipherSuites {
    fn default() -> Self {
        Self::select(rustls::DEFAULT_VERSIONS, &[])
    }
}

/// A verifier that requires a client certificate: one of those in the PEM file `path`, or one that such an authority has issued.
///
/// # Errors
/// With a text for the operator, if the file contains no usable certificate.
pub fn trusted_clients(path: &Path) -> Result<Arc<dyn ClientCertVerifier>, String> {
    let certificates = files::certificates(path).map_err(|error| error.to_string())?;
    Ok(Arc::new(TrustedClient::new(certificates).map_err(|error| format!("{} is invalid: {error}", path.display()))?))
}

/// The configuration of an HTTP listener with the certificates and the private key in these PEM files, and the certificates.
///
/// # Errors
/// With a text for the operator, if a file can't be read or the key isn't that of the certificate.
pub fn server_config(
    cert_file: &Path,
    key_file: &Path,
    clients: Option<Arc<dyn ClientCertVerifier>>,
    suites: &CipherSuites,
) -> Result<(ServerConfig, Vec<CertificateDer<'static>>), String> {
    let chain = files::certificates(cert_file).map_err(|error| error.to_string())?;
    let key = files::private_key(key_file).map_err(|error| error.to_string())?;
    let mut provider = CryptoProvider::clone(&PROVIDER);
    provider.cipher_suites.retain(|suite| suites.0.contains(&suite.suite()));
    let builder = ServerConfig::builder_with_provider(Arc::new(provider)).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| error.to_string())?;
    let builder = match clients {
        None => builder.with_no_client_auth(),
        Some(verifier) => builder.with_client_cert_verifier(verifier),
    };
    let mut config = builder.with_single_cert(chain.clone(), key).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => {
            format!("the key in {} does not belong to the certificate in {}", key_file.display(), cert_file.display())
        }
        error => format!("{} and {} are invalid: {error}", cert_file.display(), key_file.display()),
    })?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok((config, chain))
}
