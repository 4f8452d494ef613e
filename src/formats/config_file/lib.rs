//! Reads configuration files in HCL and JSON, as stanzas with fields.
//!
//! Errors have file and line, and unknown fields are reported. Not here: the fields of each program.

mod address;
mod fields;
mod log;
#[allow(clippy::unwrap_used, reason = "tests")]
pub mod reference;
mod socket;
mod tls;
mod tree;
mod warnings;

use std::fmt;
use std::path::{Path, PathBuf};

pub use address::fill_address;
pub use fields::StanzaReader;
pub use log::Log;
pub use socket::{SocketConfig, SocketFile};
pub use tls::NO_CIPHER_SUITE;
pub use tree::{Field, Shape, Stanza, parse, parse_except};
pub use warnings::{UnknownKey, Warnings};

use coffer_types::text;

/// Error in a configuration, with its location.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct ConfigError {
    file: String,
    line: usize,
    text: String,
}

impl ConfigError {
    /// Error in a line of a file.
    pub fn at(file: &str, line: usize, text: impl Into<String>) -> Self {
        Self { file: file.to_owned(), line, text: text.into() }
    }
    /// Error without a line.
    pub fn whole(text: impl Into<String>) -> Self {
        Self { file: String::new(), line: 0, text: text.into() }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.file.as_str(), self.line) {
            ("", _) => f.write_str(&self.text),
            (file, 0) => write!(f, "{file}: {}", self.text),
            (file, line) => write!(f, "{file}:{line}: {}", self.text),
        }
    }
}

/// Reads a file, or all files of a folder. Returns each with its name.
///
/// # Errors
/// The first mistake, or a folder without configuration files.
pub fn load(path: &Path, shape: &Shape) -> Result<Vec<(String, Stanza)>, ConfigError> {
    load_except(path, shape, &[])
}

/// Like [`load`], with [`parse_except`].
///
/// # Errors
/// As [`load`].
pub fn load_except(path: &Path, shape: &Shape, keys: &[&str]) -> Result<Vec<(String, Stanza)>, ConfigError> {
    let files = files_of(path)?;
    if files.is_empty() {
        return Err(ConfigError::whole(format!("no .hcl or .json file in {}", path.display())));
    }
    let read = |file: &PathBuf| {
        let name = file.display().to_string();
        let text = read_text(file).map_err(|error| ConfigError::whole(format!("error loading configuration from {name}: {error}")))?;
        let root = parse_except(&name, &text, shape, keys)?;
        Ok((name, root))
    };
    files.iter().map(read).collect()
}

/// Reads a text file in any common encoding.
///
/// # Errors
/// If the file cannot be read, or is no text.
pub fn read_text(path: &Path) -> Result<String, String> {
    text::decode(std::fs::read(path).map_err(|error| error.to_string())?).map_err(|error| error.to_string())
}

/// Reports whether `path` is a pipe or a device, which can be read only once.
pub fn is_stream(path: &Path) -> bool {
    path.metadata().is_ok_and(|metadata| !metadata.is_file() && !metadata.is_dir())
}

/// Returns whether `path` is a folder without configuration files.
pub fn is_empty_folder(path: &Path) -> bool {
    files_of(path).is_ok_and(|files| files.is_empty())
}

fn files_of(path: &Path) -> Result<Vec<PathBuf>, ConfigError> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let entries = std::fs::read_dir(path)
        .map_err(|error| ConfigError::whole(format!("error loading configuration from {}: {error}", path.display())))?;
    let mut files: Vec<PathBuf> = entries
        .filter_map(|entry| entry.ok().map(|entry| entry.path()))
        .filter(|path| path.extension().is_some_and(|extension| extension == "hcl" || extension == "json"))
        // Skip temporary files of editors.
        .filter(|path| path.file_name().is_some_and(|name| !name.to_string_lossy().starts_with(['.', '#'])) && path.is_file())
        .collect();
    files.sort();
    Ok(files)
}
