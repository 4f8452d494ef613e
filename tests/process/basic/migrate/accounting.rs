//! The report of `operator migrate -dry-run` accounts for each row of each test backup.

use std::fs;
use std::process::Command;

use crate::support::migrate::{sample, shares};

#[test]
fn missing_keys_are_counted() {
    let (folder, backup) = (tempfile::tempdir().unwrap(), sample("vault-2.0.1.snap"));
    let input = folder.path().join("keys.txt");
    fs::write(&input, &shares("vault-2.0.1")[0]).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_coffer"));
    command.args(["operator", "migrate", "-dry-run", &backup]).env_clear().stdin(fs::File::open(input).unwrap());
    let output = command.output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(1) && error.contains("1 of 2 keys"), "{error}");
}
