//! A device that could not be opened when it was enabled. It rejects records, and retries to open.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::{AuditDevice, AuditError};
use coffer_pool::run_blocking;

/// Pause between attempts, during which records are rejected: each attempt may wait for a disk.
const TRY_AGAIN: Duration = Duration::from_secs(1);

type OpenDeviceFn = dyn Fn() -> Result<Arc<dyn AuditDevice>, AuditError> + Send + Sync;

enum State {
    Open(Arc<dyn AuditDevice>),
    /// The error and the time of the last attempt.
    Closed(AuditError, Instant),
    /// An attempt is running, which may take as long as a disk hangs.
    Opening(AuditError),
}

/// Replaces a device until it is open, and then passes records to it.
pub struct RetryOpen {
    open: Arc<OpenDeviceFn>,
    state: Arc<Mutex<State>>,
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock()
}

impl RetryOpen {
    /// For the device that `open` creates, which has just failed with `problem`.
    pub fn new(problem: AuditError, open: impl Fn() -> Result<Arc<dyn AuditDevice>, AuditError> + Send + Sync + 'static) -> Self {
        Self { open: Arc::new(open), state: Arc::new(Mutex::new(State::Closed(problem, Instant::now()))) }
    }

    /// The device, if it is open or can be opened now. Retries after `patience` at the earliest.
    async fn device(&self, patience: Duration) -> Result<Arc<dyn AuditDevice>, AuditError> {
        if let Some(known) = self.known(patience) {
            return known;
        }
        let (open, state) = (self.open.clone(), self.state.clone());
        // The caller may time out before the disk responds: the result is stored in any case.
        let tried = run_blocking(move || {
            let opened = open();
            let mut state = lock(&state);
            *state = match &opened {
                Ok(device) => State::Open(device.clone()),
                Err(problem) => State::Closed(problem.clone(), Instant::now()),
            };
            opened
        });
        tried.await.unwrap_or_else(|error| Err(AuditError::Open(error.to_string())))
    }

    /// `None`: the caller has to open the device.
    fn known(&self, patience: Duration) -> Option<Result<Arc<dyn AuditDevice>, AuditError>> {
        let mut state = lock(&self.state);
        let problem = match &*state {
            State::Open(device) => return Some(Ok(device.clone())),
            State::Closed(problem, since) if since.elapsed() >= patience => problem.clone(),
            State::Closed(problem, _) | State::Opening(problem) => return Some(Err(problem.clone())),
        };
        *state = State::Opening(problem);
        None
    }
}

#[async_trait]
impl AuditDevice for RetryOpen {
    async fn record(&self, line: Bytes) -> Result<(), AuditError> {
        self.device(TRY_AGAIN).await?.record(line).await
    }
    async fn reopen(&self) -> Result<(), AuditError> {
        self.device(Duration::ZERO).await?.reopen().await
    }
    fn is_truncated(&self) -> bool {
        matches!(&*lock(&self.state), State::Open(device) if device.is_truncated())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::super::file;
    use super::*;

    #[tokio::test]
    async fn records_are_accepted_as_soon_as_the_target_exists() {
        let folder = tempfile::tempdir().unwrap();
        let target = folder.path().join("later");
        let options = [("file_path".to_owned(), target.join("audit.log").display().to_string())].into();
        let open = move || (file::KIND.open)(&options);
        let retry_open = RetryOpen::new(open().err().unwrap(), open);
        assert!(retry_open.reopen().await.is_err());
        std::fs::create_dir(&target).unwrap();
        assert!(retry_open.record(Bytes::from_static(b"too soon\n")).await.is_err());
        tokio::time::sleep(TRY_AGAIN).await;
        retry_open.record(Bytes::from_static(b"one\n")).await.unwrap();
        retry_open.record(Bytes::from_static(b"two\n")).await.unwrap();
        assert_eq!(std::fs::read_to_string(target.join("audit.log")).unwrap(), "one\ntwo\n");
    }

    /// The disk responds after the caller has timed out.
    #[tokio::test]
    async fn a_blocked_target_is_opened_by_one_thread_at_a_time() {
        let (hangs, disk) = std::sync::mpsc::channel::<()>();
        let (disk, tries) = (Mutex::new(disk), Arc::new(AtomicU32::new(0)));
        let count = tries.clone();
        let retry_open = RetryOpen::new(AuditError::Hangs, move || {
            count.fetch_add(1, Ordering::Relaxed);
            let _ = disk.lock().recv();
            (file::KIND.open)(&[("file_path".to_owned(), "discard".to_owned())].into())
        });
        tokio::time::timeout(Duration::from_millis(50), retry_open.reopen()).await.unwrap_err();
        assert_eq!(retry_open.reopen().await, Err(AuditError::Hangs));
        drop(hangs);
        let opened = async {
            while retry_open.reopen().await.is_err() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(10), opened).await.unwrap();
        assert_eq!(tries.load(Ordering::Relaxed), 1);
    }
}
