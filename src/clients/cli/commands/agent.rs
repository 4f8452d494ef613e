//! Flags and help of `agent`, `proxy` and `witness`, which run in other crates.

use crate::args::Flag;
use crate::command::{Command, OutputKind};
use crate::failure::{Failure, Outcome};
use crate::invocation::Invocation;

/// Flags of the agent, without the common ones for the connection.
pub const FLAGS: &[Flag] = &[
    Flag::list("config", "File (.hcl, .json) or folder of files; repeatable. VAULT_AGENT_CONFIG_PATH."),
    Flag::switch("exit-after-auth", "Exit with code 0 once the token and all templates are written."),
    Flag::text("log-level", "trace, debug, info, warn or error. VAULT_LOG_LEVEL."),
    Flag::text("log-format", "standard or json. VAULT_LOG_FORMAT."),
    Flag::text("log-file", "File to log to, in addition to standard error."),
];

pub const COMMANDS: &[Command] = &[
    Command {
        name: "agent",
        summary: "Log in automatically, render secrets into files or a process, and proxy requests",
        arguments: "",
        examples: &["agent -config=/etc/coffer/agent.hcl", "agent -config=agent.hcl -exit-after-auth"],
        flags: FLAGS,
        prints: OutputKind::Calls,
        run: misplaced,
    },
    Command {
        name: "proxy",
        summary: "Log in automatically, and proxy requests",
        arguments: "",
        examples: &["proxy -config=/etc/coffer/proxy.hcl"],
        flags: FLAGS,
        prints: OutputKind::Calls,
        run: misplaced,
    },
    Command {
        name: "witness",
        summary: "Vote in the automatic failovers of two sites, without holding any of their data",
        arguments: "",
        examples: &["witness -config=/etc/coffer/witness.hcl"],
        flags: &[Flag::list("config", "File (.hcl, .json) with path, address and cluster_addr: see docs/tasks/failover.md.")],
        prints: OutputKind::Log,
        run: misplaced,
    },
];

/// The program starts these before it reads this table, unless a flag precedes the command.
fn misplaced(run: &mut Invocation) -> Outcome {
    Err(Failure::local(format!("{name} comes first: {} {name} [options]", run.program, name = run.command.name)))
}
