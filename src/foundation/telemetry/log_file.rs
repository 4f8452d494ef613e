//! The log file: reopened on request, and rotated by size or age.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;

/// Limits at which a log file is renamed to `NAME-NANOSECONDS.EXTENSION`. By default, there are none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogRotation {
    /// Size at which a new file begins.
    pub bytes: Option<u64>,
    /// Time after which a new file begins.
    pub age: Option<Duration>,
    /// Number of rotated files to retain. Default: all.
    pub max_files: Option<usize>,
}

/// A log file that can be replaced while other threads write to it.
#[derive(Clone, Debug)]
pub(super) struct LogFile {
    path: Arc<Path>,
    rotation: LogRotation,
    current: Arc<Mutex<OpenFile>>,
}

#[derive(Debug)]
struct OpenFile {
    file: File,
    bytes: u64,
    opened: Instant,
}

impl OpenFile {
    fn append_to(path: &Path) -> io::Result<Self> {
        let file = OpenOptions::new().create(true).append(true).open(path)?;
        Ok(Self { bytes: file.metadata()?.len(), file, opened: Instant::now() })
    }

    /// Continues in the file at `path`. A new file gets the mode of the previous one.
    fn reopen(&mut self, path: &Path) -> io::Result<()> {
        let is_new = !path.exists();
        let next = Self::append_to(path)?;
        if let Some(previous) = self.file.metadata().ok().filter(|_| is_new) {
            let _ = next.file.set_permissions(previous.permissions());
        }
        *self = next;
        Ok(())
    }
}

impl LogFile {
    /// Opens `path`, or `name` in it if it is a folder.
    pub(super) fn open(path: &Path, name: &str, rotation: LogRotation) -> io::Result<Self> {
        let path = if path.is_dir() { path.join(name) } else { path.to_owned() };
        let current = OpenFile::append_to(&path)?;
        // A rotation must not rename a link, a pipe or a device.
        let rotates = rotation != LogRotation::default() && current.file.metadata()?.is_file();
        let (path, rotation) = if rotates { (fs::canonicalize(path)?, rotation) } else { (path, LogRotation::default()) };
        Ok(Self { path: path.into(), rotation, current: Arc::new(Mutex::new(current)) })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn reopen(&self) -> io::Result<()> {
        self.current.lock().reopen(&self.path)
    }

    fn is_full(&self, current: &OpenFile) -> bool {
        let LogRotation { bytes, age, .. } = self.rotation;
        current.bytes > 0 && (bytes.is_some_and(|bytes| current.bytes >= bytes) || age.is_some_and(|age| current.opened.elapsed() >= age))
    }

    fn rotate(&self, current: &mut OpenFile) -> io::Result<()> {
        let prefix = format!("{}-", self.path.file_stem().unwrap_or_default().to_string_lossy());
        let suffix = self.path.extension().map(|extension| format!(".{}", extension.to_string_lossy())).unwrap_or_default();
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
        match fs::rename(&self.path, self.path.with_file_name(format!("{prefix}{now}{suffix}"))) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => current.reopen(&self.path)?,
        }
        let (Some(max_files), Some(folder)) = (self.rotation.max_files, self.path.parent()) else { return Ok(()) };
        // The length of the time excludes the logs of other processes, such as `vault-2.log`.
        let is_time = |text: &str| text.len() == now.to_string().len() && text.bytes().all(|byte| byte.is_ascii_digit());
        let is_rotated = |name: &str| name.strip_prefix(&prefix).and_then(|rest| rest.strip_suffix(&suffix)).is_some_and(is_time);
        let entries = fs::read_dir(folder)?.flatten().filter(|entry| entry.file_name().to_str().is_some_and(is_rotated));
        let mut rotated: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
        rotated.sort();
        rotated.iter().rev().skip(max_files).try_for_each(fs::remove_file)
    }
}

impl Write for LogFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut current = self.current.lock();
        if self.is_full(&current)
            && let Err(error) = self.rotate(&mut current)
        {
            // Retried after another period. A log event here would deadlock.
            (current.bytes, current.opened) = (0, Instant::now());
            let _ = writeln!(io::stderr(), "failed to rotate the log file {}: {error}", self.path.display());
        }
        current.file.write_all(line)?;
        current.bytes += line.len() as u64;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    /// Returns the contents of the files in the order of their names.
    fn contents(folder: &Path) -> Vec<String> {
        let mut paths = Vec::from_iter(fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()));
        paths.sort();
        paths.iter().map(|path| fs::read_to_string(path).unwrap()).collect()
    }

    #[test]
    fn a_reopened_log_file_receives_later_lines() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log");
        let mut file = LogFile::open(&path, "", LogRotation::default()).unwrap();
        file.write_all(b"one").unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o604)).unwrap();
        fs::rename(&path, folder.path().join("old")).unwrap();
        file.reopen().unwrap();
        file.write_all(b"two").unwrap();
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o604);
        assert_eq!(contents(folder.path()), ["two", "one"]);
    }

    #[test]
    fn a_folder_gets_the_newest_rotated_files() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("vault-0.log"), "foreign").unwrap();
        let rotation = LogRotation { bytes: Some(2), age: None, max_files: Some(2) };
        let mut file = LogFile::open(&folder.path().join(""), "vault.log", rotation).unwrap();
        b"abcdefg".chunks(1).for_each(|line| file.write_all(line).unwrap());
        assert_eq!(contents(folder.path()), ["foreign", "cd", "ef", "g"]);
    }

    #[test]
    fn a_rotation_by_age_leaves_a_link_in_place() {
        let (links, files) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let link = links.path().join("link");
        symlink(files.path().join("a.log"), &link).unwrap();
        let mut file = LogFile::open(&link, "", LogRotation { age: Some(Duration::ZERO), ..LogRotation::default() }).unwrap();
        b"ab".chunks(1).for_each(|line| file.write_all(line).unwrap());
        assert_eq!((contents(files.path()), contents(links.path())), (vec!["a".into(), "b".into()], vec!["b".into()]));
        assert!(link.is_symlink());
    }
}
