//! `operator raft recover`: recovers a cluster after a permanent loss of quorum.
//!
//! Not here: the recovery itself (`server::recover`).

use crate::args::Flag;
use crate::command::{Command, OutputKind};
use crate::confirm;
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::prompt;
use crate::recover::Recovery;

pub const COMMANDS: &[Command] = &[Command {
    name: "operator raft recover",
    summary: "Recover a cluster from one stopped node after a permanent loss of quorum",
    arguments: "CONFIG|DATA_FOLDER",
    examples: &[
        "operator raft recover -dry-run /etc/coffer/coffer.hcl",
        "operator raft recover /etc/coffer/coffer.hcl",
        "operator raft recover -force -compare=/mnt/node-2 /var/lib/coffer",
    ],
    flags: &[
        Flag::switch("dry-run", "Print the data of the node, and what it would discard, without changes."),
        Flag::list("compare", "Data folder of another remaining, stopped node, to find the one with the newest data. Repeatable."),
        Flag::switch("force", "Skip the confirmation.").or("yes"),
    ],
    prints: OutputKind::Text,
    run: recover,
}];

fn recover(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let recovery = Recovery { server: run.arg(0).into(), others: run.parsed.list("compare").iter().map(Into::into).collect() };
    let is_dry_run = run.is("dry-run");
    let mut unchanged = "Nothing was changed.";
    let mut confirm = |report: &str| {
        run.print(report);
        if is_dry_run || run.is("force") {
            return !is_dry_run;
        }
        if !run.may_ask() || !prompt::is_terminal() {
            unchanged = "Nothing was changed: use -force to skip the confirmation.";
            return false;
        }
        confirm::ask()
    };
    match (run.local.recover)(&recovery, &mut confirm).map_err(Failure::local)? {
        Some(done) => run.print(&done),
        None if is_dry_run => {}
        None => return Err(Failure::local(unchanged)),
    }
    Ok(Ending::Complete)
}
