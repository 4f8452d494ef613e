//! Connections to external systems: databases, directories, identity providers and clouds.
//!
//! Not here: their protocols (`engines`, `auth`), connections between nodes and clusters (`cluster`).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use rustls::ClientConfig;
use rustls::version::{TLS12, TLS13};
use tokio::net::UdpSocket;

use super::http_client::HttpClients;
use coffer_outbound::{AllowedNetworks, connect, handshake, resolve, secure};
use coffer_sdk::external::{ConnectionStream, Connector, ExternalError, HttpRequest, HttpResponse, TlsTrust, TlsVersions};
use coffer_tls::{self as tls, ClientIdentity, TrustedServers};
use coffer_types::pem;

/// Timeout for connecting, and for the TLS handshake.
pub(super) const CONNECT_MAX: Duration = Duration::from_secs(5);

/// Connector that uses this system's network.
#[derive(Default)]
pub struct Network {
    http: Arc<HttpClients>,
    networks: AllowedNetworks,
}

#[async_trait]
impl Connector for Network {
    async fn connect(&self, host: &str, port: u16) -> Result<Box<dyn ConnectionStream>, ExternalError> {
        Ok(Box::new(connect(host, port, &self.networks, CONNECT_MAX).await.map_err(ExternalError::new)?))
    }

    async fn connect_udp(&self, host: &str, port: u16) -> Result<UdpSocket, ExternalError> {
        let failed = |error: &dyn std::fmt::Display| ExternalError::new(format!("{host}:{port}: {error}"));
        let addresses = resolve(host, &self.networks, CONNECT_MAX).await.map_err(ExternalError::new)?;
        let address = addresses.into_iter().next().ok_or_else(|| failed(&"no address"))?;
        let any: IpAddr = if address.is_ipv6() { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
        let socket = UdpSocket::bind((any, 0)).await.map_err(|error| failed(&error))?;
        socket.connect((address, port)).await.map_err(|error| failed(&error))?;
        Ok(socket)
    }

    async fn send_http(&self, request: HttpRequest, trust: &TlsTrust) -> Result<HttpResponse, ExternalError> {
        self.http.send(request, trust, &self.networks).await
    }

    async fn secure(
        &self,
        stream: Box<dyn ConnectionStream>,
        host: &str,
        trust: &TlsTrust,
    ) -> Result<Box<dyn ConnectionStream>, ExternalError> {
        let config = config(trust).map_err(|error| tls_error(host, &error))?;
        secure(stream, host, &trust.name, Arc::new(config), CONNECT_MAX).await.map_err(ExternalError::new)
    }

    async fn shown_certificate(&self, stream: Box<dyn ConnectionStream>, host: &str, protocol: &str) -> Result<Vec<u8>, ExternalError> {
        let failed = |error: &dyn std::fmt::Display| tls_error(host, error);
        let mut config = config(&TlsTrust { insecure_skip_verify: true, ..TlsTrust::default() }).map_err(|error| failed(&error))?;
        config.alpn_protocols = vec![protocol.as_bytes().to_vec()];
        let secured = handshake(stream, host, "", Arc::new(config), CONNECT_MAX).await.map_err(ExternalError::new)?;
        let (_, session) = secured.get_ref();
        match session.peer_certificates() {
            _ if session.alpn_protocol() != Some(protocol.as_bytes()) => Err(failed(&format!("the server does not support {protocol}"))),
            Some([certificate]) => Ok(certificate.to_vec()),
            _ => Err(failed(&"the server did not present exactly one certificate")),
        }
    }

    async fn resolve(&self, host: &str) -> Result<Vec<IpAddr>, ExternalError> {
        resolve(host, &AllowedNetworks::All, CONNECT_MAX).await.map_err(ExternalError::new)
    }

    fn within(&self, networks: AllowedNetworks) -> Option<Arc<dyn Connector>> {
        Some(Arc::new(Self { http: self.http.clone(), networks }))
    }

    fn name_servers(&self) -> Vec<SocketAddr> {
        name_servers(&std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default())
    }
}

pub(super) fn tls_error(host: &str, error: &dyn std::fmt::Display) -> ExternalError {
    ExternalError::new(format!("TLS to {host}: {error}"))
}

/// Returns the name servers in the text of `resolv.conf`.
fn name_servers(text: &str) -> Vec<SocketAddr> {
    let address = |line: &str| line.trim().strip_prefix("nameserver")?.split_whitespace().next()?.parse().ok();
    text.lines().filter_map(address).map(|address: IpAddr| SocketAddr::new(address, 53)).collect()
}

/// Returns the certificate authorities of the operating system.
///
/// # Errors
/// If the operating system has no list of certificate authorities.
pub(super) fn trusted_by_system() -> Result<TrustedServers, String> {
    let authorities = tls::system_authorities().map_err(|error| error.to_string())?;
    authorities
        .map(TrustedServers::Certificates)
        .ok_or_else(|| "this system has no trusted certificate authorities: configure one".to_owned())
}

pub(super) fn config(trust: &TlsTrust) -> Result<ClientConfig, String> {
    let versions = match trust.versions {
        TlsVersions::All => rustls::DEFAULT_VERSIONS,
        TlsVersions::Only12 => &[&TLS12],
        TlsVersions::Only13 => &[&TLS13],
    };
    let servers = match trust.authorities.as_str() {
        _ if trust.insecure_skip_verify => TrustedServers::Any,
        "" => trusted_by_system()?,
        text => TrustedServers::Certificates(
            pem::certificates(text.as_bytes()).map_err(|error| format!("the configured authorities: {error}"))?,
        ),
    };
    let identity = match &trust.client_certificate {
        Some((chain, key)) => Some(ClientIdentity {
            chain: pem::certificates(chain.as_bytes()).map_err(|error| format!("the client's certificate: {error}"))?,
            key: pem::private_key(key.expose().as_bytes()).map_err(|error| format!("the client's private key: {error}"))?,
        }),
        None => None,
    };
    tls::client_config(servers, identity, versions)
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, CustomExtension, ExtendedKeyUsagePurpose, IsCa, KeyPair, date_time_ymd};
    use rustls::sign::{CertifiedKey, SingleCertAndKey};
    use rustls_pki_types::PrivateKeyDer;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;
    use coffer_sdk::external::{ExternalRequest, call_once};
    use coffer_types::Secret;

    /// Starts a server `db.example` with a self-signed certificate. Returns the port and the certificate.
    async fn echoing(change: impl Fn(&mut CertificateParams)) -> (u16, String) {
        let signing_key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec!["db.example".to_owned()]).unwrap();
        change(&mut params);
        let certificate = params.self_signed(&signing_key).unwrap();
        let key = PrivateKeyDer::try_from(signing_key.serialize_der()).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        // `with_single_cert` rejects certificates with unknown critical extensions.
        let shown = CertifiedKey::new(vec![certificate.der().clone()], provider.key_provider.load_private_key(key).unwrap());
        let config = rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
        let mut config = config.with_no_client_auth().with_cert_resolver(Arc::new(SingleCertAndKey::from(shown)));
        config.alpn_protocols = vec![b"echo".to_vec()];
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            let acceptor = TlsAcceptor::from(Arc::new(config));
            while let Ok((stream, _)) = listener.accept().await {
                if let Ok(mut stream) = acceptor.accept(stream).await {
                    let mut byte = [0];
                    let _ = stream.read_exact(&mut byte).await;
                    let _ = stream.write_all(&byte).await;
                }
            }
        });
        (port, certificate.pem())
    }

    async fn asked(port: u16, trust: &TlsTrust) -> Result<u8, ExternalError> {
        let stream = Network::default().connect("127.0.0.1", port).await?;
        let mut stream = Network::default().secure(stream, "127.0.0.1", trust).await?;
        let mut byte = [7];
        stream.write_all(&byte).await.map_err(ExternalError::new)?;
        stream.read_exact(&mut byte).await.map_err(ExternalError::new)?;
        Ok(byte[0])
    }

    #[tokio::test]
    async fn only_servers_with_a_trusted_certificate_are_accepted() {
        let (port, authorities) = echoing(|_| {}).await;
        let named = TlsTrust { authorities, name: "db.example".to_owned(), ..TlsTrust::default() };
        assert_eq!(asked(port, &named).await, Ok(7));
        assert_eq!(asked(port, &TlsTrust { insecure_skip_verify: true, ..TlsTrust::default() }).await, Ok(7));
        let other_name = TlsTrust { name: "other.example".to_owned(), ..named.clone() };
        assert!(asked(port, &other_name).await.is_err());
        let other = rcgen::generate_simple_self_signed(vec!["db.example".to_owned()]).unwrap().cert.pem();
        assert!(asked(port, &TlsTrust { authorities: other, ..named.clone() }).await.is_err());
        let none = asked(port, &TlsTrust { authorities: "nothing".to_owned(), ..named }).await.unwrap_err();
        assert!(none.0.contains("no PEM certificate found"), "{none}");
    }

    #[test]
    fn a_damaged_key_is_not_in_the_error() {
        let certified = rcgen::generate_simple_self_signed(vec!["client".to_owned()]).unwrap();
        let key = certified.signing_key.serialize_pem().replace('\n', " ");
        let trust = TlsTrust {
            insecure_skip_verify: true,
            client_certificate: Some((certified.cert.pem(), Secret::new(key))),
            ..TlsTrust::default()
        };
        let expected = format!("the client's private key: {}", pem::PemError::LineEnds);
        assert_eq!(config(&trust).unwrap_err(), expected);
    }

    #[tokio::test]
    async fn a_configured_ca_certificate_may_be_the_server_certificate() {
        fn authority(params: &mut CertificateParams) {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        }
        let (port, authorities) = echoing(authority).await;
        let named = TlsTrust { authorities, name: "db.example".to_owned(), ..TlsTrust::default() };
        assert_eq!(asked(port, &named).await, Ok(7));
        assert!(asked(port, &TlsTrust { name: "other.example".to_owned(), ..named.clone() }).await.is_err());
        let (other_port, other) = echoing(authority).await;
        assert!(asked(port, &TlsTrust { authorities: other, ..named.clone() }).await.is_err());
        assert!(asked(other_port, &named).await.is_err());
        let faults: [fn(&mut CertificateParams); 3] = [
            |params| params.not_after = date_time_ymd(2020, 1, 1),
            |params| params.not_before = date_time_ymd(3000, 1, 1),
            |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth],
        ];
        for fault in faults {
            let (port, authorities) = echoing(|params| {
                authority(params);
                fault(params);
            })
            .await;
            assert!(asked(port, &TlsTrust { authorities, ..named.clone() }).await.is_err());
        }
    }

    #[tokio::test]
    async fn a_client_certificate_is_presented_for_supported_protocols() {
        let (port, pem) = echoing(|params| params.custom_extensions = vec![CustomExtension::new_acme_identifier(&[7; 32])]).await;
        let shown = async |protocol: &str| {
            let stream = Network::default().connect("127.0.0.1", port).await?;
            Network::default().shown_certificate(stream, "db.example", protocol).await
        };
        assert_eq!(shown("echo").await, Ok(pem::certificates(pem.as_bytes()).unwrap()[0].to_vec()));
        assert!(shown("other").await.is_err());
        assert!(Network::default().resolve("127.0.0.1").await.is_ok_and(|addresses| addresses == [IpAddr::from([127, 0, 0, 1])]));
    }

    #[tokio::test]
    async fn no_kind_of_connection_reaches_a_forbidden_address() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let port = listener.local_addr().unwrap().port();
        let tenant = Network::default().within(AllowedNetworks::Remote).unwrap();
        for host in ["127.0.0.1", "localhost", "2130706433"] {
            let http = async |is_direct| {
                let request = ExternalRequest { url: format!("http://{host}:{port}/"), is_direct, ..ExternalRequest::default() };
                call_once(tenant.as_ref(), request, &TlsTrust::default()).await.err()
            };
            for error in
                [tenant.connect(host, port).await.err(), tenant.connect_udp(host, port).await.err(), http(false).await, http(true).await]
            {
                assert!(error.as_ref().is_some_and(|error| error.0.contains("may not connect")), "{host}: {error:?}");
            }
        }
        assert!(listener.accept().is_err());
    }

    #[test]
    fn uses_the_name_servers_of_the_system() {
        let text = "# made by hand\nsearch example.com\nnameserver 10.0.0.53\n nameserver\t::1 # near\noptions edns0\nnameserver x\n";
        assert_eq!(name_servers(text), ["10.0.0.53:53".parse().unwrap(), "[::1]:53".parse().unwrap()]);
    }

    #[tokio::test]
    async fn connection_errors_contain_the_address() {
        let port = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap().port();
        let refused = Network::default().connect("127.0.0.1", port).await.err().unwrap();
        assert!(refused.0.starts_with(&format!("127.0.0.1:{port}: ")), "{refused}");
    }
}
