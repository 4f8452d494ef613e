//! Connections to HTTP servers through a proxy: a tunnel to servers with TLS (`CONNECT`, RFC 9110, 9.3.6), forwarding for all others.
//!
//! Not here: which proxy the environment names for a URL (`types::http_proxy`).

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::{HeaderValue, Request, header};
use http_body_util::Empty;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use rustls::ClientConfig;
use url::Url;

use crate::dial::{DialError, Stream, authority, connect, secure};
use crate::networks::AllowedNetworks;

/// An HTTP proxy.
pub struct HttpProxy {
    host: String,
    port: u16,
    /// `None` for a proxy without TLS.
    tls: Option<Arc<ClientConfig>>,
    credentials: Option<HeaderValue>,
}

impl HttpProxy {
    /// Parses the value of the setting `variable`: `http://user:password@host:port`. Scheme, credentials and port are optional. `tls` is
    /// called for a proxy with the scheme `https`.
    ///
    /// # Errors
    /// If the URL is invalid, or `tls` fails. The error doesn't contain the value, which may have a password.
    pub fn parse(variable: &str, value: &str, tls: impl FnOnce() -> Result<ClientConfig, String>) -> Result<Self, String> {
        let invalid = || format!("{variable} must be the URL of an HTTP proxy, such as http://10.0.0.1:3128");
        let url = if value.contains("://") { Url::parse(value) } else { Url::parse(&format!("http://{value}")) };
        let url = url.ok().filter(|url| matches!(url.scheme(), "http" | "https")).ok_or_else(invalid)?;
        let host = url.host_str().ok_or_else(invalid)?.trim_matches(['[', ']']).to_owned();
        let decode = |text: &str| percent_decode_str(text).collect::<Vec<u8>>();
        let credentials = (!url.username().is_empty()).then(|| {
            let pair = [decode(url.username()), b":".to_vec(), decode(url.password().unwrap_or_default())].concat();
            let mut credentials = HeaderValue::try_from(format!("Basic {}", BASE64_STANDARD.encode(pair))).map_err(|_| invalid())?;
            credentials.set_sensitive(true);
            Ok::<_, String>(credentials)
        });
        Ok(Self {
            tls: (url.scheme() == "https").then(tls).transpose()?.map(Arc::new),
            host,
            port: url.port_or_known_default().ok_or_else(invalid)?,
            credentials: credentials.transpose()?,
        })
    }

    /// Returns the value of the header `Proxy-Authorization`.
    pub(crate) fn credentials(&self) -> Option<&HeaderValue> {
        self.credentials.as_ref()
    }

    /// Opens a connection that ends at the proxy.
    pub(crate) async fn connect(&self, limit: Duration) -> Result<Box<dyn Stream>, DialError> {
        let stream = Box::new(connect(&self.host, self.port, &AllowedNetworks::All, limit).await?);
        match &self.tls {
            Some(config) => secure(stream, &self.host, "", config.clone(), limit).await,
            None => Ok(stream),
        }
    }

    /// Opens a tunnel to a server.
    pub(crate) async fn tunnel(&self, host: &str, port: u16, limit: Duration) -> Result<Box<dyn Stream>, DialError> {
        let tunnel = self.request_tunnel(self.connect(limit).await?, authority(host, port)).await;
        tunnel.map_err(|reason| DialError::Tunnel { address: authority(&self.host, self.port), reason })
    }

    async fn request_tunnel(&self, stream: Box<dyn Stream>, server: String) -> Result<Box<dyn Stream>, String> {
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(|error| error.to_string())?;
        // The task ends when the tunnel is established, or with the connection.
        tokio::spawn(connection.with_upgrades());
        let mut request = Request::connect(&server).header(header::HOST, &server);
        if let Some(credentials) = &self.credentials {
            request = request.header(header::PROXY_AUTHORIZATION, credentials);
        }
        let request = request.body(Empty::<Bytes>::new()).map_err(|error| error.to_string())?;
        let response = sender.send_request(request).await.map_err(|error| error.to_string())?;
        if !response.status().is_success() {
            return Err(format!("refuses to connect to {server} with status {}", response.status().as_u16()));
        }
        let tunnel = hyper::upgrade::on(response).await.map_err(|error| error.to_string())?;
        Ok(Box::new(TokioIo::new(tunnel)))
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::{ClientSettings, HttpClient, Route};

    const LIMIT: Duration = Duration::from_secs(30);

    fn parse(value: &str) -> Result<HttpProxy, String> {
        HttpProxy::parse("HTTPS_PROXY", value, || Err("no authorities".to_owned()))
    }

    /// Starts a proxy that accepts `user:p@ss`. It echoes a byte in a tunnel to `idp.example`, and returns the first line of a forwarded
    /// request. Returns its address.
    async fn start_proxy() -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = vec![0; 4096];
                let length = stream.read(&mut request).await.unwrap();
                let request = String::from_utf8_lossy(&request[..length]).into_owned();
                let line = request.lines().next().unwrap();
                let is_known = request.contains(&format!("proxy-authorization: Basic {}\r\n", BASE64_STANDARD.encode("user:p@ss")));
                let response = match line.strip_prefix("CONNECT ") {
                    _ if !is_known => "HTTP/1.1 407 Proxy Authentication Required\r\ncontent-length: 0\r\n\r\n".to_owned(),
                    Some("idp.example:443 HTTP/1.1") => "HTTP/1.1 200 OK\r\n\r\n".to_owned(),
                    Some(_) => "HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\n\r\n".to_owned(),
                    None => format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{line}", line.len()),
                };
                stream.write_all(response.as_bytes()).await.unwrap();
                if response.ends_with("OK\r\n\r\n") {
                    let byte = stream.read_u8().await.unwrap();
                    stream.write_u8(byte).await.unwrap();
                }
            }
        });
        address
    }

    #[tokio::test]
    async fn a_tunnel_opens_or_fails_with_the_status_of_the_proxy() {
        let address = start_proxy().await;
        let tunnel = async |password: &str, host: &str| {
            parse(&format!("http://user:{password}@{address}")).unwrap().tunnel(host, 443, LIMIT).await.map_err(|error| error.to_string())
        };
        let mut open = tunnel("p%40ss", "idp.example").await.unwrap();
        open.write_u8(7).await.unwrap();
        assert_eq!(open.read_u8().await.unwrap(), 7);
        for (password, host, status) in [("p%40ss", "other.example", 403), ("secret", "idp.example", 407)] {
            let expected = format!("proxy {address}: refuses to connect to {host}:443 with status {status}");
            assert_eq!(tunnel(password, host).await.err(), Some(expected));
        }
    }

    #[tokio::test]
    async fn a_request_without_tls_is_forwarded_with_its_url_and_the_credentials() {
        let proxy = parse(&format!("user:p%40ss@{}", start_proxy().await)).unwrap();
        assert!(proxy.credentials().unwrap().is_sensitive());
        let client = HttpClient::new(ClientSettings { route: Route::Proxy(proxy), ..ClientSettings::direct(None, LIMIT) });
        let response = client.send(Request::get("http://idp.example/keys").body(Empty::<Bytes>::new()).unwrap()).await.unwrap();
        assert_eq!(response.collect().await.unwrap().to_bytes(), "GET http://idp.example/keys HTTP/1.1");
    }

    #[tokio::test]
    async fn a_proxy_receives_no_request_for_a_forbidden_address() {
        let address = start_proxy().await;
        let send = async |networks, url: &str| {
            let route = Route::Proxy(parse(&format!("user:p%40ss@{address}")).unwrap());
            let client = HttpClient::new(ClientSettings { route, networks, ..ClientSettings::direct(None, LIMIT) });
            client.send(Request::get(url).body(Empty::<Bytes>::new()).unwrap()).await.map(drop).map_err(|error| error.to_string())
        };
        let only = || AllowedNetworks::Only(["192.0.2.0/24".parse().unwrap()].into());
        assert_eq!(send(only(), "http://192.0.2.1/").await, Ok(()));
        assert_eq!(send(AllowedNetworks::Remote, "http://idp.example/").await, Ok(()));
        for (networks, url) in [(only(), "http://198.51.100.1/"), (only(), "http://localhost/"), (AllowedNetworks::Remote, "http://[::1]/")]
        {
            assert!(send(networks, url).await.unwrap_err().contains("may not connect"), "{url}");
        }
    }

    #[test]
    fn an_invalid_proxy_is_named_without_its_value() {
        for value in ["socks5://user:secret@proxy.example", "http://"] {
            assert_eq!(parse(value).err().unwrap(), "HTTPS_PROXY must be the URL of an HTTP proxy, such as http://10.0.0.1:3128");
        }
        assert_eq!(parse("https://proxy.example").err().unwrap(), "no authorities");
    }
}
