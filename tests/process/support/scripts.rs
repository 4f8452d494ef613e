//! Runs the scripts of the checkout.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::Command;

use coffer_testkit::cluster::program;
use coffer_testkit::require;

pub fn target_folder() -> PathBuf {
    program().ancestors().nth(2).unwrap().to_owned()
}

/// Creates a command for a script, which then uses the programs that were built with this test.
pub fn script(path: &str) -> Command {
    let mut command = Command::new(path);
    command.env("CARGO_TARGET_DIR", target_folder()).env("COFFER_NO_BUILD", "1");
    command
}

#[track_caller]
pub fn run(command: &mut Command) {
    let status = command.status().unwrap();
    assert!(status.success(), "{command:?}: {status}");
}

pub fn succeeds(program: impl AsRef<OsStr>, args: &[&str]) -> Option<()> {
    Command::new(program).args(args).status().ok()?.success().then_some(())
}

#[track_caller]
pub fn run_client(command: &str) {
    require("netns", succeeds("unshare", &["--map-root-user", "--net", "true"]));
    run(script("scripts/clients.sh").args(command.split(' ')));
}
