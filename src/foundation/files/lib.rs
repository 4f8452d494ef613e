//! Atomic, durable replacement of files: readers, and a process that starts after a crash, see the former contents or the new ones.
//!
//! The new contents are written to a partial file, `.NAME.RANDOM.part`, which its writer locks. A link at the path is replaced: callers
//! that follow links resolve them first.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;

use nix::libc::{O_NOFOLLOW, O_NONBLOCK};

const PARTIAL_SUFFIX: &str = ".part";
const RANDOM_CHARS: usize = 6;

/// Mode and owner of a new file. `None` selects the default of the process.
#[derive(Clone, Copy, Debug, Default)]
pub struct Access {
    /// Permission bits. The umask doesn't apply to them.
    pub mode: Option<u32>,
    /// Id of the user.
    pub user: Option<u32>,
    /// Id of the group.
    pub group: Option<u32>,
}

impl Access {
    /// Only the user of the process may read and write.
    pub const PRIVATE: Self = Self { mode: Some(0o600), user: None, group: None };
}

/// Creates or replaces the file at `path` with `contents`.
///
/// # Errors
/// As [`replace_with`].
pub fn replace(path: &Path, contents: &[u8], access: Access) -> io::Result<()> {
    replace_with(path, access, |file| file.write_all(contents))
}

/// Creates or replaces the file at `path` with the output of `fill`, and syncs the file and its folder.
///
/// # Errors
/// If a step fails. The former file is unchanged, unless only the fsync of the folder has failed.
pub fn replace_with<T>(path: &Path, access: Access, fill: impl FnOnce(&mut File) -> io::Result<T>) -> io::Result<T> {
    let name = path.file_name().ok_or_else(|| io::Error::other("invalid file name"))?.to_string_lossy();
    let folder = folder_of(path);
    remove_abandoned(folder, &name);
    let mut partial = tempfile::Builder::new()
        .prefix(&format!(".{name}."))
        .rand_bytes(RANDOM_CHARS)
        .suffix(PARTIAL_SUFFIX)
        // A file with a mode is private until it has its owner.
        .make_in(folder, |path| create_locked(path, if access.mode.is_some() { 0o600 } else { 0o666 }))?;
    let file = partial.as_file_mut();
    let result = fill(file)?;
    if access.user.is_some() || access.group.is_some() {
        fchown(&*file, access.user, access.group)?;
    }
    if let Some(mode) = access.mode {
        file.set_permissions(Permissions::from_mode(mode))?;
    }
    file.sync_all()?;
    partial.persist(path)?;
    match sync_folder(folder) {
        // A user may write to a folder without reading it, and some network file systems can't sync a folder.
        Err(error) if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::InvalidInput | ErrorKind::Unsupported) => Ok(result),
        synced => synced.map(|()| result),
    }
}

/// Returns the name that a partial file gets once it is complete. `None` for the names of other files.
pub fn final_name(partial_name: &str) -> Option<&str> {
    let (name, random) = partial_name.strip_prefix('.')?.strip_suffix(PARTIAL_SUFFIX)?.rsplit_once('.')?;
    (random.len() == RANDOM_CHARS).then_some(name)
}

/// Returns the folder that contains `path`, also for a bare name.
pub fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Makes the names in a folder durable.
///
/// # Errors
/// If the folder can't be opened, or the fsync fails.
pub fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

/// Creates a partial file. After `AlreadyExists`, `tempfile` tries another name.
fn create_locked(path: &Path, mode: u32) -> io::Result<File> {
    let file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    // On a file system without locks, `remove_abandoned` gets no lock either.
    let _ = file.lock();
    // A concurrent writer may have removed the file before it was locked.
    if path.try_exists()? { Ok(file) } else { Err(ErrorKind::AlreadyExists.into()) }
}

/// Removes the partial files of `name` whose writers were killed: they may be large, or contain secrets. A failure doesn't stop the write.
fn remove_abandoned(folder: &Path, name: &str) {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    for entry in entries.filter(|entry| final_name(&entry.file_name().to_string_lossy()) == Some(name)) {
        // Another user may own the folder, and put a link or a pipe there.
        if let Ok(file) = OpenOptions::new().read(true).custom_flags(O_NOFOLLOW | O_NONBLOCK).open(entry.path())
            && file.try_lock_shared().is_ok()
        {
            let _ = fs::remove_file(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt, symlink};

    use nix::unistd::geteuid;

    use super::*;

    fn names(folder: &Path) -> Vec<String> {
        let mut names: Vec<_> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    fn mode(path: &Path) -> u32 {
        path.metadata().unwrap().mode() & 0o777
    }

    #[test]
    fn a_file_is_private_until_it_is_complete() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.pem");
        replace(&path, b"former", Access::PRIVATE).unwrap();
        assert_eq!(mode(&path), 0o600);
        let fill = |file: &mut File| {
            file.write_all(b"new")?;
            assert_eq!(file.metadata()?.mode() & 0o077, 0);
            assert_eq!(fs::read(&path)?, b"former");
            assert_eq!(Vec::from_iter(names(folder.path()).iter().map(|name| final_name(name))), [Some("a.pem"), None]);
            Ok(7)
        };
        assert_eq!(replace_with(&path, Access { mode: Some(0o666), ..Access::default() }, fill).unwrap(), 7);
        assert_eq!((fs::read_to_string(&path).unwrap().as_str(), mode(&path)), ("new", 0o666));
        assert_eq!(names(folder.path()), ["a.pem"]);
    }

    #[test]
    fn the_umask_applies_to_a_file_without_a_mode() {
        let folder = tempfile::tempdir().unwrap();
        let [replaced, created] = ["replaced", "created"].map(|name| folder.path().join(name));
        replace(&replaced, b"", Access::default()).unwrap();
        fs::write(&created, "").unwrap();
        assert_eq!(mode(&replaced), mode(&created));
    }

    #[test]
    fn only_root_sets_another_owner() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a");
        let result = replace(&path, b"", Access { user: Some(54321), group: Some(54322), ..Access::PRIVATE });
        let owner = path.metadata().ok().map(|metadata| (metadata.uid(), metadata.gid()));
        assert_eq!((result.is_ok(), owner), if geteuid().is_root() { (true, Some((54321, 54322))) } else { (false, None) });
    }

    #[test]
    fn a_failed_write_leaves_only_the_former_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a");
        fs::write(&path, "former").unwrap();
        let error = replace_with(&path, Access::PRIVATE, |file| file.write_all(b"new").and(Err::<(), _>(io::Error::other("cut"))));
        assert_eq!(error.unwrap_err().to_string(), "cut");
        assert_eq!(fs::read(&path).unwrap(), b"former");
        fs::create_dir(folder.path().join("b")).unwrap();
        assert_eq!(replace(&folder.path().join("b"), b"new", Access::PRIVATE).unwrap_err().kind(), ErrorKind::IsADirectory);
        assert_eq!(names(folder.path()), ["a", "b"]);
    }

    #[test]
    fn errors_do_not_name_the_partial_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("missing/a");
        assert_eq!(replace(&path, b"", Access::PRIVATE).unwrap_err().to_string(), File::create(&path).unwrap_err().to_string());
    }

    #[test]
    fn a_link_is_replaced_and_not_followed() {
        let folder = tempfile::tempdir().unwrap();
        let [target, link] = ["target", "link"].map(|name| folder.path().join(name));
        fs::write(&target, "former").unwrap();
        symlink(&target, &link).unwrap();
        replace(&link, b"new", Access::PRIVATE).unwrap();
        assert_eq!([target, link].map(|path| fs::read_to_string(path).unwrap()), ["former", "new"]);
    }

    #[test]
    fn a_write_removes_the_abandoned_partial_files_of_its_path() {
        let folder = tempfile::tempdir().unwrap();
        for name in [".a.123456.part", ".a.b.123456.part", ".a.mine.part", "a.part"] {
            fs::write(folder.path().join(name), "secret").unwrap();
        }
        replace(&folder.path().join("a"), b"", Access::PRIVATE).unwrap();
        assert_eq!(names(folder.path()), [".a.b.123456.part", ".a.mine.part", "a", "a.part"]);
    }

    #[test]
    fn concurrent_writers_succeed_and_publish_complete_files() {
        let folder = tempfile::tempdir().unwrap();
        let path = &folder.path().join("a");
        std::thread::scope(|scope| {
            for byte in 0..4 {
                scope.spawn(move || {
                    for _ in 0..25 {
                        replace(path, &[byte; 4096], Access::PRIVATE).unwrap();
                        let contents = fs::read(path).unwrap();
                        assert_eq!(contents, [contents[0]; 4096]);
                    }
                });
            }
        });
        assert_eq!(names(folder.path()), ["a"]);
    }
}
