//! Continuous writeback of an audit file.
//!
//! A flood produces hundreds of megabytes of records per second. The kernel would write them back in one burst, which blocks the fsyncs of
//! a Raft log on the same disk for seconds. So a thread syncs the file in small parts. No record waits for that thread.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::time::{Duration, Instant};

use coffer_pool::in_background;
use coffer_telemetry::LogRateLimit;

const BYTES_PER_SYNC: usize = 1024 * 1024;
/// Bounds what a power loss takes from a quiet file.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// Syncs in the background after [`BYTES_PER_SYNC`] bytes or [`SYNC_INTERVAL`], and when it is dropped.
pub(super) struct SyncingWriter<W> {
    inner: W,
    unsynced_bytes: Arc<AtomicUsize>,
    sync_requests: SyncSender<()>,
}

impl<W> SyncingWriter<W> {
    /// Starts the thread that calls `sync`, until the writer is dropped.
    pub(super) fn new(inner: W, sync: impl Fn() -> io::Result<()> + Send + 'static) -> io::Result<Self> {
        let (sync_requests, requests) = sync_channel(1);
        let unsynced_bytes = Arc::<AtomicUsize>::default();
        let writer = Self { inner, unsynced_bytes: unsynced_bytes.clone(), sync_requests };
        in_background("audit-sync", move || {
            let (log_limit, mut is_open) = (LogRateLimit::default(), true);
            while is_open {
                is_open = requests.recv_timeout(SYNC_INTERVAL) != Err(RecvTimeoutError::Disconnected);
                if unsynced_bytes.swap(0, Ordering::AcqRel) > 0
                    && let Err(error) = sync()
                    && let Some(suppressed) = log_limit.check(Instant::now())
                {
                    tracing::error!(%error, suppressed, "failed to sync an audit file, records may be lost");
                }
            }
        })?;
        Ok(writer)
    }
}

impl<W: Write> Write for SyncingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.inner.write(bytes)?;
        if self.unsynced_bytes.fetch_add(count, Ordering::AcqRel) + count >= BYTES_PER_SYNC {
            // A request that is queued already covers these bytes.
            let _ = self.sync_requests.try_send(());
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::Receiver;

    use super::*;

    /// Returns a writer whose syncs block until the test receives them, and then fail.
    fn writer() -> (SyncingWriter<io::Sink>, Receiver<()>) {
        let (sender, syncs) = sync_channel(0);
        let sync = move || {
            sender.send(()).unwrap();
            Err(io::Error::other("disk error"))
        };
        (SyncingWriter::new(io::sink(), sync).unwrap(), syncs)
    }

    #[test]
    fn large_and_small_writes_are_synced_once_even_after_a_failure() {
        let (mut writer, syncs) = writer();
        for bytes in [BYTES_PER_SYNC, 1] {
            writer.write_all(&vec![0; bytes]).unwrap();
            syncs.recv_timeout(Duration::from_secs(20)).unwrap();
        }
        drop(writer);
        assert_eq!(syncs.iter().count(), 0);
    }

    #[test]
    fn writes_continue_during_a_sync_and_share_the_next_one() {
        let (mut writer, syncs) = writer();
        for _ in 0..10 {
            writer.write_all(&vec![0; BYTES_PER_SYNC]).unwrap();
        }
        drop(writer);
        assert!((1..=2).contains(&syncs.iter().count()));
    }
}
