//! Tests the harness itself: complete runs against a toy server that is correct, loses writes, returns old states, or accepts every
//! compare-and-set. The correct one must pass, and the right checker must reject each of the others.
//!
//! This program is also the toy server, when it is started as `server`. It has its own `main`, because a run must leave the machine's
//! network before there are threads. So each run is a process.

mod server;

use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::time::Duration;

use jepsen::check::{Valid, Verdict};
use jepsen::work::run::{RunConfig, Watch, run};
use jepsen::world::netns;
use libtest_mimic::{Arguments, Failed, Trial};

/// A defect, and the verdict that must be false because of it.
const CASES: &[(&str, Option<&str>)] =
    &[("none", None), ("forgets", Some("set")), ("stale", Some("register")), ("any-version", Some("register"))];

struct Silent;

impl Watch for Silent {
    fn phase(&self, _: &str) {}
    fn progress(&self, _: f64, _: u64, _: u64) {}
}

fn order(vice: &str, folder: PathBuf) -> Result<RunConfig, String> {
    Ok(RunConfig {
        workloads: vec!["register".to_owned(), "set".to_owned()],
        nemesis: vec!["kill".to_owned(), "pause".to_owned()],
        seconds: 12,
        deadline: Duration::from_secs(2),
        env: vec![("TOY_VICE".to_owned(), vice.to_owned())],
        ..RunConfig::new(std::env::current_exe().map_err(|error| error.to_string())?, "1".parse()?, 5, folder)
    })
}

/// Checks whether the verdict is correct for this defect.
fn judge(verdict: &Verdict, seen_by: Option<&str>) -> Result<(), String> {
    let red = |name: &str| verdict.children.iter().any(|child| child.name == name && child.valid == Valid::False);
    match seen_by {
        None if verdict.is_valid() => Ok(()),
        Some(name) if red(name) => Ok(()),
        _ => Err(verdict.to_string()),
    }
}

fn one(vice: &str) -> Result<(), String> {
    let (_, seen_by) = CASES.iter().find(|(name, _)| *name == vice).ok_or("no such vice")?;
    let folder = tempfile::tempdir().map_err(|error| error.to_string())?;
    netns::leave_the_world()?;
    judge(&run(&order(vice, folder.path().join("run"))?, &Silent)?, *seen_by)
}

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    match words.first().map(String::as_str) {
        Some("server") => return server::serve(&words),
        Some("run") => {
            let result = one(words.get(1).map_or("", String::as_str));
            if let Err(why) = &result {
                eprintln!("{why}");
            }
            return ExitCode::from(u8::from(result.is_err()));
        }
        _ => {}
    }
    let trials = CASES.iter().map(|(vice, _)| {
        Trial::test(format!("release::jepsen::toy_server_with_the_defect_{}", vice.replace('-', "_")), || run_in_a_process(vice))
    });
    libtest_mimic::run(&Arguments::from_args(), trials.collect()).exit_code()
}

fn run_in_a_process(vice: &str) -> Result<(), Failed> {
    coffer_testkit::require("jepsen", nix::unistd::geteuid().is_root().then_some(()));
    let status = Command::new(std::env::current_exe()?).args(["run", vice]).status()?;
    if status.success() { Ok(()) } else { Err("the checkers gave the wrong verdict".into()) }
}
