//! Arguments that `check`, `edn` and `shrink` share: the history, a part of it, and the checker.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;

use super::BAD_INPUT;
use crate::check::compose::{NAMED, NamedChecker, for_workload, named};
use crate::check::wgl::Limits;
use crate::check::{Valid, failover};
use crate::core::{History, InvalidOperation, calls};

/// A history with its checkers.
#[derive(Debug, Args)]
pub struct Subject {
    /// Folder of a run, or a history as JSONL or EDN.
    pub path: PathBuf,
    /// Checkers, separated by commas. Default: those of the workloads in the history, or of its line `; model:`.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub model: Vec<String>,
    /// Only the lines of this workload.
    #[arg(long, value_name = "NAME")]
    pub workload: Option<String>,
    /// Maximum number of steps of a search. At the limit, the verdict is unknown.
    #[arg(long, default_value_t = Limits::default().steps)]
    pub steps: u64,
    /// Timeout of a search, in seconds.
    #[arg(long, default_value_t = 60)]
    pub seconds: u64,
}

/// A part of a history with its checker.
pub struct Case {
    /// The lines.
    pub history: History,
    /// The checker.
    pub named: &'static NamedChecker,
}

impl Subject {
    /// Limits of a search.
    pub fn limits(&self) -> Limits {
        Limits { steps: self.steps, time: Some(Duration::from_secs(self.seconds)) }
    }

    /// Reads the history.
    ///
    /// # Errors
    /// With the file and the line, for the user.
    pub fn read(&self) -> Result<History, String> {
        let file = History::locate(&self.path).map_err(|refused| refused.to_string())?;
        let history = History::read(&file).map_err(|refused| at(&file, &refused.to_string()))?;
        if let Some(workload) = &self.workload
            && !history.workloads().contains(workload.as_str())
        {
            return Err(format!("{}: no lines of workload `{workload}`: there are {:?}", file.display(), history.workloads()));
        }
        calls(&history).map_err(|malformed| self.explain(&history, &malformed))?;
        Ok(match &self.workload {
            Some(workload) => history.of_workload(workload),
            None => history,
        })
    }

    /// Selects the parts of the history and their checkers.
    ///
    /// # Errors
    /// With the missing argument, for the user.
    pub fn cases(&self, history: &History) -> Result<Vec<Case>, String> {
        let of = |name: &str| named(name).ok_or_else(|| format!("no model `{name}`. {}", models()));
        if !self.model.is_empty() {
            let cases = self.model.iter().map(|name| Ok(Case { history: history.clone(), named: of(name)? }));
            return cases.collect();
        }
        // A fault leaves its notes for a workload even if that doesn't run. Only `failover` has no clients.
        let mut workloads = history.workloads();
        workloads.retain(|workload| *workload == failover::WORKLOAD || history.has_clients_of(workload));
        if !workloads.is_empty() {
            let case = |workload: &&str| {
                let named = for_workload(workload)
                    .ok_or_else(|| format!("no checker is known for workload `{workload}`: give --model. {}", models()))?;
                Ok(Case { history: history.of_workload(workload), named })
            };
            return workloads.iter().map(case).collect();
        }
        let text = History::locate(&self.path).ok().and_then(|file| std::fs::read_to_string(file).ok()).unwrap_or_default();
        match text.lines().find_map(|line| line.strip_prefix("; model: ")) {
            Some(name) => Ok(vec![Case { history: history.clone(), named: of(name.trim())? }]),
            None => Err(format!("which model? Give --model. {}", models())),
        }
    }

    /// Formats the error of a checker, with the number of the line in the file.
    pub fn explain(&self, history: &History, malformed: &InvalidOperation) -> String {
        let file = History::locate(&self.path).unwrap_or_else(|_| self.path.clone());
        let index = history.ops.get(malformed.index).map_or(malformed.index, |op| usize::try_from(op.index).unwrap_or(usize::MAX));
        let text = std::fs::read_to_string(&file).unwrap_or_default();
        match History::line_of(&text, index) {
            Some(line) => at(&file, &format!("line {line}: {malformed}")),
            None => at(&file, &malformed.to_string()),
        }
    }
}

fn at(file: &Path, what: &str) -> String {
    let file = file.display().to_string();
    if what.starts_with(&file) { what.to_owned() } else { format!("{file}: {what}") }
}

fn models() -> String {
    let lines: Vec<String> = NAMED.iter().map(|named| format!("  {:<18} {}", named.name, named.about)).collect();
    format!("Models are:\n{}", lines.join("\n"))
}

/// Prints why there is no verdict.
pub fn refuse(why: &str) -> ExitCode {
    eprintln!("jepsen: {why}");
    ExitCode::from(BAD_INPUT)
}

/// Exit code of a verdict: 0, 1 or 2.
pub fn code(valid: Valid) -> ExitCode {
    ExitCode::from(match valid {
        Valid::True => 0,
        Valid::False => 1,
        Valid::Unknown => 2,
    })
}
