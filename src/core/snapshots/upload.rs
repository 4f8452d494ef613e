//! Uploads as blocking readers.

use std::io::{self, Read};
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures::StreamExt;
use tokio::sync::mpsc;

use coffer_pool::run_blocking;
use coffer_sdk::{ChunkStream, EngineError};

/// Parts of an upload that are queued for the reader.
const PARTS_WAITING: usize = 4;
/// How long the rest of a rejected body is read.
const DRAIN_MAX: Duration = Duration::from_secs(30);

/// An upload as a blocking reader.
pub(crate) struct UploadReader {
    receiver: mpsc::Receiver<io::Result<Bytes>>,
    left: Bytes,
}

impl Read for UploadReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.left.is_empty() {
            match self.receiver.blocking_recv() {
                Some(part) => self.left = part?,
                None => return Ok(0),
            }
        }
        let read = self.left.len().min(out.len());
        self.left.copy_to_slice(&mut out[..read]);
        Ok(read)
    }
}

/// Runs `read` on the blocking pool with `parts` as its input.
///
/// # Errors
/// As `read`, and if it panics.
pub(crate) async fn read_parts<T: Send + 'static>(
    parts: &mut ChunkStream,
    read: impl FnOnce(UploadReader) -> Result<T, EngineError> + Send + 'static,
) -> Result<T, EngineError> {
    let (sender, receiver) = mpsc::channel(PARTS_WAITING);
    let reading = run_blocking(move || read(UploadReader { receiver, left: Bytes::new() }));
    let sending = async {
        while let Some(part) = parts.next().await {
            if sender.send(part).await.is_err() {
                break;
            }
        }
        drop(sender);
    };
    let (read, ()) = tokio::join!(reading, sending);
    read.map_err(|error| EngineError::Internal(error.to_string()))?
}

/// Reads the rest of a rejected upload: many clients read the response only after they have sent the complete body.
pub(crate) async fn drain(parts: &mut ChunkStream) {
    let _ = tokio::time::timeout(DRAIN_MAX, async { while let Some(Ok(_)) = parts.next().await {} }).await;
}
