//! The stream below TLS. SQL Server expects the records of the handshake within prelogin packets, and later ones without.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::wire::{HEADER_BYTES, PRELOGIN, data_length, packets};
use coffer_sdk::external::ConnectionStream;

/// Ends the framing of a [`HandshakeStream`], which the TLS stream owns by then.
pub struct HandshakeHandle(Arc<AtomicBool>);

impl HandshakeHandle {
    pub fn finish(self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

pub struct HandshakeStream {
    inner: Box<dyn ConnectionStream>,
    is_framing: Arc<AtomicBool>,
    /// Header of the next received packet, and how many of its bytes have arrived.
    header: ([u8; HEADER_BYTES], usize),
    /// Bytes of the received packet that are not read yet.
    unread: usize,
    /// Records that the next flush sends as one message.
    records: Vec<u8>,
    /// Packets that are not sent yet.
    unsent: Vec<u8>,
}

impl HandshakeStream {
    pub fn new(inner: Box<dyn ConnectionStream>) -> (Self, HandshakeHandle) {
        let is_framing = Arc::new(AtomicBool::new(true));
        let handle = HandshakeHandle(is_framing.clone());
        (Self { inner, is_framing, header: Default::default(), unread: 0, records: Vec::new(), unsent: Vec::new() }, handle)
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.unsent.extend(packets(PRELOGIN, 0, &std::mem::take(&mut self.records)));
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.inner).poll_write(cx, &self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                sent => drop(self.unsent.drain(..sent)),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for HandshakeStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.poll_send(cx))?;
        if !this.is_framing.load(Ordering::Relaxed) {
            return Pin::new(&mut this.inner).poll_read(cx, buffer);
        }
        while this.unread == 0 {
            let (header, filled) = &mut this.header;
            let mut rest = ReadBuf::new(&mut header[*filled..]);
            ready!(Pin::new(&mut this.inner).poll_read(cx, &mut rest))?;
            if rest.filled().is_empty() {
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            }
            *filled += rest.filled().len();
            if *filled == HEADER_BYTES {
                (*filled, this.unread) = (0, data_length(header).ok_or(io::ErrorKind::InvalidData)?);
            }
        }
        let mut data = ReadBuf::new(buffer.initialize_unfilled_to(this.unread.min(buffer.remaining())));
        ready!(Pin::new(&mut this.inner).poll_read(cx, &mut data))?;
        let length = data.filled().len();
        this.unread -= length;
        buffer.advance(length);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for HandshakeStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.is_framing.load(Ordering::Relaxed) {
            self.records.extend(bytes);
            return Poll::Ready(Ok(bytes.len()));
        }
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.inner).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}
