//! Files that arguments name. Each may be a link, a pipe or a device.
//!
//! Not here: files that commands keep between runs (`files`).

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use coffer_files::{Access, folder_of};
use coffer_types::Secret;
use coffer_vault_backup::unnamed_file;

/// Longest chain of symbolic links, as in Linux.
const LINKS_MAX: usize = 40;
/// Largest file that [`read`] returns. Bundles of authorities are smaller.
const READ_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// Contents of the pipes and devices that [`read`] has consumed.
static CONSUMED: Mutex<BTreeMap<PathBuf, Secret<Vec<u8>>>> = Mutex::new(BTreeMap::new());

/// Reports whether `path` is a pipe or a device.
pub fn is_stream(path: &Path) -> bool {
    path.metadata().is_ok_and(|metadata| !metadata.is_file() && !metadata.is_dir())
}

/// Reports whether standard output goes to `path`.
pub fn is_stdout(path: &Path) -> bool {
    let id = |metadata: fs::Metadata| (metadata.dev(), metadata.ino());
    let stdout = io::stdout().as_fd().try_clone_to_owned().and_then(|descriptor| File::from(descriptor).metadata());
    matches!((stdout.map(id), path.metadata().map(id)), (Ok(stdout), Ok(file)) if stdout == file)
}

/// Reads a small file. Later calls return the current contents of a regular file, and the first contents of a pipe.
pub fn read(path: &Path) -> io::Result<Secret<Vec<u8>>> {
    let read = || {
        let mut bytes = Vec::new();
        let length = File::open(path)?.take(READ_BYTES_MAX + 1).read_to_end(&mut bytes)?;
        let bytes = Secret::new(bytes);
        if length as u64 > READ_BYTES_MAX {
            Err(io::Error::other(format!("the file has more than {READ_BYTES_MAX} bytes")))
        } else {
            Ok(bytes)
        }
    };
    if !is_stream(path) {
        return read();
    }
    let mut consumed = CONSUMED.lock();
    if let Some(bytes) = consumed.get(path) {
        return Ok(bytes.clone());
    }
    Ok(consumed.entry(path.to_owned()).or_insert(read()?).clone())
}

/// A large file that can be read several times. A pipe is copied to a temporary file without a name.
#[derive(Debug)]
pub struct InputFile(File);

impl InputFile {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let mut file = File::open(path)?;
        if file.metadata()?.is_file() {
            return Ok(Self(file));
        }
        let mut copy = unnamed_file()?;
        io::copy(&mut file, &mut copy)?;
        copy.rewind()?;
        Ok(Self(copy))
    }

    /// Starts another pass. Readers of earlier passes share its position.
    ///
    /// # Errors
    /// If the process has no descriptor left.
    pub fn reader(&self) -> io::Result<File> {
        let mut file = self.0.try_clone()?;
        file.rewind()?;
        Ok(file)
    }

    /// Returns a path that opens this file until it is dropped.
    pub(crate) fn path(&self) -> PathBuf {
        format!("/dev/fd/{}", self.0.as_raw_fd()).into()
    }
}

/// Writes to `path` with `fill`. A regular file gets mode 0600, and retains its former contents until the new ones are durable.
pub fn write<T>(path: &Path, fill: impl FnOnce(&mut File) -> io::Result<T>) -> io::Result<T> {
    if let Some(target) = regular_file_at(path)? {
        return coffer_files::replace_with(&target, Access::PRIVATE, fill);
    }
    let mut file = OpenOptions::new().write(true).truncate(true).open(path)?;
    let result = fill(&mut file)?;
    // Pipes and character devices reject an fsync.
    let kind = file.metadata()?.file_type();
    if kind.is_file() || kind.is_block_device() {
        file.sync_all()?;
    }
    Ok(result)
}

/// Follows links to the regular file that `path` names or would create. `None` for a pipe, a device or a file descriptor.
///
/// # Errors
/// If a link can't be followed.
pub fn regular_file_at(path: &Path) -> io::Result<Option<PathBuf>> {
    let mut path = path.to_owned();
    for _ in 0..LINKS_MAX {
        let metadata = match fs::symlink_metadata(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Some(path)),
            metadata => metadata?,
        };
        let folder = fs::canonicalize(folder_of(&path))?;
        // `/dev/stdout` leads to one of these folders. The owner of a descriptor would not see a file that replaces the open one.
        if folder.starts_with("/proc") || folder.starts_with("/dev/fd") {
            return Ok(None);
        }
        if !metadata.is_symlink() {
            return Ok(metadata.is_file().then_some(path));
        }
        path = folder.join(fs::read_link(&path)?);
    }
    Err(io::Error::other("too many levels of symbolic links"))
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::unix::fs::symlink;

    use nix::sys::stat::Mode;

    use super::*;

    fn pipe_in(folder: &Path) -> PathBuf {
        let pipe = folder.join("pipe");
        nix::unistd::mkfifo(&pipe, Mode::S_IRWXU).unwrap();
        pipe
    }

    #[test]
    fn a_pipe_is_written_once_and_read_several_times() {
        let folder = tempfile::tempdir().unwrap();
        let pipe = pipe_in(folder.path());
        let feed = || write(&pipe, |file| file.write_all(b"data")).unwrap();
        std::thread::scope(|scope| {
            scope.spawn(feed);
            let input = InputFile::open(&pipe).unwrap();
            assert_eq!(fs::read_to_string(input.path()).unwrap(), "data");
            assert_eq!([(); 2].map(|()| io::read_to_string(input.reader().unwrap()).unwrap()), ["data"; 2]);
        });
        std::thread::scope(|scope| {
            scope.spawn(feed);
            assert_eq!([(); 2].map(|()| read(&pipe).unwrap().expose().clone()), [b"data"; 2]);
        });
    }

    #[test]
    fn a_failed_write_keeps_the_former_file() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("backup.snap");
        fs::write(&file, "former").unwrap();
        write(&file, |file| file.write_all(b"new").and(Err::<(), _>(io::Error::other("cut")))).unwrap_err();
        assert_eq!(fs::read_to_string(&file).unwrap(), "former");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[test]
    fn only_regular_files_are_replaced() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path().canonicalize().unwrap();
        let open = File::create(folder.join("existing")).unwrap();
        pipe_in(&folder);
        let behind_link = |name: &str, target: &str| {
            symlink(target, folder.join(name)).unwrap();
            regular_file_at(&folder.join(name))
        };
        assert_eq!(behind_link("latest", "existing").unwrap(), Some(folder.join("existing")));
        assert_eq!(behind_link("next", "new").unwrap(), Some(folder.join("new")));
        assert_eq!(behind_link("stream", "pipe").unwrap(), None);
        assert_eq!(behind_link("descriptor", &format!("/dev/fd/{}", open.as_raw_fd())).unwrap(), None);
        assert!(behind_link("loop", "loop").is_err());
    }
}
