//! Last resort: a file of this node for the records of the few operations that an operator needs while all audit devices fail.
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

/// Part of the file that unauthenticated requests may fill: they can read the state of replication, and must not lock out operators.
const UNAUTHENTICATED_BYTES_MAX: u64 = BYTES_MAX / 2;

/// Writes the records that all devices have rejected.
pub struct LastResort {
    /// `None` if there is no file: then such requests are refused.
    path: Option<PathBuf>,
    /// Serializes the writers.
    writing: Arc<Mutex<()>>,
    warned: LogRateLimit,
}

impl LastResort {
    /// Writes to the file at `path`, which is created when needed.
    pub fn new(path: Option<PathBuf>) -> Self {
        Self { path, writing: Arc::default(), warned: LogRateLimit::default() }
    }

    /// Writes the record of `event`, which all of `devices` have rejected.
    ///
    /// # Errors
    /// If the file can't be written or is full.
    pub async fn record(&self, devices: &DeviceMap, event: &Event<'_>) -> Result<(), AuditError> {
        let (Some(path), Some((_, first))) = (&self.path, devices.first_key_value()) else { return Err(AuditError::NobodyTookIt) };
        if let Some(unsaid) = self.warned.check(Instant::now()) {
            tracing::warn!(file = %path.display(), unsaid, "all audit devices have failed, operations that repair the cluster are logged to the last resort");
        }
        let room = if event.caller.accessor.is_some() { BYTES_MAX } else { UNAUTHENTICATED_BYTES_MAX };
        let (path, line, writing) = (path.clone(), render(event, &first.hasher.strict()), self.writing.clone());
        let written = run_blocking(move || {
            let _writing = writing.lock();
            append(&path, &line, room)
        });
        let written = written.await.unwrap_or_else(|error| Err(io::Error::other(error)));
        written.map_err(|error| {
            tracing::error!(%error, "failed to write an audit record to the last resort");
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
