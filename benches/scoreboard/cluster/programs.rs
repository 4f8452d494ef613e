//! Finds the programs of the other systems.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;

/// Finds a program: in the environment variable `variable`, in the cache of `scripts/peers.sh`, or in the search path.
///
/// # Errors
/// If it is not installed. The error contains instructions.
pub fn program(variable: &str, name: &str) -> anyhow::Result<PathBuf> {
    if let Some(path) = std::env::var_os(variable) {
        let path = PathBuf::from(path);
        anyhow::ensure!(path.is_file(), "{variable} is {}, which is not a file", path.display());
        return Ok(std::path::absolute(path)?);
    }
    let program_path = coffer_testkit::find(name, [coffer_testkit::cache().join("peers/bin")]);
    program_path.with_context(|| format!("no `{name}` found; scripts/peers.sh installs it, or set {variable} to its path"))
}

/// Returns the first line of a program's output.
///
/// # Errors
/// If the program cannot be run.
pub fn first_line_of(program: &Path, arguments: &[&str]) -> anyhow::Result<String> {
    let output = Command::new(program).args(arguments).output().with_context(|| program.display().to_string())?;
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text.lines().next().unwrap_or_default().trim().to_owned())
}
