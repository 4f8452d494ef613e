//! Audit device `file`: a file, standard output, or nowhere. A record counts as written once the system has it: records aren't synced to
//! disk one by one, as in Vault.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;

use super::queue::{Sink, queued};
use super::rotation::Rotation;
use super::writeback::SyncingWriter;
use super::{AuditDevice, AuditDeviceKind, AuditError};

/// The device type `file`.
pub(super) static KIND: AuditDeviceKind = AuditDeviceKind { name: "file", open };

const MODE_DEFAULT: u32 = 0o600;
/// Prevents waiting for a pipe without a reader. No effect on files.
const NON_BLOCKING: i32 = nix::fcntl::OFlag::O_NONBLOCK.bits();

enum FileTarget {
    File { path: PathBuf, mode: u32, rotation: Option<Rotation>, is_truncated: Arc<AtomicBool> },
    Stdout,
    Discard,
}

struct FileSink {
    target: FileTarget,
    writer: Box<dyn Write + Send>,
    /// Whether the last record in the file is incomplete because the disk was full: the next record must not be appended to it.
    is_torn: bool,
}

fn open(options: &BTreeMap<String, String>) -> Result<Arc<dyn AuditDevice>, AuditError> {
    let path = options
        .get("file_path")
        .or_else(|| options.get("path"))
        .filter(|path| !path.is_empty())
        .ok_or_else(|| AuditError::Options("file_path is required".to_owned()))?;
    let target = match path.as_str() {
        "/dev/stdout" => FileTarget::Stdout,
        "/dev/null" => FileTarget::Discard,
        word if word.eq_ignore_ascii_case("stdout") => FileTarget::Stdout,
        word if word.eq_ignore_ascii_case("discard") => FileTarget::Discard,
        path => {
            FileTarget::File { path: path.into(), mode: mode(options)?, rotation: Rotation::parse(options)?, is_truncated: Arc::default() }
        }
    };
    let writer = target.open()?;
    queued("audit-file", FileSink { target, writer, is_torn: false })
}

fn mode(options: &BTreeMap<String, String>) -> Result<u32, AuditError> {
    let Some(text) = options.get("mode").filter(|text| !text.is_empty()) else { return Ok(MODE_DEFAULT) };
    let mode = u32::from_str_radix(text, 8).map_err(|_| AuditError::Options("mode must be octal, as in 0600".to_owned()))?;
    if mode & !0o666 != 0 {
        return Err(AuditError::Options("mode must not make the file executable".to_owned()));
    }
    Ok(mode)
}

impl FileTarget {
    fn open(&self) -> Result<Box<dyn Write + Send>, AuditError> {
        let to_error = |error: io::Error| AuditError::Open(error.to_string());
        match self {
            Self::Stdout => Ok(Box::new(io::stdout())),
            Self::Discard => Ok(Box::new(io::sink())),
            Self::File { path, mode, rotation, is_truncated } => {
                let create_mode = if *mode == 0 { MODE_DEFAULT } else { *mode };
                let mut options = OpenOptions::new();
                options.append(true);
                let file: File = options.create(true).mode(create_mode).custom_flags(NON_BLOCKING).open(path).map_err(to_error)?;
                if !file.metadata().map_err(to_error)?.is_file() {
                    return Err(AuditError::Open("not a regular file".to_owned()));
                }
                if *mode != 0 {
                    file.set_permissions(std::fs::Permissions::from_mode(*mode)).map_err(to_error)?;
                }
                if rotation.is_some_and(|rotation| rotation.allocate(&file, path)) {
                    is_truncated.store(true, Ordering::Relaxed);
                }
                let file = Arc::new(file);
                Ok(Box::new(SyncingWriter::new(file.clone(), move || file.sync_data()).map_err(to_error)?))
            }
        }
    }
}

impl FileSink {
    /// Begins a new file if `bytes` don't fit into the current one.
    fn rotate_before(&mut self, bytes: usize) -> Result<(), AuditError> {
        let FileTarget::File { path, rotation: Some(rotation), .. } = &self.target else { return Ok(()) };
        let size = std::fs::metadata(path).map(|metadata| metadata.len());
        if size.as_ref().is_ok_and(|size| *size == 0 || size + bytes as u64 <= rotation.bytes) {
            return Ok(());
        }
        if size.is_ok() {
            rotation.shift(path).map_err(|error| AuditError::Write(error.to_string()))?;
        }
        self.reopen()
    }
}

impl Sink for FileSink {
    fn write(&mut self, lines: &[Bytes]) -> Result<(), AuditError> {
        let to_error = |error: io::Error| AuditError::Write(error.to_string());
        let mut bytes = Vec::with_capacity(1 + lines.iter().map(Bytes::len).sum::<usize>());
        if self.is_torn {
            bytes.push(b'\n');
        }
        lines.iter().for_each(|line| bytes.extend_from_slice(line));
        self.rotate_before(bytes.len())?;
        let mut left = &bytes[..];
        while !left.is_empty() {
            match self.writer.write(left) {
                Ok(0) => return Err(to_error(io::ErrorKind::WriteZero.into())),
                Ok(count) => {
                    self.is_torn = left[count - 1] != b'\n';
                    left = &left[count..];
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(to_error(error)),
            }
        }
        self.writer.flush().map_err(to_error)
    }

    fn reopen(&mut self) -> Result<(), AuditError> {
        self.writer = self.target.open()?;
        Ok(())
    }

    fn truncation_flag(&self) -> Arc<AtomicBool> {
        match &self.target {
            FileTarget::File { is_truncated, .. } => is_truncated.clone(),
            FileTarget::Stdout | FileTarget::Discard => Arc::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    fn options(path: &str) -> BTreeMap<String, String> {
        [("file_path".to_owned(), path.to_owned())].into()
    }

    #[tokio::test]
    async fn records_go_to_the_reopened_file_after_a_rotation() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("audit.log");
        let device = open(&options(path.to_str().unwrap())).unwrap();
        device.record(Bytes::from_static(b"one\n")).await.unwrap();
        std::fs::rename(&path, folder.path().join("old")).unwrap();
        device.reopen().await.unwrap();
        device.record(Bytes::from_static(b"two\n")).await.unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "two\n");
        assert_eq!(std::fs::read_to_string(folder.path().join("old")).unwrap(), "one\n");
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    }

    /// A disk with a limited number of free bytes.
    struct Disk(Vec<u8>, usize);

    impl Write for Disk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let count = bytes.len().min(self.1 - self.0.len());
            self.0.extend_from_slice(&bytes[..count]);
            if count == 0 { Err(io::ErrorKind::StorageFull.into()) } else { Ok(count) }
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// Shared with the test.
    struct Shared(Arc<Mutex<Disk>>);

    impl Write for Shared {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().write(bytes)
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn after_a_full_disk_the_next_record_starts_on_a_new_line() {
        let disk = Arc::new(Mutex::new(Disk(Vec::new(), 7)));
        let mut file = FileSink { target: FileTarget::Discard, writer: Box::new(Shared(disk.clone())), is_torn: false };
        let mut write =
            |lines: &[&'static str]| file.write(&lines.iter().map(|line| Bytes::from_static(line.as_bytes())).collect::<Vec<_>>());
        write(&["one\n"]).unwrap();
        write(&["two\n", "three\n"]).unwrap_err();
        write(&["four\n"]).unwrap_err();
        disk.lock().1 = 100;
        write(&["five\n"]).unwrap();
        write(&["six\n", "seven\n"]).unwrap();
        assert_eq!(disk.lock().0, b"one\ntwo\nfive\nsix\nseven\n");
    }

    #[tokio::test]
    async fn unwritable_files_are_rejected() {
        assert!(open(&options("/nowhere/audit.log")).is_err());
        assert!(open(&options("/tmp")).is_err());
        let folder = tempfile::tempdir().unwrap();
        let pipe = folder.path().join("pipe");
        nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
        assert!(open(&options(pipe.to_str().unwrap())).is_err(), "nobody reads it");
        assert!(open(&BTreeMap::new()).is_err());
        for target in ["discard", "Discard", "/dev/null", "/dev/stdout", "STDOUT"] {
            open(&options(target)).unwrap().record(Bytes::from_static(b"\n")).await.unwrap();
        }
        assert!(!std::path::Path::new("STDOUT").exists() && !std::path::Path::new("Discard").exists(), "these are no names of files");
        let mut executable = options("discard");
        executable.insert("file_path".to_owned(), "/tmp/x".to_owned());
        executable.insert("mode".to_owned(), "0755".to_owned());
        assert!(open(&executable).is_err());
    }
}
