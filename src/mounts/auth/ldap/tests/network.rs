//! Connects to the test's server on the loopback interface, for any hostname. `server::connector` tests how certificates are verified.

use std::sync::Arc;

use async_trait::async_trait;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use coffer_sdk::external::{ConnectionStream, Connector, ExternalError, TlsTrust};

pub struct Loopback;

#[async_trait]
impl Connector for Loopback {
    async fn connect(&self, _: &str, port: u16) -> Result<Box<dyn ConnectionStream>, ExternalError> {
        Ok(Box::new(TcpStream::connect(("127.0.0.1", port)).await.map_err(ExternalError::new)?))
    }

    async fn secure(
        &self,
        stream: Box<dyn ConnectionStream>,
        host: &str,
        trust: &TlsTrust,
    ) -> Result<Box<dyn ConnectionStream>, ExternalError> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(trust.authorities.as_bytes()).unwrap()).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
        let config = config.with_root_certificates(roots);
        let config = match &trust.client_certificate {
            None => config.with_no_client_auth(),
            Some((certificate, key)) => {
                let certificate = CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap();
                config.with_client_auth_cert(vec![certificate], PrivateKeyDer::from_pem_slice(key.expose().as_bytes()).unwrap()).unwrap()
            }
        };
        let name = ServerName::try_from(host.to_owned()).unwrap();
        Ok(Box::new(TlsConnector::from(Arc::new(config)).connect(name, stream).await.map_err(ExternalError::new)?))
    }
}
