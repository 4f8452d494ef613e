//! `monitor`: follows the log of a server.

use std::io::{BufRead, BufReader};

use crate::args::Flag;
use crate::call::ApiCall;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Outcome};
use crate::invocation::Invocation;

pub const COMMANDS: &[Command] = &[Command {
    name: "monitor",
    summary: "Print the log of a server until interrupted",
    arguments: "",
    examples: &["monitor", "monitor -log-level=debug -log-format=json"],
    flags: &[
        Flag::text("log-level", "Least severe level to print: trace, debug, info, warn or error. Default: info."),
        Flag::text("log-format", "standard or json. Default: standard."),
    ],
    prints: OutputKind::Text,
    run: monitor,
}];

/// Returns the call that follows the log.
pub(super) fn log_call(level: Option<&str>, format: Option<&str>) -> ApiCall {
    ApiCall::get("sys/monitor").with_some("log_level", level).with_some("log_format", format)
}

fn monitor(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let call = log_call(run.text("log-level"), run.text("log-format"));
    let log = run.client()?.download(&call).map_err(|error| error.during("Error starting monitor"))?;
    // The stream ends with the server.
    for line in BufReader::new(log).lines().map_while(Result::ok) {
        run.print(&line);
        if !run.stdout.is_open() {
            break;
        }
    }
    Ok(Ending::Complete)
}
