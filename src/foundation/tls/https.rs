//! HTTPS for blocking clients. `ureq` builds its own TLS configurations, which can't trust a server's own certificate if that is an
//! authority's, so connections are encrypted here.

use std::fmt;
use std::io::{Read, Write};
use std::sync::Arc;

use rustls::{ClientConfig, ClientConnection, StreamOwned};
use rustls_pki_types::ServerName;
use ureq::Agent;
use ureq::config::Config;
use ureq::unversioned::resolver::Resolver;
use ureq::unversioned::transport::{
    Buffers, ConnectProxyConnector, ConnectionDetails, Connector, Either, LazyBuffers, NextTimeout, TcpConnector, Transport,
    TransportAdapter,
};

/// An agent whose connections to `https://` URLs use `tls`. Without it, such URLs are refused.
pub fn agent(config: Config, tls: Option<ClientConfig>, resolver: impl Resolver) -> Agent {
    let tls = TlsConnector(tls.map(Arc::new));
    Agent::with_parts(config, ().chain(ConnectProxyConnector::default()).chain(TcpConnector::default()).chain(tls), resolver)
}

#[derive(Debug)]
struct TlsConnector(Option<Arc<ClientConfig>>);

impl<In: Transport> Connector<In> for TlsConnector {
    type Out = Either<In, TlsTransport>;

    fn connect(&self, details: &ConnectionDetails, chained: Option<In>) -> Result<Option<Self::Out>, ureq::Error> {
        let Some(transport) = chained else { return Ok(None) };
        if !details.needs_tls() || transport.is_tls() {
            return Ok(Some(Either::A(transport)));
        }
        let config = self.0.clone().ok_or(ureq::Error::Tls("this client has no TLS configuration"))?;
        let host = details.uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let name = ServerName::try_from(host).map_err(|_| ureq::Error::Tls("invalid host name for a certificate"))?;
        let mut connection = ClientConnection::new(config, name)?;
        let mut adapter = TransportAdapter::new(transport.boxed(), details.current_time.clone());
        adapter.set_timeout(details.timeout);
        connection.complete_io(&mut adapter)?;
        let buffers = LazyBuffers::new(details.config.input_buffer_size(), details.config.output_buffer_size());
        Ok(Some(Either::B(TlsTransport { buffers, stream: StreamOwned::new(connection, adapter) })))
    }
}

struct TlsTransport {
    buffers: LazyBuffers,
    stream: StreamOwned<ClientConnection, TransportAdapter>,
}

impl fmt::Debug for TlsTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TlsTransport")
    }
}

impl Transport for TlsTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }
    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), ureq::Error> {
        self.stream.get_mut().set_timeout(timeout);
        Ok(self.stream.write_all(&self.buffers.output()[..amount])?)
    }
    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, ureq::Error> {
        self.stream.get_mut().set_timeout(timeout);
        let amount = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }
    fn is_open(&mut self) -> bool {
        self.stream.get_mut().get_mut().is_open()
    }
    fn is_tls(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
    use rustls::{ServerConfig, ServerConnection};
    use rustls_pki_types::PrivateKeyDer;
    use ureq::unversioned::resolver::DefaultResolver;

    use super::*;
    use crate::{PROVIDER, TrustedServers, client_config};
    use coffer_types::pem;

    /// A server on loopback whose certificate is an authority's, as that of `openssl req -x509`. Returns its URL and the certificate.
    fn self_signed_server() -> (String, String) {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let certificate = params.self_signed(&key).unwrap();
        let private = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
        let config = ServerConfig::builder_with_provider(PROVIDER.clone()).with_safe_default_protocol_versions().unwrap();
        let config = Arc::new(config.with_no_client_auth().with_single_cert(vec![certificate.der().clone()], private).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("https://localhost:{}/", listener.local_addr().unwrap().port());
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let mut stream = StreamOwned::new(ServerConnection::new(config.clone()).unwrap(), stream);
                if stream.read(&mut [0; 4096]).is_ok() {
                    let _ = stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\nconnection: close\r\n\r\nok");
                    stream.conn.send_close_notify();
                    let _ = stream.flush();
                }
            }
        });
        (url, certificate.pem())
    }

    #[test]
    fn a_configured_ca_certificate_is_trusted_as_server_certificate() {
        let (url, certificate) = self_signed_server();
        let (_, other) = self_signed_server();
        let call = |servers: TrustedServers| {
            let tls = client_config(servers, None, rustls::DEFAULT_VERSIONS).unwrap();
            agent(Config::default(), Some(tls), DefaultResolver::default()).get(&url).call()?.body_mut().read_to_string()
        };
        let only = |text: &str| TrustedServers::Certificates(pem::certificates(text.as_bytes()).unwrap());
        assert_eq!(call(only(&certificate)).unwrap(), "ok");
        assert_eq!(call(TrustedServers::Any).unwrap(), "ok");
        assert!(call(only(&other)).unwrap_err().to_string().contains("certificate"));
        let plain = agent(Config::default(), None, DefaultResolver::default()).get(&url).call();
        assert!(plain.unwrap_err().to_string().contains("no TLS configuration"));
    }
}
