//! Files that commands keep between runs. Each is replaced atomically, so an interrupted command leaves no partial one.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use super::failure::Failure;
use coffer_files::{Access, folder_of, sync_folder};
use coffer_types::text;

/// Ids of a user and a group.
pub type Owner = (u32, u32);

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
    let (user, group) = owner.unzip();
    coffer_files::replace(file, text.as_bytes(), Access { mode: Some(mode), user, group })
        .map_err(|error| Failure::local(format!("cannot write {}: {error}", file.display())))
}

/// Removes a file durably, if it exists.
pub fn remove(file: &Path) -> Result<(), Failure> {
    match fs::remove_file(file).and_then(|()| sync_folder(folder_of(file))) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Failure::local(format!("cannot remove {}: {error}", file.display()))),
        _ => Ok(()),
    }
}
