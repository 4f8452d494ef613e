//! TLS certificate of a listener, which can be reloaded. An invalid new file leaves the old certificate in use.

use std::sync::Arc;

use arc_swap::ArcSwap;
use rustls::ServerConfig;

use crate::config::Tls;
use coffer_tls as tls;

/// The current certificate.
pub struct Identity {
    files: Tls,
    current: ArcSwap<ServerConfig>,
}

impl Identity {
    /// Loads the files.
    pub fn load(files: Tls) -> Result<Self, String> {
        let current = ArcSwap::new(read(&files)?);
        Ok(Self { files, current })
    }

    /// Reloads the files, for new connections.
    pub fn reload(&self) -> Result<(), String> {
        self.current.store(read(&self.files)?);
        Ok(())
    }

    /// Returns the configuration for the next handshake.
    pub fn acceptor(&self) -> tokio_rustls::TlsAcceptor {
        tokio_rustls::TlsAcceptor::from(self.current.load_full())
    }
}

fn read(files: &Tls) -> Result<Arc<ServerConfig>, String> {
    let clients = files.client_ca_file.as_deref().map(tls::trusted_clients).transpose()?;
    let (config, _) = tls::server_config(&files.cert_file, &files.key_file, clients, &files.suites)?;
    Ok(Arc::new(config))
}

#[cfg(test)]
mod tests {
    use rustls::version::{TLS12, TLS13};
    use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};

    use super::*;

    async fn connects(accepted: &SupportedProtocolVersion, offered: &'static SupportedProtocolVersion) -> bool {
        let folder = tempfile::tempdir().unwrap();
        let generated = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let (cert_file, key_file) = (folder.path().join("cert"), folder.path().join("key"));
        std::fs::write(&cert_file, generated.cert.pem()).unwrap();
        std::fs::write(&key_file, generated.signing_key.serialize_pem()).unwrap();
        let suites = tls::CipherSuites::select(&[accepted], &[]);
        let acceptor = Identity::load(Tls { cert_file, key_file, client_ca_file: None, suites }).unwrap().acceptor();
        let mut roots = RootCertStore::empty();
        roots.add(generated.cert.der().clone()).unwrap();
        let config = ClientConfig::builder_with_provider(tls::PROVIDER.clone()).with_protocol_versions(&[offered]);
        let connector = tokio_rustls::TlsConnector::from(Arc::new(config.unwrap().with_root_certificates(roots).with_no_client_auth()));
        let (client, server) = tokio::io::duplex(16 * 1024);
        let (_client, server) = tokio::join!(connector.connect("localhost".try_into().unwrap(), client), acceptor.accept(server));
        server.is_ok()
    }

    #[tokio::test]
    async fn only_configured_versions_are_accepted() {
        assert!(connects(&TLS13, &TLS13).await && connects(&TLS12, &TLS12).await);
        assert!(!connects(&TLS13, &TLS12).await && !connects(&TLS12, &TLS13).await);
    }
}
