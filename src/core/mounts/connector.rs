//! The connector of engines: it opens no connection while another cluster may be responsible for external systems.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use async_trait::async_trait;
use tokio::net::UdpSocket;

use crate::base::NodeContext;
use coffer_sdk::external::{ConnectionStream, Connector, ExternalError, HttpRequest, HttpResponse, TlsTrust};
use coffer_types::{Namespace, Scope};

pub(super) struct FencedConnector {
    context: Arc<NodeContext>,
    inner: Arc<dyn Connector>,
}

impl FencedConnector {
    pub fn new(context: &Arc<NodeContext>, namespace: &Namespace) -> Self {
        Self { context: context.clone(), inner: context.connector_for(namespace) }
    }

    async fn permitted(&self) -> Result<&dyn Connector, ExternalError> {
        self.context.permit_external_change(Scope::Local).await.map_err(|error| ExternalError::new(error.to_string()))?;
        Ok(self.inner.as_ref())
    }
}

#[async_trait]
impl Connector for FencedConnector {
    async fn connect(&self, host: &str, port: u16) -> Result<Box<dyn ConnectionStream>, ExternalError> {
        self.permitted().await?.connect(host, port).await
    }

    async fn connect_udp(&self, host: &str, port: u16) -> Result<UdpSocket, ExternalError> {
        self.permitted().await?.connect_udp(host, port).await
    }

    async fn send_http(&self, request: HttpRequest, trust: &TlsTrust) -> Result<HttpResponse, ExternalError> {
        self.permitted().await?.send_http(request, trust).await
    }

    async fn secure(
        &self,
        stream: Box<dyn ConnectionStream>,
        host: &str,
        trust: &TlsTrust,
    ) -> Result<Box<dyn ConnectionStream>, ExternalError> {
        self.inner.secure(stream, host, trust).await
    }

    async fn shown_certificate(&self, stream: Box<dyn ConnectionStream>, host: &str, protocol: &str) -> Result<Vec<u8>, ExternalError> {
        self.inner.shown_certificate(stream, host, protocol).await
    }

    async fn resolve(&self, host: &str) -> Result<Vec<IpAddr>, ExternalError> {
        self.inner.resolve(host).await
    }

    fn name_servers(&self) -> Vec<SocketAddr> {
        self.inner.name_servers()
    }
}
