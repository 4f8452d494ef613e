//! The certificate of a TLS listener, reloaded on demand: if the new files are damaged, the old certificate stays in use.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use rustls::ServerConfig;
use rustls_pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::client_certs::{ClientCerts, ClientVerifier};
use coffer_tls as tls;
use coffer_types::Timestamp;

/// Certificate, key and client verification of a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// PEM file with the certificate and the chain.
    pub cert_file: PathBuf,
    /// PEM file with the private key.
    pub key_file: PathBuf,
    /// Which client certificates are accepted.
    pub client_certs: ClientCerts,
    /// Cipher suites and versions.
    pub suites: tls::CipherSuites,
}

/// Error of a listener's files. The text names the file and contains none of its data.
#[derive(Debug, thiserror::Error)]
#[error("TLS listener: {0}")]
pub struct TlsError(String);

/// The current certificate of a listener.
pub struct TlsIdentity {
    files: TlsFiles,
    current: ArcSwap<Loaded>,
}

/// The configuration from the last successful load.
struct Loaded {
    config: Arc<ServerConfig>,
    good_until: Option<Timestamp>,
}

impl fmt::Debug for TlsIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TlsIdentity({})", self.files.cert_file.display())
    }
}

impl TlsIdentity {
    /// Loads `files`.
    ///
    /// # Errors
    /// See `TlsError`.
    pub fn load(files: TlsFiles) -> Result<Self, TlsError> {
        let current = ArcSwap::from_pointee(read(&files)?);
        Ok(Self { files, current })
    }

    /// The file of the certificate.
    pub fn cert_file(&self) -> &Path {
        &self.files.cert_file
    }

    /// Reloads the files, for new connections.
    ///
    /// # Errors
    /// See `TlsError`; the current certificate stays in use.
    pub fn reload(&self) -> Result<(), TlsError> {
        // Opening a named pipe again would block.
        let authorities = if let ClientCerts::Required(path) = &self.files.client_certs { Some(path) } else { None };
        let mut paths = [&self.files.cert_file, &self.files.key_file].into_iter().chain(authorities);
        if let Some(path) = paths.find(|path| path.exists() && !path.is_file()) {
            return Err(TlsError(format!("{} is not a regular file, and can be read only once", path.display())));
        }
        self.current.store(Arc::new(read(&self.files)?));
        Ok(())
    }

    /// Expiration of the certificate and the chain; `None` if that is unknown.
    pub fn good_until(&self) -> Option<Timestamp> {
        self.current.load().good_until
    }

    /// The acceptor for the next connection.
    pub(super) fn acceptor(&self) -> tokio_rustls::TlsAcceptor {
        tokio_rustls::TlsAcceptor::from(self.current.load().config.clone())
    }
}

/// The earliest expiration in `chain`: clients reject the complete chain then.
fn end_of(chain: &[CertificateDer<'_>]) -> Option<Timestamp> {
    let ends = chain.iter().filter_map(|der| X509Certificate::from_der(der).ok());
    ends.map(|(_, certificate)| Timestamp::from_secs(u64::try_from(certificate.validity().not_after.timestamp()).unwrap_or(0))).min()
}

fn read(files: &TlsFiles) -> Result<Loaded, TlsError> {
    let clients = match &files.client_certs {
        ClientCerts::Unasked => None,
        ClientCerts::Asked => Some(Arc::new(ClientVerifier::optional(tls::PROVIDER.clone())) as _),
        ClientCerts::Required(path) => {
            let authorities = tls::certificates(path).map_err(|error| TlsError(error.to_string()))?;
            let verifier = ClientVerifier::required(tls::PROVIDER.clone(), authorities);
            Some(Arc::new(verifier.map_err(|error| TlsError(format!("{} is invalid: {error}", path.display())))?) as _)
        }
    };
    let (mut config, chain) = tls::server_config(&files.cert_file, &files.key_file, clients, &files.suites).map_err(TlsError)?;
    // Stateless tickets: a session table would hold only the last few hundred sessions.
    config.ticketer = rustls::crypto::aws_lc_rs::Ticketer::new().map_err(|error| TlsError(error.to_string()))?;
    Ok(Loaded { config: Arc::new(config), good_until: end_of(&chain) })
}

#[cfg(test)]
mod tests {
    use rustls::{ClientConfig, ClientConnection, HandshakeKind, RootCertStore, ServerConnection};

    use super::*;

    /// A complete handshake in memory, with the session tickets after it.
    fn connect(server: &Arc<ServerConfig>, client: &Arc<ClientConfig>) -> Option<HandshakeKind> {
        let mut server = ServerConnection::new(server.clone()).unwrap();
        let mut client = ClientConnection::new(client.clone(), "a.example".try_into().unwrap()).unwrap();
        while client.wants_write() || server.wants_write() {
            let mut sent = Vec::new();
            while client.wants_write() {
                client.write_tls(&mut sent).unwrap();
            }
            let mut sent = &sent[..];
            while !sent.is_empty() {
                server.read_tls(&mut sent).unwrap();
                server.process_new_packets().unwrap();
            }
            let mut answered = Vec::new();
            while server.wants_write() {
                server.write_tls(&mut answered).unwrap();
            }
            let mut answered = &answered[..];
            while !answered.is_empty() {
                client.read_tls(&mut answered).unwrap();
                client.process_new_packets().unwrap();
            }
        }
        client.handshake_kind()
    }

    #[test]
    fn a_session_is_resumed_however_many_others_there_were() {
        let folder = tempfile::tempdir().unwrap();
        let made = rcgen::generate_simple_self_signed(vec!["a.example".to_owned()]).unwrap();
        let (cert_file, key_file) = (folder.path().join("cert"), folder.path().join("key"));
        std::fs::write(&cert_file, made.cert.pem()).unwrap();
        std::fs::write(&key_file, made.signing_key.serialize_pem()).unwrap();
        let files = TlsFiles { cert_file, key_file, client_certs: ClientCerts::Unasked, suites: Default::default() };
        let server = read(&files).unwrap().config;
        let client = || {
            let mut roots = RootCertStore::empty();
            roots.add(made.cert.der().clone()).unwrap();
            let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
            let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
            Arc::new(builder.with_root_certificates(roots).with_no_client_auth())
        };
        let first = client();
        assert_eq!(connect(&server, &first), Some(HandshakeKind::Full));
        for _ in 0..300 {
            connect(&server, &client());
        }
        assert_eq!(connect(&server, &first), Some(HandshakeKind::Resumed));
    }
}
