//! Receives request bodies, with limits for size and time, and for the memory of all bodies together.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt};
use http::HeaderMap;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Body;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::response::HttpResponse;
use coffer_sdk::ByteStream;
use coffer_types::limits::{BODY_BYTES_DISCARDED, BODY_BYTES_FREE};

/// How long the rest of a rejected body is received.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest pause of the sender; after that, the client seems to read.
const DISCARD_PAUSE: Duration = Duration::from_secs(1);

/// A body that arrives in parts.
pub trait RequestBody: Body<Data = Bytes, Error: Into<Box<dyn Error + Send + Sync>>> + Send + Unpin + 'static {}

impl<B: Body<Data = Bytes, Error: Into<Box<dyn Error + Send + Sync>>> + Send + Unpin + 'static> RequestBody for B {}

/// Memory for large bodies, shared by all listeners of a node and the requests that other nodes forward to it.
#[derive(Clone, Debug)]
pub struct BodyBudget {
    free_kib: Arc<Semaphore>,
    total_kib: usize,
}

/// A body with its share of the memory budget, which is released on drop.
pub struct ReadBody {
    /// The body.
    pub bytes: Bytes,
    /// Held until the response is complete.
    pub room: Option<OwnedSemaphorePermit>,
}

impl BodyBudget {
    /// Creates a budget of `total_kib` KiB. A body that needs more than that takes all of it.
    pub fn new(total_kib: usize) -> Self {
        Self { free_kib: Arc::new(Semaphore::new(total_kib)), total_kib }
    }

    /// Receives `body`, if it has at max `max` bytes and arrives within `time_limit`.
    pub async fn take(
        &self,
        headers: &HeaderMap,
        mut body: impl RequestBody,
        max: usize,
        time_limit: Duration,
    ) -> Result<ReadBody, HttpResponse> {
        let declared = headers.get(http::header::CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
        if declared.is_some_and(|bytes| bytes > max as u64) {
            // Clients that send `Expect: 100-continue` haven't sent the body yet.
            if !headers.contains_key(http::header::EXPECT) {
                discard(body.into_data_stream()).await;
            }
            return Err(too_large(max));
        }
        let taken = tokio::time::timeout(time_limit, self.collect(Limited::new(&mut body, max), max)).await;
        match taken {
            Ok(Err(response)) => {
                discard(body.into_data_stream()).await;
                Err(response)
            }
            Ok(taken) => taken,
            Err(_) => Err(HttpResponse::error(408, "the request body took too long to arrive")),
        }
    }

    async fn collect(&self, mut body: Limited<&mut impl RequestBody>, max: usize) -> Result<ReadBody, HttpResponse> {
        // Most bodies arrive in one part, which isn't copied.
        let mut bytes = Bytes::new();
        let mut room: Option<OwnedSemaphorePermit> = None;
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| match error.is::<LengthLimitError>() {
                true => too_large(max),
                false => HttpResponse::error(400, "the request body could not be read"),
            })?;
            let Ok(part) = frame.into_data() else { continue };
            self.reserve(bytes.len() + part.len(), &mut room)?;
            bytes = if bytes.is_empty() { part } else { joined(bytes, &part) };
        }
        Ok(ReadBody { bytes, room })
    }

    /// Extends `share` to that of a body of `bytes` bytes.
    pub fn reserve(&self, bytes: usize, share: &mut Option<OwnedSemaphorePermit>) -> Result<(), HttpResponse> {
        // Counted twice: as received, and as parsed.
        let needed = (2 * bytes.saturating_sub(BODY_BYTES_FREE)).div_ceil(1024).min(self.total_kib);
        let missing = needed.saturating_sub(share.as_ref().map_or(0, OwnedSemaphorePermit::num_permits));
        if missing > 0 {
            let missing = u32::try_from(missing).map_err(|_| too_many())?;
            let more = self.free_kib.clone().try_acquire_many_owned(missing).map_err(|_| too_many())?;
            match share {
                Some(share) => share.merge(more),
                None => *share = Some(more),
            }
        }
        Ok(())
    }
}

/// Receives and discards the rest of a rejected body, up to a limit. Many clients read only after sending everything, and closing the
/// connection earlier would discard the response.
pub async fn discard<E>(mut parts: impl Stream<Item = Result<Bytes, E>> + Unpin) {
    let mut left = BODY_BYTES_DISCARDED;
    let read = async {
        while let Ok(Some(Ok(part))) = tokio::time::timeout(DISCARD_PAUSE, parts.next()).await {
            match left.checked_sub(part.len()) {
                Some(rest) => left = rest,
                None => return,
            }
        }
    };
    // A client that needs longer may miss the response.
    let _ = tokio::time::timeout(DISCARD_TIMEOUT, read).await;
}

/// `body` as a stream. Each part must arrive within `time_limit`.
pub fn parts(body: impl RequestBody, time_limit: Duration) -> ByteStream {
    let parts = futures::stream::unfold(Some(body.into_data_stream()), move |parts| async move {
        let mut parts = parts?;
        match tokio::time::timeout(time_limit, parts.next()).await {
            Ok(None) => None,
            Ok(Some(Ok(part))) => Some((Ok(part), Some(parts))),
            Ok(Some(Err(error))) => Some((Err(io::Error::other(error)), None)),
            Err(_) => Some((Err(io::ErrorKind::TimedOut.into()), None)),
        }
    });
    // Readers poll again after the end of a file that is too short.
    ByteStream::new(parts.fuse().boxed())
}

fn joined(bytes: Bytes, part: &[u8]) -> Bytes {
    // Bytes that were joined before belong to this function only, so they grow in place.
    let mut whole = bytes.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]));
    whole.extend_from_slice(part);
    whole.freeze()
}

fn too_large(max: usize) -> HttpResponse {
    HttpResponse::error(413, format!("http: request body too large: the limit is {max} bytes"))
}

/// The response for a large body from an unauthenticated client.
pub fn anonymous_too_large() -> HttpResponse {
    HttpResponse::error(413, format!("http: request body too large: without a valid token, it may have {BODY_BYTES_FREE} bytes"))
}

fn too_many() -> HttpResponse {
    HttpResponse::error(503, "too many large request bodies at one time, try again later").with_header("retry-after", "1".to_owned())
}

#[cfg(test)]
mod tests {
    use futures::TryStreamExt;
    use http_body_util::{Full, StreamBody};
    use hyper::body::Frame;

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    fn streamed(parts: impl Stream<Item = io::Result<Bytes>> + Send + 'static) -> impl RequestBody {
        StreamBody::new(parts.map_ok(Frame::data).boxed())
    }

    async fn take(body_budget: &BodyBudget, bytes: usize, max: usize) -> Result<ReadBody, u16> {
        let taken = body_budget.take(&HeaderMap::new(), Full::from(vec![b'x'; bytes]), max, LONG).await;
        taken.map_err(|response| response.status)
    }

    #[tokio::test]
    async fn a_body_is_bounded() {
        let body_budget = BodyBudget::new(1024);
        assert_eq!(take(&body_budget, 100, 100).await.unwrap().bytes.len(), 100);
        assert_eq!(take(&body_budget, 101, 100).await.err(), Some(413));
        let headers = HeaderMap::from_iter([
            (http::header::CONTENT_LENGTH, http::HeaderValue::from(101)),
            (http::header::EXPECT, http::HeaderValue::from_static("100-continue")),
        ]);
        let declared = body_budget.take(&headers, streamed(futures::stream::pending()), 100, LONG);
        assert_eq!(declared.await.err().map(|response| response.status), Some(413), "without waiting for it");
        let silent = streamed(futures::stream::pending());
        let late = body_budget.take(&HeaderMap::new(), silent, 100, Duration::from_millis(5)).await;
        assert_eq!(late.err().map(|response| response.status), Some(408));
    }

    #[tokio::test]
    async fn a_body_that_is_refused_is_read_to_its_end_and_no_further_than_a_bound() {
        let read = |parts: usize| async move {
            let read = Arc::new(std::sync::atomic::AtomicUsize::new(0));
            let counted = read.clone();
            let part = Bytes::from(vec![0; BODY_BYTES_DISCARDED / 8]);
            let body = futures::stream::iter(vec![part; parts]).map(Ok::<_, io::Error>).inspect(move |_| {
                counted.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            });
            let taken = BodyBudget::new(1024).take(&HeaderMap::new(), streamed(body), 100, LONG).await;
            assert_eq!(taken.err().map(|response| response.status), Some(413));
            read.load(std::sync::atomic::Ordering::Relaxed)
        };
        assert_eq!(read(5).await, 5);
        assert_eq!(read(100).await, 10);
    }

    #[tokio::test]
    async fn a_body_in_parts_ends_with_an_error_if_it_stops_coming() {
        let begun = futures::stream::iter([Ok::<_, io::Error>(Bytes::from_static(b"a"))]).chain(futures::stream::pending());
        let mut parts = parts(streamed(begun), Duration::from_millis(5)).take().unwrap();
        assert_eq!(parts.next().await.unwrap().unwrap(), "a");
        assert_eq!(parts.next().await.unwrap().unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert!(parts.next().await.is_none());
    }

    #[tokio::test]
    async fn large_bodies_together_are_bounded_and_small_ones_pass_all_the_same() {
        let body_budget = BodyBudget::new(200);
        let max = BODY_BYTES_FREE + 100 * 1024;
        let held = take(&body_budget, max, max).await.unwrap();
        assert_eq!(take(&body_budget, BODY_BYTES_FREE + 1, max).await.err(), Some(503));
        assert!(take(&body_budget, BODY_BYTES_FREE, max).await.is_ok());
        drop(held);
        assert!(take(&body_budget, max, max).await.is_ok(), "it is given back");
    }

    #[tokio::test]
    async fn a_body_that_has_ended_stays_so() {
        let mut body = parts(Full::from("short"), Duration::from_secs(1)).take().unwrap();
        assert_eq!(body.next().await.unwrap().unwrap(), "short");
        assert!(body.next().await.is_none() && body.next().await.is_none());
    }
}
