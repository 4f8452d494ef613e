//! Shell completion: the program returns the completions and installs itself into start files.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

/// Runs a line in bash, with the program in the PATH and this home folder.
fn bash(home: &Path, line: &str) -> Output {
    let programs = Path::new(env!("CARGO_BIN_EXE_coffer")).parent().unwrap();
    let path = format!("{}:/usr/bin:/bin", programs.display());
    Command::new("bash").args(["-c", line]).env_clear().env("HOME", home).env("PATH", path).output().unwrap()
}

/// Existing start files contain `complete -C /usr/bin/vault vault`.
#[test]
fn the_program_returns_completions_to_the_shell() {
    let home = tempfile::tempdir().unwrap();
    let output = bash(home.path(), "COMP_LINE='vault kv meta' coffer vault meta kv");
    assert_eq!((output.status.code(), output.stdout.as_slice()), (Some(0), &b"metadata\n"[..]));
}

#[test]
fn completion_is_installed_once_and_removed_completely() {
    let home = tempfile::tempdir().unwrap();
    let start = home.path().join(".bashrc");
    assert_eq!(bash(home.path(), "coffer -autocomplete-install").status.code(), Some(1), "no shell has a start file");

    fs::write(&start, "# mine").unwrap();
    fs::create_dir_all(home.path().join(".config/fish")).unwrap();
    let fish = home.path().join(".config/fish/completions/coffer.fish");
    assert_eq!(bash(home.path(), "coffer -autocomplete-install").status.code(), Some(0));
    assert_eq!(bash(home.path(), "coffer -autocomplete-install").status.code(), Some(1), "completion is already installed");
    let output = bash(home.path(), ". ~/.bashrc && complete -p coffer");
    assert!(String::from_utf8_lossy(&output.stdout).starts_with("complete -o default -C "), "{output:?}");
    assert!(fish.exists());

    assert_eq!(bash(home.path(), "coffer -autocomplete-uninstall").status.code(), Some(0));
    assert_eq!(fs::read_to_string(&start).unwrap(), "# mine\n");
    assert!(!fish.exists());
    assert_eq!(bash(home.path(), "coffer -autocomplete-uninstall").status.code(), Some(1));
}
