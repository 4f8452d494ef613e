//! `replication`: status, topology, lag, switchover and DR tokens. Not in Vault's client. Other changes are `write sys/replication/…`.

mod dr_token;
mod lag;
mod status;
mod switchover;
mod topology;

use serde_json::{Map, Value};

pub(super) use topology::loss_line;

use super::operator::DR_TOKEN;
use crate::args::Flag;
use crate::command::{Command, OutputKind};
use crate::output::value::go_text;

const STATUS: Command = Command {
    name: "replication status",
    summary: "Show role, state, lag and peers",
    arguments: "",
    examples: &["replication status", "operator replication status -format=json"],
    flags: &[],
    prints: OutputKind::Format,
    run: status::run,
};

pub const COMMANDS: &[Command] = &[
    STATUS,
    Command { name: "operator replication status", ..STATUS },
    Command {
        name: "replication topology",
        summary: "Show all sites with role, generation and lag",
        arguments: "",
        examples: &["replication topology", "replication topology -format=json"],
        flags: &[DR_TOKEN],
        prints: OutputKind::Format,
        run: topology::run,
    },
    Command {
        name: "replication dr-token",
        summary: "Create the token that promotes a DR secondary",
        arguments: "",
        examples: &["replication dr-token -field=token"],
        flags: &[Flag::time("ttl", "Lifetime of the token. Default: 8760h. The maximum TTL of tokens is raised to it for one request.")],
        prints: OutputKind::Field,
        run: dr_token::run,
    },
    Command {
        name: "replication lag",
        summary: "Measure the round trip to each secondary, and the time until it shows a write",
        arguments: "",
        examples: &["replication lag", "replication lag -rate=100 -duration=1m -format=json"],
        flags: &[
            Flag::number("rate", "Markers per second, at most 1000. Default: 10."),
            Flag::time("duration", "How long to measure. Default: 10s."),
        ],
        prints: OutputKind::Format,
        run: lag::run,
    },
    Command {
        name: "replication switchover",
        summary: "Make another site the primary, without losing a write",
        arguments: "",
        examples: &[
            "replication switchover -to=eu-west -dry-run",
            "replication switchover -to=eu-west",
            "replication switchover -dr -to=copy",
        ],
        flags: &[
            Flag::text("to", "Id of the next primary, as `replication topology` lists it. Required."),
            Flag::switch("dry-run", "Run all checks, and change nothing."),
            Flag::switch("dr", "Switch to a DR secondary. Implied by -dr-token."),
            DR_TOKEN,
            Flag::text(
                "primary-cluster-addr",
                "Addresses of the next primary for secondaries, as HOST:PORT,… Default: those of its nodes.",
            ),
        ],
        prints: OutputKind::Format,
        run: switchover::run,
    },
];

/// Returns the field as text; empty if it is missing or null.
fn text(from: &Map<String, Value>, name: &str) -> String {
    from.get(name).filter(|value| !value.is_null()).map(go_text).unwrap_or_default()
}
