//! Connections to HTTP servers through a proxy: a tunnel to servers with TLS (`CONNECT`, RFC 9110, 9.3.6), forwarding for all others.
//!
//! Not here: which proxy the environment names for a URL (`types::http_proxy`).

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::{HeaderValue, Request, Uri, header};
use http_body_util::Empty;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use url::Url;

use coffer_sdk::external::{ConnectionStream, Connector, ExternalError, TlsTrust, host_and_port};

/// An HTTP proxy.
pub(super) struct HttpProxy {
    is_tls: bool,
    host: String,
    port: u16,
    /// Value of the header `Proxy-Authorization`.
    pub(super) credentials: Option<HeaderValue>,
}

impl HttpProxy {
    /// Parses the value of an environment variable: `http://user:password@host:port`. Scheme, credentials and port are optional.
    ///
    /// # Errors
    /// If the URL is invalid. The error doesn't contain the value, which may have a password.
    pub(super) fn parse(variable: &str, value: &str) -> Result<Self, ExternalError> {
        let invalid = || ExternalError(format!("{variable} must be the URL of an HTTP proxy, such as http://10.0.0.1:3128"));
        let url = if value.contains("://") { Url::parse(value) } else { Url::parse(&format!("http://{value}")) };
        let url = url.ok().filter(|url| matches!(url.scheme(), "http" | "https")).ok_or_else(invalid)?;
        let host = url.host_str().ok_or_else(invalid)?.trim_matches(['[', ']']).to_owned();
        let decode = |text: &str| percent_decode_str(text).collect::<Vec<u8>>();
        let credentials = (!url.username().is_empty()).then(|| {
            let pair = [decode(url.username()), b":".to_vec(), decode(url.password().unwrap_or_default())].concat();
            let mut credentials = HeaderValue::try_from(format!("Basic {}", BASE64_STANDARD.encode(pair))).map_err(|_| invalid())?;
            credentials.set_sensitive(true);
            Ok(credentials)
        });
        Ok(Self {
            is_tls: url.scheme() == "https",
            host,
            port: url.port_or_known_default().ok_or_else(invalid)?,
            credentials: credentials.transpose()?,
        })
    }

    /// Opens a tunnel to the server of an `https` URL. Otherwise the connection ends at the proxy, which forwards the requests.
    ///
    /// # Errors
    /// If the proxy cannot be reached, or rejects the connection to the server.
    pub(super) async fn connect(self, network: &dyn Connector, url: &Uri) -> Result<Box<dyn ConnectionStream>, ExternalError> {
        let mut stream = network.connect(&self.host, self.port).await?;
        if self.is_tls {
            stream = network.secure(stream, &self.host, &TlsTrust::default()).await?;
        }
        if url.scheme_str() != Some("https") {
            return Ok(stream);
        }
        let proxy = format!("proxy {}:{}", self.host, self.port);
        self.tunnel(stream, url).await.map_err(|error| ExternalError(format!("{proxy}: {error}")))
    }

    async fn tunnel(self, stream: Box<dyn ConnectionStream>, url: &Uri) -> Result<Box<dyn ConnectionStream>, String> {
        let (host, port) = host_and_port(url);
        let server = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(|error| error.to_string())?;
        // The task ends when the tunnel is established, or with the connection.
        tokio::spawn(connection.with_upgrades());
        let mut request = Request::connect(&server).header(header::HOST, &server);
        if let Some(credentials) = self.credentials {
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
    use std::sync::Arc;

    use parking_lot::Mutex;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use coffer_sdk::external::TestConnector;

    /// Starts a proxy that accepts `user:p@ss`, connects only to `idp.example`, and responds to forwarded requests itself. Returns the
    /// first lines of all requests.
    fn proxy(network: &TestConnector) -> Arc<Mutex<Vec<String>>> {
        let requests = Arc::new(Mutex::new(Vec::new()));
        let log = requests.clone();
        network.listen("proxy.example", 3128, move |mut stream| {
            let log = log.clone();
            async move {
                let mut request = vec![0; 4096];
                let length = stream.read(&mut request).await.unwrap();
                let request = String::from_utf8_lossy(&request[..length]).into_owned();
                log.lock().push(request.lines().next().unwrap().to_owned());
                let is_known = request.contains(&format!("proxy-authorization: Basic {}\r\n", BASE64_STANDARD.encode("user:p@ss")));
                let response = match request.starts_with("CONNECT") {
                    _ if !is_known => "HTTP/1.1 407 Proxy Authentication Required\r\ncontent-length: 0\r\n\r\n",
                    true if request.starts_with("CONNECT idp.example:443 ") => "HTTP/1.1 200 OK\r\n\r\n",
                    true => "HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\n\r\n",
                    false => "HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nproxy",
                };
                stream.write_all(response.as_bytes()).await.unwrap();
                if response.ends_with("OK\r\n\r\n") {
                    let mut byte = [0];
                    stream.read_exact(&mut byte).await.unwrap();
                    stream.write_all(&byte).await.unwrap();
                }
            }
        });
        requests
    }

    #[tokio::test]
    async fn servers_with_tls_get_a_tunnel_and_others_a_forwarded_request() {
        let network = TestConnector::default();
        let requests = proxy(&network);
        let connect = async |proxy: &str, url: &str| HttpProxy::parse("HTTPS_PROXY", proxy)?.connect(&network, &url.parse().unwrap()).await;
        let mut tunnel = connect("http://user:p%40ss@proxy.example:3128", "https://idp.example/keys").await.unwrap();
        let mut byte = [7];
        tunnel.write_all(&byte).await.unwrap();
        byte[0] = 0;
        tunnel.read_exact(&mut byte).await.unwrap();
        assert_eq!(byte, [7]);
        connect("user:p%40ss@proxy.example:3128", "http://idp.example/keys").await.unwrap();
        assert!(HttpProxy::parse("HTTP_PROXY", "user:p%40ss@proxy.example").unwrap().credentials.unwrap().is_sensitive());
        assert_eq!(*requests.lock(), ["CONNECT idp.example:443 HTTP/1.1"]);
        for (proxy, url, expected) in [
            (
                "http://user:p%40ss@proxy.example:3128",
                "https://other.example:8443/",
                "proxy proxy.example:3128: refuses to connect to other.example:8443 with status 403",
            ),
            (
                "http://user:secret@proxy.example:3128",
                "https://idp.example/",
                "proxy proxy.example:3128: refuses to connect to idp.example:443 with status 407",
            ),
            (
                "socks5://user:secret@proxy.example",
                "https://idp.example/",
                "HTTPS_PROXY must be the URL of an HTTP proxy, such as http://10.0.0.1:3128",
            ),
            ("http://", "https://idp.example/", "HTTPS_PROXY must be the URL of an HTTP proxy, such as http://10.0.0.1:3128"),
            ("http://none.example", "https://idp.example/", "none.example:80: connection refused"),
        ] {
            assert_eq!(connect(proxy, url).await.err().unwrap().0, expected);
        }
    }
}
