//! Continuous writeback of an audit file.
//!
//! A flood produces hundreds of megabytes of records per second. The kernel would write them back in one burst, which blocks the fsyncs of
//! a Raft log on the same disk for seconds. So a thread syncs the file in small parts. No record waits for that thread.

use std::io::{self, Write};
use std::time::Instant;

use tokio::sync::mpsc;

use coffer_pool::on_own_thread;
use coffer_telemetry::LogRateLimit;

const BYTES_PER_SYNC: usize = 1024 * 1024;

/// Requests a sync in the background after every [`BYTES_PER_SYNC`] bytes.
pub(super) struct SyncingWriter<W> {
    inner: W,
    unsynced_bytes: usize,
    sync_requests: mpsc::Sender<()>,
}

impl<W> SyncingWriter<W> {
    /// Starts the thread that calls `sync`, until the writer is dropped.
    pub(super) fn new(inner: W, sync: impl Fn() -> io::Result<()> + Send + 'static) -> io::Result<Self> {
        let (sync_requests, mut requests) = mpsc::channel(1);
        on_own_thread("audit-sync", async move {
            let log_limit = LogRateLimit::default();
            while requests.recv().await.is_some() {
                if let Err(error) = sync()
                    && let Some(suppressed) = log_limit.check(Instant::now())
                {
                    tracing::error!(%error, suppressed, "failed to sync an audit file, records may be lost");
                }
            }
        })?;
        Ok(Self { inner, unsynced_bytes: 0, sync_requests })
    }
}

impl<W: Write> Write for SyncingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.inner.write(bytes)?;
        self.unsynced_bytes += count;
        if self.unsynced_bytes >= BYTES_PER_SYNC {
            self.unsynced_bytes = 0;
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
    use std::sync::mpsc::{Receiver, sync_channel};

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
    fn each_part_is_synced_once_even_after_a_failure() {
        let (mut writer, syncs) = writer();
        let half = vec![0; BYTES_PER_SYNC / 2];
        for _ in 0..3 {
            writer.write_all(&half).unwrap();
            writer.write_all(&half).unwrap();
            syncs.recv_timeout(std::time::Duration::from_secs(20)).unwrap();
        }
        writer.write_all(&half).unwrap();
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
