//! Suites with runners of their own. As tests, they share one queue with all others. `make test` skips them, and CI runs them.

mod clients;
mod jepsen;
mod packages;

use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::Command;

use coffer_testkit::cluster::program;

fn target_folder() -> PathBuf {
    program().ancestors().nth(2).unwrap().to_owned()
}

/// Creates a command for a script, which then uses the programs that were built with this test.
fn script(path: &str) -> Command {
    let mut command = Command::new(path);
    command.env("CARGO_TARGET_DIR", target_folder()).env("COFFER_NO_BUILD", "1");
    command
}

#[track_caller]
fn run(command: &mut Command) {
    let status = command.status().unwrap();
    assert!(status.success(), "{command:?}: {status}");
}

fn succeeds(program: impl AsRef<OsStr>, args: &[&str]) -> Option<()> {
    Command::new(program).args(args).status().ok()?.success().then_some(())
}
