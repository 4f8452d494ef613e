//! `jepsen planted_bugs`: runs the command that finds each planted bug of `jepsen/bugs`, in a copy of the source tree that contains all of them.
//!
//! A command first runs without the bug, and must pass. Then it runs with the bug, and must fail. `COFFER_BUG` selects the bug.

use std::collections::HashMap;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};
use std::{fs, io};

use clap::Args;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

/// Interval at which a running command is checked.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Exit codes without a verdict: invalid arguments, and programs that the shell cannot run.
const NO_VERDICT: [i32; 3] = [super::BAD_INPUT as i32, 126, 127];

/// Runs the command that finds each planted bug, and expects a failure.
#[derive(Debug, Args)]
pub struct PlantedBugs {
    /// Only these numbers, separated by commas. Default: all.
    #[arg(long, value_delimiter = ',')]
    only: Vec<u16>,
    /// Skips the runs without a bug.
    #[arg(long)]
    no_control: bool,
    /// Timeout of a command, in seconds.
    #[arg(long, default_value_t = 900)]
    limit: u64,
    /// Shows the output of the commands.
    #[arg(long)]
    verbose: bool,
    /// Folder with the bugs.
    #[arg(long, default_value = "jepsen/bugs")]
    bugs: PathBuf,
}

/// Header of a bug's file.
#[derive(Debug, PartialEq, Eq)]
struct Bug {
    number: u16,
    name: String,
    /// Command that finds the bug.
    command: String,
}

/// Result of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CommandOutcome {
    Green,
    Red,
    /// The command could not run, or timed out.
    Nothing,
}

impl PlantedBugs {
    /// Runs all commands in the order of the numbers.
    pub fn run(self) -> ExitCode {
        let unusable = |error: io::Error| {
            eprintln!("{}: {error}", self.bugs.display());
            ExitCode::from(super::BAD_INPUT)
        };
        let copy = std::env::temp_dir().join(format!("coffer-planted-{}", std::process::id()));
        let bugs = match bugs(&self.bugs).and_then(|bugs| plant(&self.bugs, &copy).map(|()| bugs)) {
            Ok(bugs) => bugs,
            Err(error) => return unusable(error),
        };
        let mut controls: HashMap<&str, CommandOutcome> = HashMap::new();
        let (mut passed, mut failed) = (0, 0);
        for bug in bugs.iter().filter(|bug| self.only.is_empty() || self.only.contains(&bug.number)) {
            let is_sound = self.no_control
                || *controls.entry(&bug.command).or_insert_with(|| self.came(&copy, &bug.command, "")) == CommandOutcome::Green;
            let began = Instant::now();
            let text = match is_sound.then(|| self.came(&copy, &bug.command, &bug.number.to_string())) {
                Some(CommandOutcome::Red) => Ok(format!("red in {:.1} s", began.elapsed().as_secs_f64())),
                Some(CommandOutcome::Green) => Err("FAILED: green, not found"),
                Some(CommandOutcome::Nothing) => Err("FAILED: could not be run to its end"),
                None => Err("FAILED: not green without the bug"),
            };
            if text.is_ok() {
                passed += 1
            } else {
                failed += 1
            }
            println!("{:>3} {:<36} {}", bug.number, bug.name, text.unwrap_or_else(str::to_owned));
        }
        println!("{passed} passed, {failed} failed");
        fs::remove_dir_all(&copy).map_or_else(unusable, |()| ExitCode::from(u8::from(failed > 0)))
    }

    fn came(&self, root: &Path, command: &str, bug: &str) -> CommandOutcome {
        let mut shell = Command::new("sh");
        // In a process group of its own, so that all of its processes can be ended.
        shell.args(["-c", command]).current_dir(root).env("COFFER_BUG", bug).stdin(Stdio::null()).process_group(0);
        if !self.verbose {
            shell.stdout(Stdio::null()).stderr(Stdio::null());
        }
        let Ok(mut child) = shell.spawn() else { return CommandOutcome::Nothing };
        let began = Instant::now();
        loop {
            match child.try_wait() {
                Ok(None) if began.elapsed() < Duration::from_secs(self.limit) => sleep(LOOK_EVERY),
                Ok(Some(status)) if status.success() => return CommandOutcome::Green,
                Ok(Some(status)) if status.code().is_some_and(|code| NO_VERDICT.contains(&code)) => return CommandOutcome::Nothing,
                Ok(Some(_)) => return CommandOutcome::Red,
                _ => {
                    let group = i32::try_from(child.id()).expect("a process id fits");
                    // The process group may have ended already.
                    let _ = killpg(Pid::from_raw(group), Signal::SIGKILL);
                    let _ = child.wait();
                    return CommandOutcome::Nothing;
                }
            }
        }
    }
}

/// Creates the copy with all bugs, by the script beside their folder.
fn plant(bugs: &Path, copy: &Path) -> io::Result<()> {
    let status = Command::new(bugs.join("../plant.sh")).arg(copy).status()?;
    if status.success() { Ok(()) } else { Err(io::Error::other("they could not be planted")) }
}

fn bugs(folder: &Path) -> io::Result<Vec<Bug>> {
    let mut all = Vec::new();
    for file in fs::read_dir(folder)? {
        let path = file?.path();
        if path.extension().is_some_and(|kind| kind == "patch") {
            let number = path.file_name().and_then(|name| name.to_str()).and_then(|name| name.split('-').next()?.parse().ok());
            let found = number.and_then(|number| described(number, &fs::read_to_string(&path).ok()?));
            all.push(found.ok_or_else(|| io::Error::other(format!("{} does not say what finds it", path.display())))?);
        }
    }
    all.sort_by_key(|bug| bug.number);
    Ok(all)
}

fn described(number: u16, text: &str) -> Option<Bug> {
    let line = |name: &str| text.lines().take_while(|line| !line.is_empty()).find_map(|line| line.strip_prefix(name)).map(str::to_owned);
    Some(Bug { number, name: line("Bug: ")?, command: line("Found-by: ")? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_head_of_a_file_names_the_bug_and_what_finds_it() {
        let text = "Bug: read\nWhat: too early\nFound-by: make sim SEED=1\n\n--- a/x\n+++ b/x\n";
        let expected = Bug { number: 3, name: "read".to_owned(), command: "make sim SEED=1".to_owned() };
        assert_eq!(described(3, text), Some(expected));
        assert_eq!(described(3, "Bug: read\n\nFound-by: what is in the patch\n"), None);
    }

    #[test]
    fn every_bug_says_what_finds_it() {
        assert!(bugs(Path::new("bugs")).unwrap().len() > 30);
    }

    #[test]
    fn red_green_and_nothing_are_told_apart() {
        let planted_bugs = PlantedBugs { only: Vec::new(), no_control: false, limit: 1, verbose: false, bugs: PathBuf::new() };
        let came = |command: &str| planted_bugs.came(Path::new("."), command, "7");
        assert_eq!(came("test \"$COFFER_BUG\" = 7"), CommandOutcome::Green);
        assert_eq!(came("exit 101"), CommandOutcome::Red);
        assert_eq!(came("no-such-program"), CommandOutcome::Nothing);
        assert_eq!(came("exit 3"), CommandOutcome::Nothing);
        assert_eq!(came("sleep 20"), CommandOutcome::Nothing);
    }
}
