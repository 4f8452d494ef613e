//! Passes the commit to the program as `COFFER_COMMIT`. A build outside a git checkout can set that variable itself.

use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=COFFER_COMMIT");
    let commit = std::env::var("COFFER_COMMIT").ok().or_else(checked_out_commit);
    println!("cargo::rustc-env=COFFER_COMMIT={}", commit.unwrap_or_default());
}

fn checked_out_commit() -> Option<String> {
    // An unpacked archive may be inside another repository.
    if !Path::new(".git").exists() {
        return None;
    }
    // The reflog grows whenever HEAD or its branch moves.
    println!("cargo::rerun-if-changed={}", rev_parse(&["--git-path", "logs/HEAD"])?);
    rev_parse(&["--short=7", "HEAD"])
}

fn rev_parse(args: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("rev-parse").args(args).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
