//! `jepsen operators`: random operators on real processes.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use clap::Args;

use super::run::{Program, rand_seed};
use crate::operators::script::Script;
use crate::operators::search::ACTIONS_LINE;
use crate::operators::{self, Outcome};
use crate::sites::RealSites;

/// Runs random actions of operators and faults on three to five sites, and checks the promises between them.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  jepsen operators --seed 7\n  jepsen operators --seed 7 --steps 3,10,11")]
pub struct Operators {
    /// Seed of the sites and steps, the same as in the simulator. Default: random, and printed.
    #[arg(long)]
    seed: Option<u64>,
    /// Numbers of the steps to run, separated by commas. Default: all.
    #[arg(long, value_delimiter = ',')]
    steps: Option<Vec<usize>>,
    /// Folder for the logs and data of the nodes.
    #[arg(long)]
    out: Option<PathBuf>,
    #[command(flatten)]
    program: Program,
}

impl Operators {
    /// Runs the script.
    pub fn run(self) -> ExitCode {
        match self.execute() {
            Ok(Outcome { actions, violations }) => {
                println!("{ACTIONS_LINE} {}", actions.iter().map(|action| format!("{action:?}")).collect::<Vec<_>>().join(" "));
                violations.iter().for_each(|violation| println!("  {violation}"));
                println!("{}", if violations.is_empty() { "1 passed, 0 failed" } else { "0 passed, 1 failed" });
                ExitCode::from(u8::from(!violations.is_empty()))
            }
            Err(why) => {
                eprintln!("{why}");
                ExitCode::from(super::BAD_INPUT)
            }
        }
    }

    fn execute(self) -> Result<Outcome, String> {
        let (program, mut script) = (self.program.find()?, Script::of(self.seed.unwrap_or_else(rand_seed)));
        script.steps.retain(|step| self.steps.as_ref().is_none_or(|steps| steps.contains(&step.number)));
        let folder = self.out.unwrap_or_else(|| PathBuf::from("jepsen-runs").join(format!("operators-{}", script.seed)));
        let folder = super::enter_folder(&folder)?;
        println!("seed {}: {:?} in {}", script.seed, script.sites, folder.display());
        let sites = Arc::new(RealSites::new(&folder, &program, &script)?);
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_time().build().map_err(|error| error.to_string())?;
        let outcome = runtime.block_on(operators::run(sites.clone(), script));
        // Its tasks are blocked in requests. They end with the process.
        std::mem::forget(runtime);
        let crashes = sites.shut_down();
        outcome.map(|outcome| Outcome { violations: [outcome.violations, crashes].concat(), ..outcome })
    }
}
