//! Timeouts for one connection: receiving a request's head, idling between requests, and a client that doesn't read the response. hyper's
//! own timeouts don't distinguish these.
//!
//! There is no timeout while a request is served: bodies and handlers have their own limits.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};

/// The connection preface of HTTP/2.
const PREFACE: &[u8] = b"PRI";

/// Time limits of a connection.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionTimeouts {
    /// Time from a request's first byte to the end of the head, and from the start of a connection to the first request.
    pub head: Duration,
    /// Idle timeout between requests.
    pub idle: Duration,
    /// Longest time in which the client reads no byte of the response.
    pub stall: Duration,
}

/// Activity of one connection: updated by requests, read by the stream and by the connection limit.
#[derive(Debug)]
pub struct Activity {
    start: Instant,
    serving: AtomicUsize,
    /// Number of requests that wait for their bodies.
    arriving: AtomicUsize,
    begun: AtomicUsize,
    /// Start or end of the last request, in milliseconds since the start of the connection.
    changed_ms: AtomicU64,
}

/// A running request; ends on drop.
#[derive(Debug)]
pub struct ActiveRequestGuard {
    activity: Arc<Activity>,
    is_arriving: bool,
}

impl Activity {
    /// The activity of a new connection.
    pub fn start() -> Arc<Self> {
        Arc::new(Self {
            start: Instant::now(),
            serving: AtomicUsize::new(0),
            arriving: AtomicUsize::new(0),
            begun: AtomicUsize::new(0),
            changed_ms: AtomicU64::new(0),
        })
    }

    /// Records the complete head of a request.
    pub fn serve(self: &Arc<Self>) -> ActiveRequestGuard {
        self.begun.fetch_add(1, Ordering::Relaxed);
        self.arriving.fetch_add(1, Ordering::Relaxed);
        self.serving.fetch_add(1, Ordering::Relaxed);
        self.note_change();
        ActiveRequestGuard { activity: self.clone(), is_arriving: true }
    }

    fn note_change(&self) {
        let since_start = u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.changed_ms.store(since_start, Ordering::Relaxed);
    }

    fn changed(&self) -> Instant {
        self.start + Duration::from_millis(self.changed_ms.load(Ordering::Relaxed))
    }

    /// Time since which no request is running; `None` while one is.
    pub fn quiet_since(&self) -> Option<Instant> {
        (self.serving.load(Ordering::Relaxed) == 0).then(|| self.changed())
    }

    /// The priority for closing this connection, if that would lose only data that the client has yet to send. Lowest first: connections
    /// without a request, then those that wait for bodies, each from the longest wait.
    pub fn eviction_rank(&self) -> Option<(bool, Instant)> {
        let serving = self.serving.load(Ordering::Relaxed);
        let is_spare = serving == 0 || serving == self.arriving.load(Ordering::Relaxed);
        is_spare.then(|| (serving > 0, self.changed()))
    }
}

impl ActiveRequestGuard {
    /// Records the complete request.
    pub fn arrived(&mut self) {
        if std::mem::take(&mut self.is_arriving) {
            self.activity.arriving.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Drop for ActiveRequestGuard {
    fn drop(&mut self) {
        self.arrived();
        self.activity.note_change();
        self.activity.serving.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A stream that fails after a timeout.
pub struct TimeoutStream<S> {
    stream: S,
    activity: Arc<Activity>,
    times: ConnectionTimeouts,
    timer: Pin<Box<Sleep>>,
    stalled: Option<Pin<Box<Sleep>>>,
    /// Start of the head that is being received. Unknown on HTTP/2, which also has frames without requests.
    head_since: Option<Instant>,
    begun: usize,
    has_spoken: bool,
    is_h2: bool,
}

impl<S> TimeoutStream<S> {
    /// `stream` with the activity `activity`.
    pub fn new(stream: S, activity: Arc<Activity>, times: ConnectionTimeouts) -> Self {
        let head_since = Some(activity.start);
        let timer = Box::pin(tokio::time::sleep_until(activity.start + times.head));
        Self { stream, activity, times, timer, stalled: None, head_since, begun: 0, has_spoken: false, is_h2: false }
    }

    fn heard(&mut self, bytes: &[u8]) {
        if !self.has_spoken && !bytes.is_empty() {
            self.has_spoken = true;
            self.is_h2 = bytes.starts_with(PREFACE);
        }
        if self.is_h2 {
            self.head_since = None;
        } else if !bytes.is_empty() && self.head_since.is_none() && self.activity.quiet_since().is_some() {
            self.head_since = Some(Instant::now());
        }
    }

    /// The time at which the peer must have sent something, unless a request starts or ends before.
    fn deadline(&mut self) -> Instant {
        let begun = self.activity.begun.load(Ordering::Relaxed);
        if begun != self.begun {
            (self.begun, self.head_since) = (begun, None);
        }
        match (self.activity.quiet_since(), self.head_since) {
            (None, _) => Instant::now() + self.times.idle,
            (Some(_), Some(since)) => since + self.times.head,
            (Some(since), None) => since + self.times.idle,
        }
    }

    fn poll_patience(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        loop {
            let deadline = self.deadline();
            if deadline <= Instant::now() {
                return Poll::Ready(io::ErrorKind::TimedOut.into());
            }
            // An early timer checks again; only an expired or late one is reset.
            if self.timer.is_elapsed() || deadline < self.timer.deadline() {
                self.timer.as_mut().reset(deadline);
            }
            std::task::ready!(self.timer.as_mut().poll(cx));
        }
    }

    /// Returns `written`, or an error if nothing has been sent for too long.
    fn or_stalled<T>(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.stalled = None;
            return written;
        }
        let stall = self.times.stall;
        let timer = self.stalled.get_or_insert_with(|| Box::pin(tokio::time::sleep(stall)));
        timer.as_mut().poll(cx).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for TimeoutStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        match Pin::new(&mut self.stream).poll_read(cx, buffer) {
            Poll::Ready(Ok(())) => {
                self.heard(&buffer.filled()[before..]);
                Poll::Ready(Ok(()))
            }
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            Poll::Pending => self.poll_patience(cx).map(Err),
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for TimeoutStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.or_stalled(cx, written)
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        self.or_stalled(cx, flushed)
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let shut = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.or_stalled(cx, shut)
    }
    fn poll_write_vectored(mut self: Pin<&mut Self>, cx: &mut Context<'_>, slices: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.or_stalled(cx, written)
    }
    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    use super::*;

    const SOON: Duration = Duration::from_millis(20);
    const NEVER: Duration = Duration::from_secs(3600);

    fn paced(head: Duration, idle: Duration) -> (DuplexStream, TimeoutStream<DuplexStream>, Arc<Activity>) {
        let (peer, stream) = duplex(64);
        let activity = Activity::start();
        (peer, TimeoutStream::new(stream, activity.clone(), ConnectionTimeouts { head, idle, stall: SOON }), activity)
    }

    async fn ends(stream: &mut TimeoutStream<DuplexStream>) {
        assert_eq!(stream.read_u8().await.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }

    async fn waits(stream: &mut TimeoutStream<DuplexStream>) {
        assert!(tokio::time::timeout(SOON * 3, stream.read_u8()).await.is_err(), "it waits on");
    }

    #[tokio::test]
    async fn silence_before_the_first_request_ends_a_connection() {
        let (_peer, mut stream, _) = paced(SOON, NEVER);
        ends(&mut stream).await;
    }

    #[tokio::test]
    async fn a_head_must_be_whole_in_time() {
        let (mut peer, mut stream, activity) = paced(SOON, NEVER);
        peer.write_u8(b'G').await.unwrap();
        stream.read_u8().await.unwrap();
        drop(activity.serve());
        waits(&mut stream).await;
        peer.write_u8(b'G').await.unwrap();
        stream.read_u8().await.unwrap();
        ends(&mut stream).await;
    }

    #[tokio::test]
    async fn a_request_that_is_served_is_not_hurried_and_then_the_connection_may_be_idle_for_a_while() {
        let (mut peer, mut stream, activity) = paced(NEVER, SOON);
        peer.write_u8(b'G').await.unwrap();
        stream.read_u8().await.unwrap();
        let serving = activity.serve();
        waits(&mut stream).await;
        peer.write_u8(b'b').await.unwrap();
        assert_eq!(stream.read_u8().await.unwrap(), b'b');
        drop(serving);
        ends(&mut stream).await;
    }

    #[tokio::test]
    async fn frames_of_http2_that_are_no_requests_do_not_make_it_busy() {
        let (mut peer, mut stream, activity) = paced(SOON, SOON * 10);
        peer.write_all(PREFACE).await.unwrap();
        let mut read = [0; 3];
        stream.read_exact(&mut read).await.unwrap();
        drop(activity.serve());
        peer.write_u8(0).await.unwrap();
        stream.read_u8().await.unwrap();
        waits(&mut stream).await;
        ends(&mut stream).await;
    }

    #[tokio::test]
    async fn a_client_that_takes_nothing_of_its_answer_is_left() {
        let (_peer, mut stream, _) = paced(NEVER, NEVER);
        assert_eq!(stream.write_all(&[0; 65]).await.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }
}
