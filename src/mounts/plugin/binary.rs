//! Catalog entries, and the files that they name.

use std::fmt;
use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::str::FromStr;

use aws_lc_rs::digest;
use nix::fcntl::OFlag;
use semver::Version;
use serde::{Deserialize, Serialize};

use crate::StartError;
use coffer_sdk::{EngineError, MountClass};

/// Variables with which the dynamic linker runs other files.
const PRELOAD_VARIABLES: [&str; 2] = ["LD_PRELOAD", "LD_AUDIT"];

/// Type of a plugin in the catalog.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PluginType {
    /// Auth method.
    Auth,
    /// Product of the database engine.
    Database,
    /// Secrets engine.
    Secret,
}

impl PluginType {
    /// All types, by name.
    pub const ALL: [Self; 3] = [Self::Auth, Self::Database, Self::Secret];

    /// Returns the name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Auth => "auth",
            Self::Database => "database",
            Self::Secret => "secret",
        }
    }
}

impl From<MountClass> for PluginType {
    fn from(class: MountClass) -> Self {
        match class {
            MountClass::Secret => Self::Secret,
            MountClass::Auth => Self::Auth,
        }
    }
}

impl FromStr for PluginType {
    type Err = EngineError;

    fn from_str(text: &str) -> Result<Self, EngineError> {
        let unknown = || EngineError::Invalid(format!("{text:?} is not a supported plugin type"));
        Self::ALL.into_iter().find(|kind| kind.name() == text).ok_or_else(unknown)
    }
}

/// A file in the plugin directory.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PluginFile {
    /// Name of the file.
    pub command: String,
    /// In lower-case hexadecimal.
    pub sha256: String,
}

/// Entry of the catalog. `Debug` omits arguments and environment.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PluginEntry {
    /// Type.
    #[serde(rename = "type")]
    pub kind: PluginType,
    /// Name.
    pub name: String,
    /// Such as `v1.2.0`, or empty.
    pub version: String,
    /// The binary.
    #[serde(flatten)]
    pub file: PluginFile,
    /// Arguments of the process.
    pub args: Vec<String>,
    /// Variables of the process, as `NAME=value`.
    pub env: Vec<String>,
}

impl PluginEntry {
    /// Checks the type that the plugin reports.
    ///
    /// # Errors
    /// If it is registered with another one.
    pub fn check_type(&self, reported: PluginType) -> Result<(), StartError> {
        let table = if self.kind == PluginType::Auth { "an auth" } else { "a logical" };
        let mismatch = || StartError(format!("cannot mount {:?} of type {:?} as {table} backend", self.name, reported.name()));
        (reported == self.kind).then_some(()).ok_or_else(mismatch)
    }

    pub(crate) fn variables(&self) -> Result<Vec<(&str, &str)>, StartError> {
        let variables = self.env.iter().map(|text| match text.split_once('=') {
            Some((name, _)) if PRELOAD_VARIABLES.contains(&name) => Err(format!("env must not set {name}, which runs other files")),
            Some((name, value)) if !name.is_empty() => Ok((name, value)),
            _ => Err("each item of env must have the form NAME=value".to_owned()),
        });
        variables.collect::<Result<_, _>>().map_err(StartError)
    }
}

impl fmt::Display for PluginEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}{}{}", self.kind.name(), self.name, if self.version.is_empty() { "" } else { "@" }, self.version)
    }
}

impl fmt::Debug for PluginEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PluginEntry({self})")
    }
}

/// Parses a semantic version. As in Vault, `v` may precede it, and `1.2` is `1.2.0`.
///
/// # Errors
/// With a text for the client.
pub fn parse_version(text: &str) -> Result<Version, EngineError> {
    let bare = text.strip_prefix('v').unwrap_or(text);
    let (numbers, suffix) = bare.split_at(bare.find(['-', '+']).unwrap_or(bare.len()));
    let zeros = ".0".repeat(2_usize.saturating_sub(numbers.matches('.').count()));
    let version = Version::parse(&[numbers, &zeros, suffix].concat()).ok().filter(|_| text.len() <= 128);
    version.ok_or_else(|| EngineError::Invalid(format!("version {:?} is not a valid semantic version", crate::truncate(text))))
}

impl PluginFile {
    /// Opens and hashes the executable `command`, which must be directly in `directory`. Blocks.
    pub(crate) fn open(directory: &Path, command: &str) -> Result<(Self, File), StartError> {
        let unreadable = |error: io::Error| StartError::new(&format!("cannot open {command:?} in plugin_directory"), error);
        if command.contains("..") {
            return Err(StartError("command cannot contain parent references".to_owned()));
        }
        let directory = directory.canonicalize().map_err(unreadable)?;
        let path = directory.join(command.trim_start_matches('/')).canonicalize().map_err(unreadable)?;
        if path.parent() != Some(&directory) {
            return Err(StartError("cannot execute files outside of configured plugin directory".to_owned()));
        }
        // The file may have become a link since, and opening a pipe would block.
        let flags = OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK;
        let mut file = OpenOptions::new().read(true).custom_flags(flags.bits()).open(path).map_err(unreadable)?;
        let metadata = file.metadata().map_err(unreadable)?;
        if !metadata.is_file() || metadata.permissions().mode() & 0o111 == 0 {
            return Err(StartError(format!("{command:?} is not an executable file")));
        }
        let (mut sum, mut buffer) = (digest::Context::new(&digest::SHA256), vec![0; 1 << 16]);
        while let length @ 1.. = file.read(&mut buffer).map_err(unreadable)? {
            sum.update(&buffer[..length]);
        }
        Ok((Self { command: command.to_owned(), sha256: hex::encode(sum.finish()) }, file))
    }

    /// Opens the file if it has the registered hash. Blocks.
    pub(crate) fn verify(&self, directory: &Path) -> Result<File, StartError> {
        let (actual, file) = Self::open(directory, &self.command)?;
        // The actual hash stays undisclosed: who registers a file must know it.
        let mismatch = || StartError(format!("checksums did not match: {:?} does not have the SHA-256 {}", self.command, self.sha256));
        (actual == *self).then_some(file).ok_or_else(mismatch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_canonical() {
        for (text, expected) in [("1", "1.0.0"), ("v1.2", "1.2.0"), ("1.2-rc.1", "1.2.0-rc.1"), ("v0.1.0+ent", "0.1.0+ent")] {
            assert_eq!(parse_version(text).unwrap().to_string(), expected);
        }
        for text in ["", "v", "latest", "1.2.3/4", "1..2"] {
            assert!(parse_version(text).is_err(), "{text}");
        }
    }
}
