//! An enabled audit device, and whether it works.
//!
//! Not here: distributing records (`broker`), writing them (`file`, `socket`, `syslog`).

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;

use super::line::render;
use super::{AuditDevice, AuditError, Event, Hasher, Selection};

/// How long a device may take to write a record. One that hangs delays all requests once for this time; from then on only [`Device::retry`]
/// uses it.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// An enabled device.
#[derive(Clone)]
pub struct Device {
    /// Hashes values with the device's own key.
    pub hasher: Hasher,
    /// Records that the device gets.
    pub(super) selection: Arc<Selection>,
    writer: Arc<dyn AuditDevice>,
    /// The error of the last record; `None` if it was written.
    trouble: Arc<ArcSwapOption<AuditError>>,
}

impl Device {
    /// An open device. `hasher` has the device's key.
    pub fn new(hasher: Hasher, writer: Arc<dyn AuditDevice>) -> Self {
        Self { hasher, selection: Arc::default(), writer, trouble: Arc::default() }
    }

    /// A device that could not be opened because of `problem`.
    pub fn new_failing(hasher: Hasher, writer: Arc<dyn AuditDevice>, problem: AuditError) -> Self {
        Self { trouble: Arc::new(ArcSwapOption::from_pointee(problem)), ..Self::new(hasher, writer) }
    }

    /// Limits the records that the device gets.
    #[must_use]
    pub fn with_selection(self, selection: Selection) -> Self {
        Self { selection: Arc::new(selection), ..self }
    }

    /// The error of the last record, if it wasn't written.
    pub fn last_error(&self) -> Option<Arc<AuditError>> {
        self.trouble.load_full()
    }

    /// See [`AuditDevice::is_truncated`].
    pub fn is_truncated(&self) -> bool {
        self.writer.is_truncated()
    }

    /// Writes the record of `event`. `path` names the device in the log.
    ///
    /// # Errors
    /// If the record could not be written, or the device hangs.
    pub async fn record(&self, path: &str, event: &Event<'_>) -> Result<(), AuditError> {
        match self.trouble.load().as_deref() {
            Some(AuditError::Hangs) => Err(AuditError::Hangs),
            _ => self.retry(path, event).await,
        }
    }

    /// Writes the record of `event`, also to a device that hung before.
    ///
    /// # Errors
    /// If the record could not be written.
    pub async fn retry(&self, path: &str, event: &Event<'_>) -> Result<(), AuditError> {
        let taken = self.test(event).await;
        self.note(path, taken.as_ref().err());
        taken
    }

    /// Writes the record of `event` to a device that isn't enabled yet. Failures aren't logged, only returned.
    ///
    /// # Errors
    /// If the record could not be written.
    pub async fn test(&self, event: &Event<'_>) -> Result<(), AuditError> {
        let taken = tokio::time::timeout(WRITE_TIMEOUT, self.writer.record(render(event, &self.hasher))).await;
        taken.unwrap_or(Err(AuditError::Hangs))
    }

    /// Reopens the destination.
    ///
    /// # Errors
    /// If it can't be opened. Records continue to go to the old one.
    pub async fn reopen(&self) -> Result<(), AuditError> {
        tokio::time::timeout(WRITE_TIMEOUT, self.writer.reopen()).await.unwrap_or(Err(AuditError::Hangs))
    }

    /// Logs the first failure and the recovery, not each record.
    fn note(&self, path: &str, problem: Option<&AuditError>) {
        if problem.is_none() && self.trouble.load().is_none() {
            return;
        }
        match (self.trouble.swap(problem.cloned().map(Arc::new)), problem) {
            (None, Some(problem)) => {
                tracing::error!(device = path, %problem, "audit device failed, requests are refused unless another device accepts them");
            }
            (Some(_), None) => tracing::info!(device = path, "audit device works again"),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

    use async_trait::async_trait;
    use bytes::Bytes;

    use super::super::{Options, Phase};
    use super::*;
    use coffer_sdk::{Caller, ClientConnection, FieldData, Operation, Request};
    use coffer_types::{ApiPath, RequestId, Timestamp};

    /// A disk that hangs while a test wants it to.
    #[derive(Default)]
    struct Disk {
        hangs: AtomicBool,
        asked: AtomicU32,
    }

    #[async_trait]
    impl AuditDevice for Disk {
        async fn record(&self, _: Bytes) -> Result<(), AuditError> {
            self.asked.fetch_add(1, Ordering::Relaxed);
            if self.hangs.load(Ordering::Relaxed) { std::future::pending().await } else { Ok(()) }
        }
        async fn reopen(&self) -> Result<(), AuditError> {
            Ok(())
        }
    }

    #[tokio::test]
    async fn a_blocked_disk_delays_one_batch_of_records_only() {
        let disk = Arc::new(Disk::default());
        let device = Device::new(Hasher::new(b"salt", Options::parse(&BTreeMap::new()).unwrap()), disk.clone());
        let request = Request {
            id: RequestId::new("r"),
            operation: Operation::Read,
            namespace: String::new(),
            path: ApiPath::parse("a").unwrap(),
            headers_only: false,
            data: FieldData::default(),
            token: None,
            wrap_ttl: None,
            headers: BTreeMap::new(),
            connection: ClientConnection::default(),
            upload: None,
            snapshot: None,
            exact_numbers: None,
        };
        let (headers, caller) = (BTreeMap::new(), Caller::default());
        let event = Event::new(Phase::Request, Timestamp(0), &request, &headers, Operation::Read, &caller);
        device.record("file/", &event).await.unwrap();
        disk.hangs.store(true, Ordering::Relaxed);
        assert_eq!(device.record("file/", &event).await, Err(AuditError::Hangs));
        let since = tokio::time::Instant::now();
        assert_eq!(device.record("file/", &event).await, Err(AuditError::Hangs));
        assert!(since.elapsed() < WRITE_TIMEOUT / 2 && disk.asked.load(Ordering::Relaxed) == 2, "it was not asked again");
        disk.hangs.store(false, Ordering::Relaxed);
        assert!(device.record("file/", &event).await.is_err() && device.last_error().is_some());
        device.retry("file/", &event).await.unwrap();
        assert!(device.last_error().is_none());
        device.record("file/", &event).await.unwrap();
    }
}
