//! Checkouts share a target folder: each reuses the other's crates only if their sources are equal.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Creates a workspace whose program prints `own` from a library, and `outside` from a file that is in no crate.
fn checkout(folder: PathBuf, own: &str, outside: &str) -> PathBuf {
    let files = [
        ("Cargo.toml", "[workspace]\nmembers = ['coffer', 'lib']\nresolver = '3'"),
        ("coffer/Cargo.toml", "[package]\nname = 'coffer'\nedition = '2024'\n[dependencies]\ncoffer-lib.path = '../lib'"),
        ("coffer/src/main.rs", r#"fn main() { print!("{}{}", coffer_lib::OWN, include_str!("../../outside")) }"#),
        ("lib/Cargo.toml", "[package]\nname = 'coffer-lib'\nedition = '2024'"),
        ("lib/src/lib.rs", &format!("pub const OWN: &str = {own:?};")),
        ("outside", outside),
        ("scripts/own-target.sh", &fs::read_to_string("scripts/own-target.sh").expect("the script can be read")),
    ];
    for (name, content) in files {
        let file = folder.join(name);
        fs::create_dir_all(file.parent().expect("a file is in a folder")).expect("the folder can be created");
        fs::write(file, content).expect("the file can be written");
    }
    folder
}

/// Returns the output of the program, and the number of crates that were compiled.
fn run(checkout: &Path) -> (String, usize) {
    let mut shell = Command::new("bash");
    shell.args(["-ec", "git init --quiet; bash scripts/own-target.sh; cargo run --offline --color=never"]);
    let output = shell.current_dir(checkout).env("CARGO_TARGET_DIR", checkout.with_file_name("target")).output().expect("bash runs");
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{log}");
    (String::from_utf8_lossy(&output.stdout).into_owned(), log.matches("Compiling").count())
}

#[test]
fn another_checkout_compiles_only_what_differs() {
    let folder = tempfile::tempdir().expect("a folder can be created");
    let older = checkout(folder.path().join("older"), "b", "3");
    let first = checkout(folder.path().join("first"), "a", "1");
    assert_eq!(run(&first), ("a1".to_owned(), 2));

    let equal = checkout(folder.path().join("equal-and-longer"), "a", "1");
    assert_eq!(run(&equal), ("a1".to_owned(), 0));
    let newer = checkout(folder.path().join("newer"), "a", "2");
    assert_eq!(run(&newer), ("a2".to_owned(), 1));
    assert_eq!(run(&older), ("b3".to_owned(), 2));

    fs::remove_dir_all(older).expect("the checkout can be removed");
    assert_eq!(run(&first), ("a1".to_owned(), 2));
}
