//! Last resort: a file of this node for the records of the few operations that an operator needs while all audit devices fail,
//! and for records that no device selects.
//!
//! The file is in the data folder: if that isn't writable, this node has no state to read or change either. Records have the usual form;
//! values are always hashed, with the key of the first failed device. The file is opened for each record, so it can be moved away at any
//! time.
//!
//! Not here: the list of these operations (`last_resort` of their routes).

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;

use super::line::render;
use super::{AuditError, DeviceMap, Event};
use coffer_pool::run_blocking;
use coffer_telemetry::LogRateLimit;

/// Largest size of the file, in bytes: some months of one request a minute. It is never overwritten, because it is evidence.
const BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Part of the file that unauthenticated and unselected requests may fill. They must not lock out operators.
const ORDINARY_BYTES_MAX: u64 = BYTES_MAX / 2;

/// Writes the records that all devices have rejected.
pub struct LastResort {
    /// `None` if there is no file: then such requests are refused.
    path: Option<PathBuf>,
    /// Serializes the writers.
    writing: Arc<Mutex<()>>,
    warned: LogRateLimit,
    failed: LogRateLimit,
}

impl LastResort {
    /// Writes to the file at `path`, which is created when needed.
    pub fn new(path: Option<PathBuf>) -> Self {
        Self { path, writing: Arc::default(), warned: LogRateLimit::default(), failed: LogRateLimit::default() }
    }

    /// Writes the record of `event`, which all of `devices` have rejected.
    ///
    /// # Errors
    /// If the file can't be written or is full.
    pub async fn record(&self, devices: &DeviceMap, event: &Event<'_>) -> Result<(), AuditError> {
        if let Some(unsaid) = self.warned.check(Instant::now()) {
            tracing::warn!(unsaid, "all audit devices have failed, operations that repair the cluster are logged to the last resort");
        }
        self.write(devices, event, if event.caller.accessor.is_some() { BYTES_MAX } else { ORDINARY_BYTES_MAX }).await
    }

    /// Writes the record of `event`, which none of `devices` selects. A filter asks for no record, so a full file rejects no request.
    pub async fn record_unselected(&self, devices: &DeviceMap, event: &Event<'_>) {
        let _logged = self.write(devices, event, ORDINARY_BYTES_MAX).await;
    }

    async fn write(&self, devices: &DeviceMap, event: &Event<'_>, room: u64) -> Result<(), AuditError> {
        let (Some(path), Some((_, first))) = (&self.path, devices.first_key_value()) else { return Err(AuditError::NobodyTookIt) };
        let (file, line, writing) = (path.clone(), render(event, &first.hasher.strict()), self.writing.clone());
        let written = run_blocking(move || {
            let _writing = writing.lock();
            append(&file, &line, room)
        });
        let written = written.await.unwrap_or_else(|error| Err(io::Error::other(error)));
        written.map_err(|error| {
            if let Some(suppressed) = self.failed.check(Instant::now()) {
                tracing::error!(%error, file = %path.display(), suppressed, "failed to write an audit record to the last resort");
            }
            AuditError::Write(error.to_string())
        })
    }
}

/// Appends a complete record or nothing.
fn append(path: &Path, line: &[u8], room: u64) -> io::Result<()> {
    let mut file = OpenOptions::new().append(true).create(true).mode(0o600).open(path)?;
    let before = file.metadata()?.len();
    if before + line.len() as u64 > room {
        return Err(io::Error::other("the file is full: move it to another folder"));
    }
    file.write_all(line).inspect_err(|_| {
        // If this fails too, the next record is damaged. Nothing else can be tried.
        let _ = file.set_len(before);
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn records_are_complete_private_and_bounded() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("last");
        append(&path, b"one\n", 8).unwrap();
        append(&path, b"two\n", 8).unwrap();
        assert!(append(&path, b"three\n", 8).unwrap_err().to_string().contains("the file is full"));
        assert_eq!(std::fs::read(&path).unwrap(), b"one\ntwo\n");
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        std::fs::rename(&path, folder.path().join("moved")).unwrap();
        append(&path, b"three\n", 8).unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"three\n");
    }
}
