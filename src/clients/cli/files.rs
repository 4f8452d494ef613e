//! Files that commands keep between runs. Each is replaced atomically, so an interrupted command leaves no partial one.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use super::failure::Failure;
use coffer_types::text;

/// Ids of a user and a group.
pub type Owner = (u32, u32);

/// Ending of a file while it is written.
pub const PARTIAL_SUFFIX: &str = ".partial";

/// Reads a text file. Returns `None` if it is missing.
pub fn read_if_present(file: &Path) -> Result<Option<String>, Failure> {
    let failed = |reason: String| Failure::local(format!("cannot read {}: {reason}", file.display()));
    match fs::read(file) {
        Ok(bytes) => text::decode(bytes).map(Some).map_err(|error| failed(error.to_string())),
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(None),
        Err(error) => Err(failed(error.to_string())),
    }
}

/// Creates a folder and its parents, unless they exist.
pub fn create_folder(folder: &Path, mode: u32) -> Result<(), Failure> {
    let created =
        folder.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| DirBuilder::new().recursive(true).mode(mode).create(folder));
    created.map_err(|error| Failure::local(format!("cannot create {}: {error}", folder.display())))
}

/// Replaces a file durably. Follows no link, because another user may own the folder.
pub fn replace(file: &Path, text: &str, mode: u32, owner: Option<Owner>) -> Result<(), Failure> {
    let mut partial = file.as_os_str().to_owned();
    partial.push(PARTIAL_SUFFIX);
    let partial = PathBuf::from(partial);
    remove(&partial)?;
    let write = || -> io::Result<()> {
        let mut out = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&partial)?;
        owner.map_or(Ok(()), |(user, group)| fchown(&out, Some(user), Some(group)))?;
        out.set_permissions(Permissions::from_mode(mode))?;
        out.write_all(text.as_bytes())?;
        out.sync_all()?;
        fs::rename(&partial, file)?;
        sync_parent(file)
    };
    write().map_err(|error| Failure::local(format!("cannot write {}: {error}", file.display())))
}

/// Removes a file durably, if it exists.
pub fn remove(file: &Path) -> Result<(), Failure> {
    match fs::remove_file(file).and_then(|()| sync_parent(file)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Failure::local(format!("cannot remove {}: {error}", file.display()))),
        _ => Ok(()),
    }
}

fn sync_parent(file: &Path) -> io::Result<()> {
    std::path::absolute(file)?.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
}
