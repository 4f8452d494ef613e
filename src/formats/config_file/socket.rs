//! `listener "unix"`: path, mode and owner of the socket.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{FileTypeExt, PermissionsExt, chown};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

use nix::unistd::{Group, User};
use tokio::net::{UnixListener, UnixSocket};

use super::{ConfigError, StanzaReader};

/// Number of connections that may wait to be accepted.
const BACKLOG: u32 = 1024;

/// Settings of a Unix socket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SocketConfig {
    path: PathBuf,
    mode: Option<u32>,
    user: Option<u32>,
    group: Option<u32>,
}

/// File of a bound socket. Removed on drop.
#[derive(Debug)]
pub struct SocketFile(PathBuf);

impl Drop for SocketFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

impl SocketConfig {
    /// Reads `socket_mode`, `socket_user` and `socket_group`.
    ///
    /// # Errors
    /// If the mode is invalid, or the user or group doesn't exist.
    pub fn read(path: PathBuf, fields: &mut StanzaReader<'_>) -> Result<Self, ConfigError> {
        let mode = |text: &str| u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o777);
        let user = |name: &str| name.parse().ok().or_else(|| Some(User::from_name(name).ok()??.uid.as_raw()));
        let group = |name: &str| name.parse().ok().or_else(|| Some(Group::from_name(name).ok()??.gid.as_raw()));
        Ok(Self {
            path,
            mode: fields.known_text("socket_mode", mode, "an octal mode in quotes, such as \"660\"")?,
            user: fields.known_text("socket_user", user, "the name or id of a user, in quotes")?,
            group: fields.known_text("socket_group", group, "the name or id of a group, in quotes")?,
        })
    }

    /// Binds the socket. Replaces that of a killed process.
    ///
    /// # Errors
    /// If the path is in use, or the owner cannot be set.
    pub fn bind(&self) -> io::Result<(UnixListener, SocketFile)> {
        let path = &self.path;
        let is_socket = path.symlink_metadata().is_ok_and(|metadata| metadata.file_type().is_socket());
        if is_socket && UnixStream::connect(path).is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
            fs::remove_file(path)?;
        }
        let socket = UnixSocket::new_stream()?;
        socket.bind(path)?;
        let file = SocketFile(path.clone());
        // Before `listen`, so that no client connects under other permissions.
        if let Some(mode) = self.mode {
            fs::set_permissions(path, Permissions::from_mode(mode))?;
        }
        if self.user.is_some() || self.group.is_some() {
            chown(path, self.user, self.group)?;
        }
        Ok((socket.listen(BACKLOG)?, file))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_an_abandoned_socket_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("s");
        let config = SocketConfig { path: path.clone(), mode: Some(0o660), ..SocketConfig::default() };
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        let bound = config.bind().unwrap();
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o660);
        assert_eq!(config.bind().unwrap_err().kind(), io::ErrorKind::AddrInUse);
        drop(bound);
        assert!(!path.exists());
        fs::write(&path, "data").unwrap();
        assert!(config.bind().is_err() && path.is_file());
    }
}
