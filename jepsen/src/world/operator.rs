//! The command line of an operator, who has the list of nodes and the unseal keys.

use std::io::Write as _;
use std::process::{Command, Stdio};

use super::{World, process, protection};

/// Runs a command with a token of the primary. Returns its standard output.
///
/// # Errors
/// With its output, if it fails.
pub fn coffer(world: &World, args: &[&str]) -> Result<String, String> {
    let site = protection::await_primary(world)?;
    let failed = |error: std::io::Error| format!("coffer {}: {error}", args.join(" "));
    let home = world.folder.join("operator");
    let list: String = world.nodes().map(|node| format!("{} # {}\n", node.url(), node.cluster)).collect();
    std::fs::create_dir_all(&home).and_then(|()| std::fs::write(home.join("nodes"), list)).map_err(failed)?;

    let mut command = Command::new(world.program());
    command.args(args).current_dir(&home).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.env_clear().env("PATH", "/usr/bin:/bin").env("HOME", &home).env("COFFER_SET", &home).env("VAULT_TOKEN", site.token());
    let mut child = world.clients.run(|| command.spawn()).map_err(failed)?;
    process::write_down(&world.folder.join("processes"), child.id())?;
    if let Some(mut stdin) = child.stdin.take() {
        // A command that needs no keys may have ended.
        let _ = writeln!(stdin, "{}", site.keys().join("\n"));
    }
    let output = child.wait_with_output().map_err(failed)?;
    let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned());
    if !output.status.success() {
        return Err(format!("coffer {}: {}\n{stdout}\n{stderr}", args.join(" "), output.status));
    }
    Ok(stdout)
}
