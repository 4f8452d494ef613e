//! Checkouts share a target folder: they reuse the compiled dependencies, but never each other's crates.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Creates a folder for checkouts, with the crate `other`, which is in no workspace.
fn folder_with_dependency() -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a folder can be created");
    create(folder.path().join("other"), &[("Cargo.toml", "[package]\nname = 'other'\nedition = '2024'"), ("src/lib.rs", "")]);
    folder
}

/// Creates a workspace whose program prints `own` from a library, and `outside` from a file that is in no crate.
fn checkout(folder: PathBuf, own: &str, outside: &str) -> PathBuf {
    let files = [
        ("Cargo.toml", "[workspace]\nmembers = ['coffer', 'lib']\nresolver = '3'"),
        ("coffer/Cargo.toml", "[package]\nname = 'coffer'\nedition = '2024'\n[dependencies]\ncoffer-lib.path = '../lib'"),
        ("coffer/src/main.rs", r#"fn main() { print!("{}{}", coffer_lib::OWN, include_str!("../../outside")) }"#),
        ("lib/Cargo.toml", "[package]\nname = 'coffer-lib'\nedition = '2024'\n[dependencies]\nother.path = '../../other'"),
        ("lib/src/lib.rs", &format!("pub const OWN: &str = {own:?};")),
        ("outside", outside),
        ("scripts/own-target.sh", &fs::read_to_string("scripts/own-target.sh").expect("the script can be read")),
    ];
    create(folder, &files)
}

fn create(folder: PathBuf, files: &[(&str, &str)]) -> PathBuf {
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
    shell.args(["-ec", "bash scripts/own-target.sh; cargo run --offline --color=never"]);
    let output = shell.current_dir(checkout).env("CARGO_TARGET_DIR", checkout.with_file_name("target")).output().expect("bash runs");
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{log}");
    (String::from_utf8_lossy(&output.stdout).into_owned(), log.matches("Compiling").count())
}

#[test]
fn another_checkout_compiles_its_own_crates_but_no_dependency() {
    let folder = folder_with_dependency();
    let older = checkout(folder.path().join("older"), "b", "3");
    let first = checkout(folder.path().join("first"), "a", "1");
    assert_eq!(run(&first), ("a1".to_owned(), 3));
    assert_eq!(run(&first), ("a1".to_owned(), 0));

    let newer = checkout(folder.path().join("newer"), "a", "2");
    assert_eq!(run(&newer), ("a2".to_owned(), 2));
    assert_eq!(run(&older), ("b3".to_owned(), 2));

    fs::remove_dir_all(older).expect("the checkout can be removed");
    assert_eq!(run(&first), ("a1".to_owned(), 2));
}

#[test]
fn a_copy_with_planted_bugs_keeps_the_crates_of_the_checkout() {
    let folder = folder_with_dependency();
    let original = checkout(folder.path().join("original"), "a", "1");
    let planted = create(checkout(folder.path().join("planted"), "b", "1"), &[("src/foundation/chaos/bugs.rs", "")]);
    for manifest in ["coffer/Cargo.toml", "lib/Cargo.toml"].map(|name| planted.join(name)) {
        let text = fs::read_to_string(&manifest).expect("the manifest can be read");
        fs::write(manifest, text.replace("[package]", "[package]\nversion = '0.0.0+planted'")).expect("the manifest can be written");
    }
    assert_eq!(run(&original), ("a1".to_owned(), 3));
    assert_eq!(run(&planted), ("b1".to_owned(), 2));
    assert_eq!(run(&original), ("a1".to_owned(), 0));
}
