//! `jepsen trial`: the trial of a release.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;

use super::run::{Program, conclude};
use crate::trial::{STEADY_DURATION_MIN, Trial, TrialConfig};
use crate::world::process;

/// Upgrades three distant sites under load, and breaks them for an hour.
///
/// Applications work while machines and sites fail, with an undo, a drill and a replaced site. Fails if anything acknowledged is lost, if a
/// read, renewal or login fails, or if a resource keeps growing.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  jepsen trial --from \"$(scripts/released.sh)\"\n  \
                        jepsen trial --from ./coffer-previous --coffer ./coffer --minutes 5 --applications 6")]
pub struct TrialArgs {
    /// The program of an earlier release, with which the sites begin.
    #[arg(long, value_name = "PATH")]
    from: PathBuf,
    /// Time of the faults. Resources are judged from 45 minutes on.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=1440))]
    minutes: u64,
    /// Number of applications.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u8).range(1..))]
    applications: u8,
    /// Round trip between two sites, in milliseconds.
    #[arg(long, default_value_t = 150, value_parser = clap::value_parser!(u64).range(..=1000))]
    round_trip: u64,
    /// Seed of the faults.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Folder for the history, the samples, and the logs and data of the nodes.
    #[arg(long, default_value = "jepsen-runs/trial")]
    out: PathBuf,
    #[command(flatten)]
    program: Program,
}

impl TrialArgs {
    /// Runs the trial.
    pub fn run(self) -> ExitCode {
        let trial = match self.create() {
            Ok(trial) => trial,
            Err(reason) => {
                eprintln!("{reason}");
                return ExitCode::from(super::BAD_INPUT);
            }
        };
        let verdict = trial.run();
        process::end_all(&self.out.join("processes"));
        conclude(&verdict)
    }

    fn create(&self) -> Result<Trial, String> {
        if !self.from.is_file() {
            return Err(format!("{}: no such program", self.from.display()));
        }
        let config = TrialConfig {
            earlier_program: self.from.clone(),
            program: self.program.find()?,
            round_trip: Duration::from_millis(self.round_trip),
            duration: Duration::from_secs(self.minutes * 60),
            applications: self.applications.into(),
            seed: self.seed,
        };
        if config.duration < STEADY_DURATION_MIN {
            eprintln!("  this trial is too short to judge whether memory, disk, files and tasks level off");
        }
        Trial::new(&super::enter_folder(&self.out)?, config)
    }
}
