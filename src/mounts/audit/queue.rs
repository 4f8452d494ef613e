//! One thread for each device. Queued records are written together, and a device that hangs blocks only its own queue.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use super::{AuditDevice, AuditError};
use coffer_chaos::failpoint;
use coffer_pool::on_own_thread;

/// Most queued records; beyond them, requests wait.
const QUEUE_LEN_MAX: usize = 1024;

/// A blocking destination of records.
pub(super) trait Sink: Send + 'static {
    /// Writes complete records with their line ends; returns when the system has them.
    ///
    /// # Errors
    /// If one of them could not be written.
    fn write(&mut self, lines: &[Bytes]) -> Result<(), AuditError>;
    /// Reopens the destination.
    ///
    /// # Errors
    /// If it can't be opened. Records continue to go to the old one.
    fn reopen(&mut self) -> Result<(), AuditError>;
    /// Returns the flag that the sink sets when it deletes records early.
    fn truncation_flag(&self) -> Arc<AtomicBool> {
        Arc::default()
    }
}

type WriteResultSender = oneshot::Sender<Result<(), AuditError>>;

enum Job {
    Record(Bytes, WriteResultSender),
    Reopen(WriteResultSender),
}

struct Queue {
    jobs: mpsc::Sender<Job>,
    /// Has one slot. While it is taken, the thread will read all queued jobs.
    wakeups: mpsc::Sender<()>,
    is_truncated: Arc<AtomicBool>,
}

/// Wakes the thread when dropped, so also if its request is cancelled.
struct WakeGuard<'q>(Option<mpsc::Permit<'q, ()>>);

impl Drop for WakeGuard<'_> {
    fn drop(&mut self) {
        if let Some(permit) = self.0.take() {
            permit.send(());
        }
    }
}

/// A device that writes to `sink` on a thread with this name.
///
/// # Errors
/// If the thread can't be started.
pub(super) fn queued(thread: &str, sink: impl Sink) -> Result<Arc<dyn AuditDevice>, AuditError> {
    let (jobs, waiting) = mpsc::channel(QUEUE_LEN_MAX);
    let (wakeups, woken) = mpsc::channel(1);
    let is_truncated = sink.truncation_flag();
    on_own_thread(thread, write_lines(sink, waiting, woken)).map_err(|error| AuditError::Open(error.to_string()))?;
    Ok(Arc::new(Queue { jobs, wakeups, is_truncated }))
}

/// Runs until the device is dropped.
async fn write_lines(mut sink: impl Sink, mut waiting: mpsc::Receiver<Job>, mut woken: mpsc::Receiver<()>) {
    let (mut lines, mut writers, mut reopens) = (Vec::new(), Vec::new(), Vec::new());
    while woken.recv().await.is_some() {
        while let Ok(job) = waiting.try_recv() {
            match job {
                Job::Record(line, done) => {
                    lines.push(line);
                    writers.push(done);
                }
                Job::Reopen(done) => reopens.push(done),
            }
        }
        let written = if lines.is_empty() { Ok(()) } else { write(&mut sink, &lines) };
        lines.clear();
        for done in writers.drain(..) {
            // The request may have timed out.
            let _ = done.send(written.clone());
        }
        for done in reopens.drain(..) {
            // The request may have timed out.
            let _ = done.send(sink.reopen());
        }
    }
}

fn write(sink: &mut impl Sink, lines: &[Bytes]) -> Result<(), AuditError> {
    failpoint!("audit-write.before", AuditError::Write("told to fail".to_owned()));
    sink.write(lines)?;
    failpoint!("audit-write.after", AuditError::Write("told to fail".to_owned()));
    Ok(())
}

#[async_trait]
impl AuditDevice for Queue {
    async fn record(&self, line: Bytes) -> Result<(), AuditError> {
        self.ask(|done| Job::Record(line, done)).await
    }
    async fn reopen(&self) -> Result<(), AuditError> {
        self.is_truncated.store(false, Ordering::Relaxed);
        self.ask(Job::Reopen).await
    }
    fn is_truncated(&self) -> bool {
        self.is_truncated.load(Ordering::Relaxed)
    }
}

impl Queue {
    async fn ask(&self, job: impl FnOnce(WriteResultSender) -> Job) -> Result<(), AuditError> {
        let ended = || AuditError::Write("the audit thread has stopped".to_owned());
        let (done, result) = oneshot::channel();
        self.jobs.send(job(done)).await.map_err(|_| ended())?;
        if let Ok(permit) = self.wakeups.try_reserve() {
            let _wake = WakeGuard(Some(permit));
            // Requests that are ready add their records first: a context switch and a system call cost more than a record.
            tokio::task::yield_now().await;
        }
        result.await.map_err(|_| ended())?
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;

    /// Counts records, and can fail writes that contain a certain one.
    struct BatchSizeSink(Vec<usize>);

    impl Sink for BatchSizeSink {
        fn write(&mut self, lines: &[Bytes]) -> Result<(), AuditError> {
            self.0.push(lines.len());
            if lines.iter().any(|line| line == "full") { Err(AuditError::Write("full".to_owned())) } else { Ok(()) }
        }
        /// Returns the number of writes and of records.
        fn reopen(&mut self) -> Result<(), AuditError> {
            Err(AuditError::Open(format!("{} {}", self.0.len(), self.0.iter().sum::<usize>())))
        }
    }

    #[tokio::test]
    async fn queued_records_are_written_together_with_separate_results() {
        let (jobs, waiting) = mpsc::channel(QUEUE_LEN_MAX);
        let (wakeups, woken) = mpsc::channel(1);
        let device = Queue { jobs, wakeups, is_truncated: Arc::default() };
        let together = join_all((0..100).map(|_| device.record(Bytes::from_static(b"line"))));
        // The writer starts once all requests wait.
        let begins = async {
            tokio::spawn(write_lines(BatchSizeSink(Vec::new()), waiting, woken));
        };
        let (taken, ()) = tokio::join!(together, begins);
        assert!(taken.iter().all(Result::is_ok));
        assert_eq!(device.reopen().await, Err(AuditError::Open("1 100".to_owned())));
        assert_eq!(device.record(Bytes::from_static(b"full")).await, Err(AuditError::Write("full".to_owned())));
        assert_eq!(device.record(Bytes::from_static(b"line")).await, Ok(()), "the next one is asked anew");
    }

    #[tokio::test]
    async fn a_cancelled_request_strands_no_record() {
        let device = queued("test", BatchSizeSink(Vec::new())).unwrap();
        let [mut first, mut second] = ["a", "b"].map(|line| device.record(line.into()));
        assert!(futures::poll!(&mut first).is_pending() && futures::poll!(&mut second).is_pending());
        drop(first);
        assert_eq!(second.await, Ok(()));
        assert_eq!(device.reopen().await, Err(AuditError::Open("1 2".to_owned())));
    }
}
