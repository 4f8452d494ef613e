//! Snapshot files in a folder. A file gets its name once it is complete and durable, and only its owner can read it.
//!
//! Not here: schedules and retention (`core::snapshots`).

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use coffer_files::{Access, final_name, folder_of, sync_folder};

const BUFFER_BYTES: usize = 256 * 1024;

/// A snapshot file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotFile {
    /// File name.
    pub name: String,
    /// Size in bytes.
    pub bytes: u64,
}

/// Writes `source` to the file `name` in `folder`, which is created if it is missing. Returns the size of the file.
///
/// # Errors
/// If the file cannot be written, or is larger than `bytes_max`. The incomplete file is removed.
pub fn write_file(folder: &Path, name: &str, source: &mut dyn Read, bytes_max: u64) -> io::Result<u64> {
    if !folder.exists() {
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        sync_folder(folder_of(folder))?;
    }
    coffer_files::replace_with(&folder.join(name), Access::PRIVATE, |file| copy(source, file, bytes_max))
}

fn copy(source: &mut dyn Read, file: &mut File, bytes_max: u64) -> io::Result<u64> {
    let (mut bytes, mut buffer) = (0, vec![0; BUFFER_BYTES]);
    loop {
        let read = source.read(&mut buffer)?;
        if read == 0 {
            return Ok(bytes);
        }
        bytes += read as u64;
        if bytes > bytes_max {
            return Err(io::Error::new(
                io::ErrorKind::FileTooLarge,
                format!("the snapshot is larger than the available {bytes_max} bytes"),
            ));
        }
        file.write_all(&buffer[..read])?;
    }
}

/// Removes incomplete files, which a killed process leaves behind, if `is_selected` accepts their final name.
///
/// # Errors
/// If a file cannot be removed.
pub fn remove_partial_files(folder: &Path, is_selected: impl Fn(&str) -> bool) -> io::Result<()> {
    // Stored by 0.3.0: `NAME.part`.
    let is_partial = |name: &str| final_name(name).or_else(|| name.strip_suffix(".part")).is_some_and(&is_selected);
    for part in list_files(folder, is_partial)? {
        fs::remove_file(folder.join(part.name))?;
    }
    Ok(())
}

/// Returns the files in `folder` whose names `is_selected` accepts, sorted by name. Empty if the folder does not exist.
///
/// # Errors
/// If the folder cannot be read.
pub fn list_files(folder: &Path, is_selected: impl Fn(&str) -> bool) -> io::Result<Vec<SnapshotFile>> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut files = Vec::new();
    for entry in entries {
        let entry = entry?;
        let Ok(name) = entry.file_name().into_string() else { continue };
        let metadata = match entry.metadata() {
            // Removed since the folder was read.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            metadata => metadata?,
        };
        if metadata.is_file() && is_selected(&name) {
            files.push(SnapshotFile { name, bytes: metadata.len() });
        }
    }
    files.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(files)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn files_are_private_and_never_incomplete() {
        let temp = tempfile::tempdir().unwrap();
        let folder = temp.path().join("a/b");
        assert_eq!(list_files(&folder, |_| true).unwrap(), []);
        assert_eq!(write_file(&folder, "one", &mut &b"12345"[..], 5).unwrap(), 5);
        assert_eq!(folder.join("one").metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(folder.metadata().unwrap().permissions().mode() & 0o777, 0o700);
        let error = write_file(&folder, "two", &mut &b"123456"[..], 5).unwrap_err();
        assert!(error.to_string().contains("available 5 bytes"), "{error}");
        struct Broken;
        impl Read for Broken {
            fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
                Err(io::Error::other("broken off"))
            }
        }
        write_file(&folder, "one", &mut b"12".chain(Broken), 5).unwrap_err();
        assert_eq!(fs::read(folder.join("one")).unwrap(), b"12345", "the previous file is unchanged");
        assert_eq!(list_files(&folder, |_| true).unwrap(), [SnapshotFile { name: "one".to_owned(), bytes: 5 }]);
        assert_eq!(list_files(&folder, |name| name != "one").unwrap(), []);
        ["two.part", "three.part", ".two.123456.part", ".three.123456.part"]
            .iter()
            .for_each(|name| fs::write(folder.join(name), "1").unwrap());
        remove_partial_files(&folder, |name| name == "two").unwrap();
        let names: Vec<String> = list_files(&folder, |_| true).unwrap().into_iter().map(|file| file.name).collect();
        assert_eq!(names, [".three.123456.part", "one", "three.part"]);
    }
}
