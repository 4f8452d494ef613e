//! The stream under a session, and TLS over it: both come from the one seam to the outside.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};

use coffer_sdk::external::{ConnectionStream, Connector, ExternalError, TlsTrust};

/// A stream with a type of its own: the compiler cannot tell that a future is `Send` which has a bare trait object in this place.
pub(super) struct PostgresStream(pub(super) Box<dyn ConnectionStream>);

impl AsyncRead for PostgresStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, into)
    }
}

impl AsyncWrite for PostgresStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

impl TlsStream for PostgresStream {
    fn channel_binding(&self) -> ChannelBinding {
        ChannelBinding::none()
    }
}

/// Begins TLS once the server has agreed to it.
pub(super) struct Tls {
    pub(super) connector: Arc<dyn Connector>,
    pub(super) host: String,
    pub(super) trust: TlsTrust,
}

impl TlsConnect<PostgresStream> for Tls {
    type Stream = PostgresStream;
    type Error = ExternalError;
    type Future = BoxFuture<'static, Result<PostgresStream, ExternalError>>;

    fn connect(self, stream: PostgresStream) -> Self::Future {
        Box::pin(async move { self.connector.secure(stream.0, &self.host, &self.trust).await.map(PostgresStream) })
    }
}
