//! The check of advisories in `make check`, with real `cargo deny` and a database in a local Git repository.

use std::fs;
use std::path::Path;
use std::process::Command;

use coffer_testkit::require_programs;

/// An advisory with the words of a network error.
const ADVISORY: &str = r#"```toml
[advisory]
id = "RUSTSEC-2020-9999"
package = "itoa"
date = "2020-01-01"

[versions]
patched = []
```

# Failure to connect

A peer on the network can make it fetch, resolve or clone anything.
"#;

/// Checks a workspace that depends on the crate of the advisory. Returns whether it passed, and the messages.
fn check(folder: &Path) -> (bool, String) {
    let output =
        Command::new("scripts/licences.sh").arg(folder.join("workspace")).env("GIT_CONFIG_GLOBAL", folder.join("gitconfig")).output();
    let output = output.unwrap();
    (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
fn an_advisory_fails_the_check_and_an_unreachable_database_is_reported() {
    require_programs("deny", ["cargo-deny"]);
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path();
    let (url, database) = ("https://localhost/database", folder.join("database"));
    let files = [
        ("workspace/Cargo.toml", "[package]\nname = 'user'\nedition = '2024'\nlicense = 'MIT'\n[dependencies]\nitoa = '1'"),
        ("workspace/src/lib.rs", ""),
        ("workspace/deny.toml", &format!("[licenses]\nallow = ['MIT']\n[advisories]\ndb-path = {folder:?}\ndb-urls = ['{url}']")),
        ("gitconfig", &format!("[url \"file://{}\"]\ninsteadOf = {url}\n", database.display())),
        ("database/crates/itoa/RUSTSEC-2020-9999.md", ADVISORY),
    ];
    for (name, content) in files {
        let file = folder.join(name);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, content).unwrap();
    }

    // The folder is no repository yet.
    let (has_passed, messages) = check(folder);
    assert!(has_passed && messages.contains("advisories NOT checked"), "{messages}");

    let commit = "git init -q && git add . && git -c user.name=test -c user.email=test@localhost commit -qm advisory";
    assert!(
        Command::new("sh").args(["-c", commit]).current_dir(&database).env("GIT_CONFIG_GLOBAL", "/dev/null").status().unwrap().success()
    );
    let (has_passed, messages) = check(folder);
    assert!(!has_passed && messages.contains("RUSTSEC-2020-9999"), "{messages}");
}
