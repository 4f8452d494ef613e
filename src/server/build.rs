//! Passes the program's version as `COFFER_RELEASE`, and the time of its commit as `COFFER_COMMIT_TIME`.
//!
//! Only the unchanged commit whose subject is `release: NUMBER` is that release. The version of any other build has the suffix `-dev`.

use std::path::Path;
use std::process::Command;

const NUMBER: &str = env!("CARGO_PKG_VERSION");
const HASH_CHARS: usize = 7;
/// `git archive` fills this file in, with the format of [`Commit::parse`].
const ARCHIVED_COMMIT: &str = include_str!("commit.txt");

struct Commit {
    hash: String,
    unix_time: u64,
    is_release: bool,
}

impl Commit {
    fn parse(line: &str) -> Option<Self> {
        let (hash, rest) = line.trim().split_once(' ')?;
        let (time, subject) = rest.split_once(' ')?;
        let is_release = subject.strip_prefix("release: ") == Some(NUMBER);
        Some(Self { hash: hash.get(..HASH_CHARS)?.to_owned(), unix_time: time.parse().ok()?, is_release })
    }

    fn checked_out() -> Option<Self> {
        // An unpacked archive may be inside another repository.
        if !Path::new(".git").exists() {
            return None;
        }
        // The reflog grows whenever HEAD or its branch moves.
        println!("cargo::rerun-if-changed={}", git(&["rev-parse", "--git-path", "logs/HEAD"])?);
        let mut commit = Self::parse(&git(&["log", "-1", "--no-show-signature", "--format=%H %ct %s"])?)?;
        if commit.is_release {
            for input in ["src", "Cargo.toml", "Cargo.lock"] {
                println!("cargo::rerun-if-changed={input}");
            }
            commit.is_release = git(&["status", "--porcelain", "--untracked-files=no"])?.is_empty();
        }
        Some(commit)
    }
}

fn main() {
    println!("cargo::rerun-if-env-changed=COFFER_COMMIT");
    let commit = Commit::checked_out().or_else(|| Commit::parse(ARCHIVED_COMMIT));
    let suffix = if commit.as_ref().is_some_and(|commit| commit.is_release) { "" } else { "-dev" };
    let hash = std::env::var("COFFER_COMMIT").ok().or_else(|| Some(commit.as_ref()?.hash.clone()));
    let metadata = hash.filter(|hash| !hash.is_empty()).map(|hash| format!("+{hash}")).unwrap_or_default();
    println!("cargo::rustc-env=COFFER_RELEASE={NUMBER}{suffix}{metadata}");
    println!("cargo::rustc-env=COFFER_COMMIT_TIME={}", commit.map(|commit| commit.unix_time.to_string()).unwrap_or_default());
}

fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
