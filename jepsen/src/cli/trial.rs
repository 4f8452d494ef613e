//! `jepsen trial`: the trial of a release.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;

use super::run::{PROXY_DEADLINE, Program, conclude, execute};
use crate::trial::{STANZAS, STEADY_DURATION_MIN, STORAGE, Trial};
use crate::work::run::{RunConfig, Setting};

const STEPS_PER_SECOND: f64 = 5.0;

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
    /// Folder for the report, the history, the samples, and the logs and data of the nodes.
    #[arg(long, default_value = "jepsen-runs/trial")]
    out: PathBuf,
    #[command(flatten)]
    program: Program,
}

impl TrialArgs {
    /// Runs the trial.
    pub fn run(self) -> ExitCode {
        match self.config().and_then(|config| execute(&config)) {
            Ok(verdict) => conclude(&verdict),
            Err(reason) => {
                eprintln!("{reason}");
                ExitCode::from(super::BAD_INPUT)
            }
        }
    }

    fn config(self) -> Result<RunConfig, String> {
        if !self.from.is_file() {
            return Err(format!("{}: no such program", self.from.display()));
        }
        let seconds = self.minutes * 60;
        if seconds < STEADY_DURATION_MIN.as_secs() {
            eprintln!("  this trial is too short to judge whether memory, disk, files and tasks level off");
        }
        Ok(RunConfig {
            setting: Setting { is_protected: true, round_trip: Duration::from_millis(self.round_trip), has_proxies: true },
            trial: Some(Trial { earlier_program: self.from, applications: self.applications.into() }),
            workloads: vec!["applications".to_owned()],
            seconds,
            rate: f64::from(self.applications) * STEPS_PER_SECOND,
            deadline: PROXY_DEADLINE,
            storage: STORAGE.to_owned(),
            stanzas: STANZAS.to_owned(),
            ..RunConfig::new(self.program.find()?, "P3+S3+S3".parse()?, self.seed, self.out)
        })
    }
}
