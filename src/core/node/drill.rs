//! Drills: for a stored span of time, the nodes of a cluster are silent for clients and for other sites.
//!
//! Each node ends the drill by its own clock, so it needs no operator and no other node. Not here: whether the set can spare the site
//! (`set::api::drill`).

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::base::{NodeContext, keys};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The row of a drill.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drill {
    /// The wall time of the start.
    pub start_ms: u64,
    /// The wall time of the end.
    pub end_ms: u64,
}

/// The state of a drill on this node. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Silence(Arc<SilenceState>);

#[derive(Debug, Default)]
struct SilenceState {
    is_on: AtomicBool,
    changed: Notify,
}

impl Silence {
    /// Reports whether this node is silent now.
    pub fn is_on(&self) -> bool {
        self.0.is_on.load(Ordering::Acquire)
    }

    /// Waits until this node is not silent.
    pub async fn ended(&self) {
        loop {
            let changed = self.0.changed.notified();
            if !self.is_on() {
                return;
            }
            changed.await;
        }
    }

    /// Makes `stream` take part in drills.
    pub fn wrap<S>(&self, stream: S) -> SilentStream<S> {
        SilentStream { stream, silence: self.clone(), reads: Link::Open, writes: Link::Open }
    }

    /// Follows the stored drill until `stop`.
    pub async fn follow(self, ctx: Arc<NodeContext>, stop: CancellationToken) {
        let mut drill = Drill::default();
        while stop.run_until_cancelled(tokio::time::sleep(POLL_INTERVAL)).await.is_some() {
            if let Some(stored) = ctx.begin().ok().and_then(|mut txn| txn.get_json(&keys::drill()).ok()) {
                drill = stored.unwrap_or_default();
            }
            self.set((drill.start_ms..drill.end_ms).contains(&ctx.now().0));
        }
    }

    fn set(&self, is_on: bool) {
        if self.0.is_on.swap(is_on, Ordering::AcqRel) == is_on {
            return;
        }
        if is_on {
            tracing::warn!("drill started, this node ignores clients and other sites");
        } else {
            tracing::warn!("drill ended");
        }
        self.0.changed.notify_waiters();
    }
}

/// A connection that hangs during a drill. If it was used then, it fails afterwards: a lost site would not run old requests either.
pub struct SilentStream<S> {
    stream: S,
    silence: Silence,
    // Separate, because different tasks may read and write.
    reads: Link,
    writes: Link,
}

enum Link {
    Open,
    Hanging(BoxFuture<'static, ()>),
    Broken,
}

impl Link {
    fn poll_open(&mut self, silence: &Silence, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            match self {
                Self::Open if !silence.is_on() => return Poll::Ready(Ok(())),
                Self::Open => {
                    let silence = silence.clone();
                    *self = Self::Hanging(Box::pin(async move { silence.ended().await }));
                }
                Self::Hanging(ended) => {
                    ready!(ended.as_mut().poll(cx));
                    *self = Self::Broken;
                }
                Self::Broken => return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into())),
            }
        }
    }
}

impl<S: Unpin> SilentStream<S> {
    fn poll_writable(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Pin<&mut S>>> {
        self.writes.poll_open(&self.silence, cx).map_ok(|()| Pin::new(&mut self.stream))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for SilentStream<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.reads.poll_open(&this.silence, cx))?;
        Pin::new(&mut this.stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for SilentStream<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.get_mut().poll_writable(cx))?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(self: Pin<&mut Self>, cx: &mut Context<'_>, slices: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>> {
        ready!(self.get_mut().poll_writable(cx))?.poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.get_mut().poll_writable(cx))?.poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.get_mut().poll_writable(cx))?.poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn a_request_that_arrives_during_a_drill_is_never_read() {
        let silence = Silence::default();
        let (mut client, server) = tokio::io::duplex(16);
        let mut server = silence.wrap(server);
        client.write_u8(1).await.unwrap();
        assert_eq!(server.read_u8().await.unwrap(), 1);
        silence.set(true);
        client.write_u8(2).await.unwrap();
        assert!(server.read_u8().now_or_never().is_none());
        assert!(server.write_u8(3).now_or_never().is_none());
        silence.set(false);
        assert_eq!(server.read_u8().await.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
    }
}
