//! Byte streams for bodies that are too large for memory, such as snapshots.

use std::fmt;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use parking_lot::Mutex;

/// Stream of chunks. Ends after an error, which the receiver must not treat as a complete body.
pub type ChunkStream = BoxStream<'static, io::Result<Bytes>>;

/// Shared handle of a [`ChunkStream`], which the first holder can take.
#[derive(Clone)]
pub struct ByteStream(Arc<Mutex<Option<ChunkStream>>>);

impl ByteStream {
    /// Wraps a stream.
    pub fn new(parts: ChunkStream) -> Self {
        Self(Arc::new(Mutex::new(Some(parts))))
    }
    /// Creates a stream of one chunk.
    pub fn of(bytes: Bytes) -> Self {
        Self::new(stream::iter([Ok(bytes)]).boxed())
    }
    /// Takes the stream; `None` if it is already taken.
    pub fn take(&self) -> Option<ChunkStream> {
        self.0.lock().take()
    }
}

impl fmt::Debug for ByteStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ByteStream")
    }
}

/// Response body that is generated while it is sent.
#[derive(Clone, Debug)]
pub struct StreamedBody {
    /// Media type.
    pub content_type: &'static str,
    /// Additional headers, with names in lower case.
    pub headers: Vec<(&'static str, String)>,
    /// Content of the body.
    pub body: ByteStream,
}
