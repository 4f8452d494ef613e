//! The child process of a plugin: its environment, and its end.

use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::process::{ChildStderr, ChildStdout};
use tokio::sync::{oneshot, watch};

use super::launcher;
use crate::{HostConfig, PluginEntry, PluginType, StartError};

/// Variables that a plugin doesn't inherit, by prefix: the server's settings, and the credentials of seals.
const WITHHELD: &[&str] = &[
    "VAULT_",
    "BAO_",
    "COFFER_",
    "PLUGIN_",
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_CONTAINER_",
    "AWS_ROLE_",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AZURE_CLIENT_",
    "AZURE_FEDERATED_TOKEN_FILE",
    "IDENTITY_",
    "GOOGLE_APPLICATION_CREDENTIALS",
    "GOOGLE_CREDENTIALS",
    "OCI_CONFIG_FILE",
    "CONSUL_HTTP_TOKEN",
    "NOTIFY_SOCKET",
];

/// A child process in a group of its own, which is killed on drop.
pub(super) struct Child {
    pub pid: Pid,
    /// Private folder for sockets, removed after the exit.
    pub folder: PathBuf,
    exit: watch::Receiver<Option<String>>,
}

impl Child {
    pub async fn spawn(
        config: &HostConfig,
        entry: &PluginEntry,
        certificate: &str,
    ) -> Result<(Self, ChildStdout, ChildStderr), StartError> {
        let (config, entry, certificate) = (config.clone(), entry.clone(), certificate.to_owned());
        let (tx, rx) = oneshot::channel();
        // The kernel kills the plugin when the thread that has started it ends, so no thread of a pool will do.
        let parent = move || match spawn_blocking(&config, &entry, &certificate) {
            Err(error) => drop(tx.send(Err(error))),
            Ok((mut process, folder)) => {
                let (pid, (exited, exit)) = (Pid::from_raw(process.id().cast_signed()), watch::channel(None));
                let pipes = process.stdout.take().zip(process.stderr.take()).expect("both are piped");
                drop(tx.send(Ok((Self { pid, folder: folder.path().to_owned(), exit }, pipes))));
                let status = process.wait().map_or_else(|error| error.to_string(), |status| status.to_string());
                kill_group(pid);
                drop(folder);
                exited.send_replace(Some(status));
            }
        };
        std::thread::Builder::new().name("plugin".to_owned()).spawn(parent).map_err(spawn_error)?;
        let (child, (stdout, stderr)) = rx.await.map_err(|error| spawn_error(io::Error::other(error)))??;
        Ok((child, ChildStdout::from_std(stdout).map_err(spawn_error)?, ChildStderr::from_std(stderr).map_err(spawn_error)?))
    }

    /// Waits for the exit, and returns its status.
    pub async fn wait(&self) -> String {
        self.exit.clone().wait_for(Option::is_some).await.ok().and_then(|status| status.clone()).unwrap_or_default()
    }

    pub fn kill(&self) {
        if self.exit.borrow().is_none() {
            kill_group(self.pid);
        }
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        self.kill();
    }
}

fn kill_group(pid: Pid) {
    // Fails if no process is left.
    let _ = killpg(pid, Signal::SIGKILL);
}

fn spawn_error(error: io::Error) -> StartError {
    StartError::new("start the process", error)
}

fn spawn_blocking(
    config: &HostConfig,
    entry: &PluginEntry,
    certificate: &str,
) -> Result<(std::process::Child, tempfile::TempDir), StartError> {
    let directory = config.directory()?;
    let file: File = entry.file.verify(&directory)?;
    let folder = private_folder(&config.tmpdir.clone().unwrap_or_else(std::env::temp_dir))?;
    let path = directory.join(entry.file.command.trim_start_matches('/'));
    let (cookie, protocols) = match entry.kind {
        PluginType::Database => (("VAULT_DATABASE_PLUGIN", "926a0820-aea2-be28-51d6-83cdf00e8edb"), "5,6"),
        PluginType::Auth | PluginType::Secret => (("VAULT_BACKEND_PLUGIN", "6669da05-b1c8-4f49-97d9-c8e5bed98e20"), "5"),
    };
    let protocol = [
        cookie,
        ("PLUGIN_PROTOCOL_VERSIONS", protocols),
        ("PLUGIN_CLIENT_CERT", certificate),
        ("VAULT_PLUGIN_AUTOMTLS_ENABLED", "true"),
        ("VAULT_PLUGIN_METADATA_MODE", "false"),
        ("VAULT_VERSION", coffer_types::API_VERSION),
    ];
    let is_withheld =
        |name: &str| WITHHELD.iter().any(|prefix| name.starts_with(prefix)) || config.withheld.iter().any(|other| other == name);
    let inherited = std::env::vars_os().filter(|(name, _)| !is_withheld(&name.to_string_lossy()));
    let mut command = launcher::command(&path, folder.path()).map_err(spawn_error)?;
    command.args(&entry.args).env_clear().envs(inherited).envs(entry.variables()?).envs(protocol);
    command.env("PLUGIN_UNIX_SOCKET_DIR", folder.path()).process_group(0).stdin(file).stdout(Stdio::piped()).stderr(Stdio::piped());
    Ok((command.spawn().map_err(spawn_error)?, folder))
}

fn private_folder(parent: &Path) -> Result<tempfile::TempDir, StartError> {
    let folder = tempfile::Builder::new().prefix("coffer-plugin-").permissions(Permissions::from_mode(0o700)).tempdir_in(parent);
    folder.map_err(|error| StartError::new("create a folder for sockets (see plugin_tmpdir)", error))
}
