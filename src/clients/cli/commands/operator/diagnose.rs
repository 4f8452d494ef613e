//! `operator diagnose`: checks whether a server can start with its configuration.
//!
//! Not here: the checks (`server::diagnose`).

use serde_json::{Value, json};

use crate::args::Flag;
use crate::command::{Command, OutputKind};
use crate::diagnose::{CheckReport, CheckStatus, DiagnoseRequest};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;

pub const COMMANDS: &[Command] = &[Command {
    name: "operator diagnose",
    summary: "Check whether a server can start with its configuration",
    arguments: "",
    examples: &["operator diagnose -config=/etc/coffer/coffer.hcl", "operator diagnose -config=/etc/coffer -skip=listener -skip=storage"],
    flags: &[
        Flag::list("config", "Configuration file or folder, as for `server`. Repeatable. Required."),
        Flag::list(
            "skip",
            "Check to leave out: listener, storage, join or autounseal. Repeatable. A running server uses its ports and its data folder.",
        ),
        Flag::switch("debug", "Accepted for compatibility: the output is always complete."),
    ],
    prints: OutputKind::Format,
    run: diagnose,
}];

const SKIPPABLE: [&str; 4] = ["listener", "storage", "join", "autounseal"];

fn diagnose(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let config = run.parsed.list("config").iter().map(Into::into).collect::<Vec<_>>();
    if config.is_empty() {
        return Err(Failure { code: 3, ..Failure::local("Must specify a configuration file using -config.") });
    }
    let skip: Vec<String> = run.parsed.list("skip").iter().map(|name| name.to_lowercase()).collect();
    if let Some(unknown) = skip.iter().find(|name| !SKIPPABLE.contains(&name.as_str())) {
        return Err(Failure { code: 3, ..Failure::local(format!("-skip={unknown}: use {}", SKIPPABLE.join(", "))) });
    }
    let reports = (run.local.diagnose)(&DiagnoseRequest { config, skip });
    if run.is_structured() {
        let report = |of: &CheckReport| json!({ "name": of.name, "status": label(of.status), "message": of.message });
        run.print_structured(&reports.iter().map(report).collect::<Value>());
    } else {
        for report in &reports {
            let message = if report.message.is_empty() { String::new() } else { format!(": {}", report.message) };
            run.print(&format!("[ {} ] {}{message}", label(report.status), report.name));
        }
    }
    Ok(Ending::Verdict(match reports.iter().map(|report| report.status).max() {
        Some(CheckStatus::Failure) => 1,
        Some(CheckStatus::Warning) => 2,
        _ => 0,
    }))
}

fn label(status: CheckStatus) -> &'static str {
    match status {
        CheckStatus::Skipped => "skipped",
        CheckStatus::Success => "success",
        CheckStatus::Warning => "warning",
        CheckStatus::Failure => "failure",
    }
}
