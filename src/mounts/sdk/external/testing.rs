//! In-memory servers for tests and the simulator. Connections to hosts without a server fail.

use std::collections::HashMap;
use std::fmt;
use std::future::Future;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use async_trait::async_trait;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, DuplexStream, copy_bidirectional};
use tokio::net::{TcpStream, UdpSocket};

use super::{ConnectionStream, Connector, ExternalError, TlsTrust};

type Serve = Arc<dyn Fn(DuplexStream) -> BoxFuture<'static, ()> + Send + Sync>;

/// Connects to the in-memory servers of a test.
#[derive(Default)]
pub struct TestConnector {
    servers: Mutex<HashMap<(String, u16), Serve>>,
    called: Mutex<Vec<(String, u16)>>,
    names: Mutex<HashMap<String, Vec<IpAddr>>>,
}

impl fmt::Debug for TestConnector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TestOutside")
    }
}

impl TestConnector {
    /// Serves connections to `host` with `serve`.
    pub fn listen<F: Future<Output = ()> + Send + 'static>(
        &self,
        host: &str,
        port: u16,
        serve: impl Fn(DuplexStream) -> F + Send + Sync + 'static,
    ) {
        self.servers.lock().insert((host.to_owned(), port), Arc::new(move |stream| Box::pin(serve(stream))));
    }

    /// Forwards connections to `host` to a real server on this machine.
    pub fn forward(&self, host: &str, port: u16, to: u16) {
        self.listen(host, port, move |mut stream| async move {
            if let Ok(mut server) = TcpStream::connect((Ipv4Addr::LOCALHOST, to)).await {
                let _ = copy_bidirectional(&mut stream, &mut server).await;
            }
        });
    }

    /// Resolves `host` to `address`.
    pub fn name(&self, host: &str, address: &str) {
        let address = address.parse().expect("tests have addresses");
        self.names.lock().entry(host.to_owned()).or_default().push(address);
    }

    /// Closes a server: later connections fail.
    pub fn close(&self, host: &str, port: u16) {
        self.servers.lock().remove(&(host.to_owned(), port));
    }

    /// Returns the hosts and ports of all connection attempts, in order.
    pub fn called(&self) -> Vec<(String, u16)> {
        self.called.lock().clone()
    }
}

#[async_trait]
impl Connector for TestConnector {
    async fn connect(&self, host: &str, port: u16) -> Result<Box<dyn ConnectionStream>, ExternalError> {
        let server = (host.to_owned(), port);
        self.called.lock().push(server.clone());
        let Some(serve) = self.servers.lock().get(&server).cloned() else {
            return Err(ExternalError::new(format!("{host}:{port}: connection refused")));
        };
        let (ours, theirs) = tokio::io::duplex(64 * 1024);
        tokio::spawn(serve(theirs));
        Ok(Box::new(ours))
    }
    /// Connects to `port` on this machine, if the test has named `host`.
    async fn connect_udp(&self, host: &str, port: u16) -> Result<UdpSocket, ExternalError> {
        self.resolve(host).await?;
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.map_err(ExternalError::new)?;
        socket.connect((Ipv4Addr::LOCALHOST, port)).await.map_err(ExternalError::new)?;
        Ok(socket)
    }
    /// Returns the stream without TLS, which has its own tests.
    async fn secure(&self, stream: Box<dyn ConnectionStream>, _: &str, _: &TlsTrust) -> Result<Box<dyn ConnectionStream>, ExternalError> {
        Ok(stream)
    }
    /// Returns all bytes that the server sends.
    async fn shown_certificate(&self, mut stream: Box<dyn ConnectionStream>, _: &str, _: &str) -> Result<Vec<u8>, ExternalError> {
        let mut shown = Vec::new();
        stream.read_to_end(&mut shown).await.map_err(ExternalError::new)?;
        Ok(shown)
    }
    async fn resolve(&self, host: &str) -> Result<Vec<IpAddr>, ExternalError> {
        self.names.lock().get(host).cloned().ok_or_else(|| ExternalError::new(format!("{host}: no such name")))
    }
}
