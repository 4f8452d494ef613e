//! The command line: one file per command. A command is a struct of arguments with a `run` that returns an exit code.
//!
//! Exit codes: 0 valid, 1 invalid, 2 unknown (which CI treats as invalid), 3 no verdict, because the input is invalid or the run was
//! stopped.

mod check;
mod child_runs;
mod clean;
mod damage;
mod distance;
mod edn;
mod grid;
mod network;
mod operators;
mod planted_bugs;
mod probe;
mod profiles;
mod report;
mod run;
mod shrink;
mod soak;
mod subject;
mod trial;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Parser, Subcommand};

use crate::world::{netns, stop};

/// Exit code without a verdict: invalid arguments or files.
pub const BAD_INPUT: u8 = 3;

/// Breaks Coffer on purpose: runs real clusters under faults, records what clients see, and checks it.
#[derive(Debug, Parser)]
#[command(name = "jepsen", version, arg_required_else_help = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Check(check::Check),
    #[command(alias = "bank")]
    PlantedBugs(planted_bugs::PlantedBugs),
    Clean(clean::Clean),
    Damage(damage::Damage),
    Distance(distance::Distance),
    Edn(edn::Edn),
    Grid(grid::Grid),
    Network(network::Network),
    Operators(operators::Operators),
    Probe(probe::Probe),
    Report(report::Report),
    Run(run::Run),
    Soak(soak::Soak),
    Shrink(shrink::Shrink),
    Trial(trial::TrialArgs),
}

/// Runs the command in the arguments.
pub fn main() -> ExitCode {
    let arguments = match Arguments::try_parse() {
        Ok(arguments) => arguments,
        Err(refused) => {
            let _ = refused.print(); // nobody is left to tell if the terminal is gone
            return ExitCode::from(if refused.use_stderr() { BAD_INPUT } else { 0 });
        }
    };
    match arguments.command {
        Command::PlantedBugs(command) => command.run(),
        Command::Check(command) => command.run(),
        Command::Clean(command) => command.run(),
        Command::Damage(command) => command.run(),
        Command::Distance(command) => command.run(),
        Command::Edn(command) => command.run(),
        Command::Grid(command) => command.run(),
        Command::Network(command) => command.run(),
        Command::Operators(command) => command.run(),
        Command::Probe(command) => command.run(),
        Command::Report(command) => command.run(),
        Command::Run(command) => command.run(),
        Command::Soak(command) => command.run(),
        Command::Shrink(command) => command.run(),
        Command::Trial(command) => command.run(),
    }
}

/// Creates the folder of a new run, and leaves the machine's network. From then on, a signal ends the run's processes.
fn enter_folder(out: &Path) -> Result<PathBuf, String> {
    if out.join("nodes").exists() {
        return Err(format!("{} holds a run already", out.display()));
    }
    let created = std::fs::create_dir_all(out).and_then(|()| out.canonicalize());
    let folder = created.map_err(|error| format!("{}: {error}", out.display()))?;
    netns::leave_the_world()?;
    stop::take_along(&folder, i32::from(BAD_INPUT))?;
    Ok(folder)
}
