//! `site`: operates the sites of a set. Not in Vault's client.

use crate::command::{Command, OutputKind};
use crate::failure::Outcome;
use crate::invocation::Invocation;
use crate::set_folder;

pub const COMMANDS: &[Command] = &[Command {
    name: "site nodes",
    summary: "List the confirmed nodes of the set",
    arguments: "",
    examples: &["site nodes"],
    flags: &[],
    prints: OutputKind::Format,
    run: nodes,
}];

fn nodes(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    run.show_list("Nodes", &set_folder::nodes()?);
    Ok(0)
}
