//! `jepsen check`: runs checkers on a history.

use std::path::Path;
use std::process::{Command, ExitCode};

use clap::{Args, ValueEnum};

use super::subject::{Subject, code, refuse};
use crate::check::{Verdict, coverage};
use crate::core::{Format, History};

/// Checks a history.
#[derive(Debug, Args)]
#[command(after_help = "\
Exit codes: 0 valid, 1 invalid, 2 unknown, 3 the history cannot be used.

Examples:
  jepsen check runs/7 --model versioned           the history of a run's folder
  jepsen check runs/7                             all its workloads, each by its own checker
  jepsen check h.edn --model cas-register         a history of Jepsen's
  jepsen check h.edn --model versioned,monotonic  two properties of one history
  jepsen check runs/7 --require majority,kill     unknown unless these faults were injected
  jepsen check runs/7 --with porcupine            its registers, by an independent checker too
  jepsen check fixtures/bad/append-lost-update.edn")]
pub struct Check {
    #[command(flatten)]
    subject: Subject,
    /// Modes of faults that must have been injected, separated by commas. Without them, the verdict is unknown.
    #[arg(long, value_name = "MODES", value_delimiter = ',')]
    require: Vec<String>,
    /// Also runs an independent checker on the versioned registers. Cargo builds it on its first use.
    #[arg(long, value_name = "CHECKER")]
    with: Option<Peer>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Peer {
    Porcupine,
}

fn run_porcupine(history: &History) -> Result<Verdict, String> {
    let file = tempfile::NamedTempFile::new().map_err(|error| format!("create a file for Porcupine: {error}"))?;
    let history = crate::check::applications::without_outage_reads(history).map_err(|error| error.to_string())?;
    history.write(file.path(), Format::Jsonl).map_err(|error| error.to_string())?;
    let manifest = Path::new(env!("CARGO_MANIFEST_DIR")).join("peers/porcupine/Cargo.toml");
    let mut command = Command::new("cargo");
    command.args(["run", "--quiet", "--locked", "--manifest-path"]).arg(manifest).arg("--").arg(file.path());
    let output = command.output().map_err(|error| format!("run cargo: {error}"))?;
    let text = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    match output.status.code() {
        Some(0) => Ok(Verdict::valid("porcupine", text)),
        Some(1) => Ok(Verdict::invalid("porcupine", text, Vec::new())),
        Some(2) => Ok(Verdict::unknown("porcupine", text)),
        _ => Err(format!("Porcupine has failed: {}", String::from_utf8_lossy(&output.stderr))),
    }
}

impl Check {
    /// Prints the tree of verdicts.
    pub fn run(self) -> ExitCode {
        match self.verdict() {
            Err(why) => refuse(&why),
            Ok(verdict) => {
                print!("{verdict}");
                code(verdict.valid)
            }
        }
    }

    fn verdict(&self) -> Result<Verdict, String> {
        let history = self.subject.read()?;
        let mut verdicts = Vec::new();
        for case in self.subject.cases(&history)? {
            let verdict = (case.named.check)(&case.history, self.subject.limits());
            verdicts.push(verdict.map_err(|malformed| self.subject.explain(&case.history, &malformed))?);
        }
        if let Some(Peer::Porcupine) = self.with {
            verdicts.push(run_porcupine(&history)?);
        }
        if !self.require.is_empty() {
            verdicts.push(coverage::faults(&history, &self.require));
        }
        Ok(if verdicts.len() == 1 { verdicts.remove(0) } else { Verdict::all("history", verdicts) })
    }
}
