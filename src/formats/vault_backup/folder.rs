//! Reads a folder of the `file` storage: the row `a/b/c` is the file `a/b/_c`.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use super::BackupError;
use super::row_file::{ROW_BYTES_MAX, RowFileWriter};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// A row that every initialized server has.
const KEYRING: &str = "core/_keyring";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct StoredFile {
    value: String,
}

/// Reads all rows below `root`.
pub fn read(root: &Path, rows: &mut RowFileWriter<'_>) -> Result<(), BackupError> {
    if !root.join(KEYRING).is_file() {
        return Err(BackupError::Foreign);
    }
    let (mut keys, mut folders) = (Vec::new(), vec![(root.to_owned(), String::new())]);
    while let Some((folder, prefix)) = folders.pop() {
        for entry in fs::read_dir(&folder)? {
            let entry = entry?;
            let name = entry.file_name().into_string().map_err(|_| BackupError::damaged("a file name is not UTF-8"))?;
            let kind = entry.file_type()?;
            if kind.is_dir() {
                folders.push((entry.path(), format!("{prefix}{name}/")));
            } else if let (true, Some(name)) = (kind.is_file(), name.strip_prefix('_')) {
                let key = format!("{prefix}{name}");
                // A file's name lacks the final slash of this key, which the ciphertext is bound to.
                let is_issuer_config = key.ends_with("/oidc_tokens/config") && key.rsplit('/').nth(3) == Some("logical");
                keys.push(if is_issuer_config { key + "/" } else { key });
            }
        }
    }
    keys.sort_unstable();
    for key in keys {
        rows.push(&key, &value(&file_of(root, &key), &key)?)?;
    }
    Ok(())
}

fn file_of(root: &Path, key: &str) -> PathBuf {
    match key.trim_end_matches('/').rsplit_once('/') {
        Some((folder, name)) => root.join(folder).join(format!("_{name}")),
        None => root.join(format!("_{key}")),
    }
}

fn value(path: &Path, key: &str) -> Result<Vec<u8>, BackupError> {
    let mut json = Vec::new();
    // Base64 and the JSON around it.
    File::open(path)?.take(2 * ROW_BYTES_MAX as u64).read_to_end(&mut json)?;
    let stored: StoredFile = serde_json::from_slice(&json).map_err(|_| BackupError::row(key, "the file is not JSON with a value"))?;
    STANDARD.decode(stored.value).map_err(|_| BackupError::row(key, "the value is not base64"))
}
