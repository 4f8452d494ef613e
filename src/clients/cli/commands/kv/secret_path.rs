//! Path of a KV secret: mount, path below the mount, and version of the engine.
//!
//! The server reports where the mount ends and which version it has (`sys/internal/ui/mounts/…`).

use serde_json::Value;

use crate::args::Flag;
use crate::call::ApiCall;
use crate::client::Client;
use crate::failure::Failure;
use crate::invocation::{Invocation, members_of};
use crate::route::{clean_path, mount_path};

/// Flag of all `kv` commands.
pub const MOUNT: Flag = Flag::text("mount", "Path of the mount, to which PATH is relative. Default: the beginning of PATH.");

/// Path of a KV secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecretPath {
    /// Path of the mount, with a slash at the end.
    pub mount: String,
    /// Path below the mount.
    pub path: String,
    /// Whether the mount stores versions.
    pub is_v2: bool,
}

impl SecretPath {
    /// Resolves the first argument of a command.
    ///
    /// # Errors
    /// If the server doesn't report the mount.
    pub fn find(run: &Invocation, client: &Client) -> Result<Self, Failure> {
        let argument = run.path(0);
        match run.text("mount").map(mount_path) {
            Some(mount) => {
                let (mount_path, is_v2) = find_mount(client, mount.trim_end_matches('/'))?;
                Ok(Self { mount: if mount_path.is_empty() { mount } else { mount_path }, path: argument, is_v2 })
            }
            None => Self::at(client, &argument),
        }
    }

    /// Resolves a path that begins with the mount.
    ///
    /// # Errors
    /// If the server doesn't report the mount.
    pub fn at(client: &Client, argument: &str) -> Result<Self, Failure> {
        let (mount, is_v2) = find_mount(client, argument)?;
        let path =
            format!("{argument}/").strip_prefix(&mount).map_or_else(|| argument.to_owned(), |rest| rest.trim_end_matches('/').to_owned());
        Ok(Self { mount, path, is_v2 })
    }

    /// Returns the API path of the data.
    pub fn value(&self) -> String {
        if self.is_v2 { self.below("data") } else { clean_path(&format!("{}{}", self.mount, self.path)) }
    }
    /// Returns the API path of a part of the secret: `data`, `metadata`, `delete`, `undelete`, `destroy`.
    pub fn below(&self, part: &str) -> String {
        clean_path(&format!("{}{part}/{}", self.mount, self.path))
    }
}

/// Returns the mount of a path, with a slash at the end, and whether it stores versions. The mount is empty if the server is too old to
/// report it.
///
/// # Errors
/// If the server doesn't report the mount.
pub fn find_mount(client: &Client, path: &str) -> Result<(String, bool), Failure> {
    let call = ApiCall::get(format!("sys/internal/ui/mounts/{path}")).unwrapped();
    let response = match client.envelope(&call) {
        // Old servers don't have this endpoint.
        Err(error) if error.status() == Some(404) => return Ok((String::new(), false)),
        // The server doesn't tell a missing mount from a forbidden one.
        Err(error) if error.status() == Some(403) && client.has_read_time() => {
            return Err(error.during(&format!(
                "No mount that you may use has the path {path} today, which -at needs. If it was disabled or moved, coffer history \
                 shows that, and coffer undo restores a disabled one"
            )));
        }
        other => other.map_err(Failure::from)?,
    };
    let members = members_of(&response.unwrap_or_default());
    let mount = members.get("path").and_then(Value::as_str).unwrap_or_default().to_owned();
    let version = members.get("options").and_then(|options| options.get("version"));
    let is_v2 = version.is_some_and(|version| version.as_str() == Some("2") || version.as_i64() == Some(2));
    Ok((mount, is_v2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_depend_on_the_version_of_the_mount() {
        let secret = SecretPath { mount: "team/kv/".into(), path: "a/b".into(), is_v2: true };
        assert_eq!(secret.value(), "team/kv/data/a/b");
        assert_eq!(secret.below("metadata"), "team/kv/metadata/a/b");
        assert_eq!(SecretPath { is_v2: false, ..secret }.value(), "team/kv/a/b");
        let root = SecretPath { mount: "secret/".into(), path: String::new(), is_v2: true };
        assert_eq!(root.below("metadata"), "secret/metadata");
        let blank = SecretPath { mount: "secret/".into(), path: "1 ".into(), is_v2: true };
        assert_eq!(blank.below("metadata"), "secret/metadata/1 ");
    }
}
