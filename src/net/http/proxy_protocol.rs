//! The PROXY protocol, versions 1 and 2: a TCP load balancer sends the client's address before any other byte. As in Vault, the header is
//! optional.

use std::net::SocketAddr;
use std::time::Duration;

use proxy_header::{Error, ParseConfig, ProxyHeader};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use coffer_types::Cidr;

const SIGNATURES: [&[u8]; 2] = [b"PROXY ", b"\r\n\r\n\0"];
const HEADER_BYTES_MAX: usize = 4096;
/// `peek` doesn't wait for the rest of a header that has arrived in part.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// `proxy_protocol_behavior` of a listener, with `proxy_protocol_authorized_addrs`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ProxyProtocol {
    /// No header is read.
    #[default]
    Off,
    /// The header of any peer is trusted.
    UseAlways,
    /// The header of other peers is skipped.
    AllowAuthorized(Vec<Cidr>),
    /// Other peers are disconnected.
    DenyUnauthorized(Vec<Cidr>),
}

impl ProxyProtocol {
    /// Consumes the header, and returns the client's address; `None` if the connection must be closed.
    pub(super) async fn client(&self, stream: &mut TcpStream, peer: SocketAddr) -> Option<SocketAddr> {
        let is_among = |networks: &[Cidr]| networks.iter().any(|network| network.contains(peer.ip()));
        let is_trusted = match self {
            Self::Off => return Some(peer),
            Self::DenyUnauthorized(networks) if !is_among(networks) => return None,
            Self::AllowAuthorized(networks) => is_among(networks),
            Self::UseAlways | Self::DenyUnauthorized(_) => true,
        };
        let mut buffer = vec![0; HEADER_BYTES_MAX];
        loop {
            let received = stream.peek(&mut buffer).await.ok().filter(|received| *received > 0)?;
            if !SIGNATURES.iter().any(|signature| signature.iter().zip(&buffer[..received]).all(|(expected, byte)| expected == byte)) {
                return Some(peer);
            }
            match ProxyHeader::parse(&buffer[..received], ParseConfig::default()) {
                Ok((header, length)) => {
                    let client = header.proxied_address().filter(|_| is_trusted).map_or(peer, |addresses| addresses.source);
                    stream.read_exact(buffer.get_mut(..length)?).await.ok()?;
                    return Some(SocketAddr::new(client.ip().to_canonical(), client.port()));
                }
                Err(Error::BufferTooShort) if received < HEADER_BYTES_MAX => tokio::time::sleep(POLL_INTERVAL).await,
                Err(_) => return None,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn only_an_authorized_peer_sets_the_address() {
        let (own, other) = (vec!["127.0.0.1".parse().unwrap()], vec!["127.0.0.9".parse().unwrap()]);
        let (v1, v2): (&[u8], &[u8]) =
            (b"PROXY TCP4 192.0.2.7 192.0.2.1 5 6\r\n", b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\xc0\0\x02\x08\xc0\0\x02\x01\0\x05\0\x06");
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        for (behavior, header, expected) in [
            (ProxyProtocol::UseAlways, v1, Some("192.0.2.7")),
            (ProxyProtocol::UseAlways, b"", Some("127.0.0.1")),
            (ProxyProtocol::UseAlways, b"PROXY TCP9 1 2 3 4\r\n", None),
            (ProxyProtocol::DenyUnauthorized(own), v2, Some("192.0.2.8")),
            (ProxyProtocol::AllowAuthorized(other.clone()), v1, Some("127.0.0.1")),
            (ProxyProtocol::DenyUnauthorized(other), b"", None),
        ] {
            let mut sender = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let ((mut stream, peer), bytes) = (listener.accept().await.unwrap(), [header, b"PUT "].concat());
            sender.write_all(&bytes[..1]).await.unwrap();
            stream.readable().await.unwrap();
            let (client, _) = tokio::join!(behavior.client(&mut stream, peer), sender.write_all(&bytes[1..]));
            assert_eq!(client.map(|client| client.ip().to_string()).as_deref(), expected, "{behavior:?}");
            if client.is_some() {
                assert_eq!(&stream.read_u32().await.unwrap().to_be_bytes(), b"PUT ");
            }
        }
    }
}
