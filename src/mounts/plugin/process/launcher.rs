//! Launcher: ties a new process to the life of the server, then becomes the plugin.
//!
//! The server's own program does this, because a hook between `fork` and `exec` would make each start copy the server's page tables.

use std::ffi::OsStr;
use std::io::Write;
use std::os::unix::process::{CommandExt, parent_id};
use std::path::Path;
use std::process::{Command, ExitCode};

/// First argument of the program, for which it must call [`main`].
pub const COMMAND: &str = "__launch-plugin";

/// Returns the command that executes its own standard input, which is the descriptor that was hashed. A link in `folder` gives the process
/// the name of `path`. Other systems than Linux execute `path`.
pub(super) fn command(path: &Path, folder: &Path) -> std::io::Result<Command> {
    if !cfg!(target_os = "linux") {
        return Ok(Command::new(path));
    }
    let link = folder.join(path.file_name().unwrap_or(OsStr::new("plugin")));
    std::os::unix::fs::symlink("/proc/self/fd/0", &link)?;
    let mut command = Command::new("/proc/self/exe");
    command.arg(COMMAND).arg(std::process::id().to_string()).arg(link).arg(path);
    Ok(command)
}

/// Replaces this process by the plugin. `args` follow [`COMMAND`].
pub fn main(args: &[String]) -> ExitCode {
    let [server, link, path, args @ ..] = args else { return ExitCode::FAILURE };
    #[cfg(target_os = "linux")]
    if nix::sys::prctl::set_pdeathsig(nix::sys::signal::Signal::SIGKILL).is_err() {
        return ExitCode::FAILURE;
    }
    // The server may have died before the signal was set.
    if parent_id().to_string() == *server {
        let error = Command::new(link).arg0(path).args(args).exec();
        // The server reports this line in place of the handshake.
        let _ = writeln!(std::io::stdout(), "{error}");
    }
    ExitCode::FAILURE
}
