//! `site`: operates the sites of a set. Not in Vault's client.

mod chart;
mod client_config;
mod compromised;
mod create;
mod description;
mod invite;
mod live_sites;
pub mod names;
mod protect;
mod remove;
mod renew;
mod replace_authority;

use serde_json::Value;

pub use create::nodes::COMMANDS as NODE_COMMANDS;
pub use live_sites::{LiveSites, REPLICATION_STATUS};

use crate::args::Flag;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Outcome};
use crate::invocation::Invocation;
use crate::set_folder;

const DRY_RUN: Flag = Flag::switch("dry-run", "Run all checks, and change nothing.");
const TTL: Flag = Flag::time("ttl", "How long the invitation is valid, at most 168h. Default: 1h.");
const OWN_CERTIFICATES: Flag = Flag::switch("own-certificates", "The nodes have certificates of your own authority, which -ca-cert names.");
const FORCE: Flag = Flag::switch("force", "Confirm that a site which does not respond is stopped for good, or remove the last secondary.");

pub const COMMANDS: &[Command] = &[
    Command {
        name: "site create",
        summary: "Set up the machines of a site through ssh, and protect the set as far as its sites allow",
        arguments: "SITE ADDRESS...",
        examples: &[
            "site create -new -admin=admin eu 10.0.1.1 10.0.1.2 10.0.1.3",
            "site create us 10.0.2.1 10.0.2.2 10.0.2.3",
            "site create -names=ap.example.com ap 10.0.3.1 10.0.3.2 10.0.3.3",
            "site create -lost=eu eu 10.0.1.4 10.0.1.5 10.0.1.6",
            "site create -restore=set.snap eu 10.0.1.1 10.0.1.2 10.0.1.3",
        ],
        flags: create::FLAGS,
        prints: OutputKind::Log,
        run: create::run,
    },
    Command {
        name: "site invite",
        summary: "Print an invitation for the nodes of a site",
        arguments: "SITE ADDRESS...",
        examples: &["site invite us us1.example.com us2.example.com us3.example.com", "site invite -add eu 10.0.1.2 10.0.1.3"],
        flags: &[
            Flag::switch("add", "Add the nodes to an existing site. Your token must be valid there."),
            TTL,
            names::FLAG,
            OWN_CERTIFICATES,
            DRY_RUN,
        ],
        prints: OutputKind::Format,
        run: invite::run,
    },
    Command {
        name: "site invite list",
        summary: "List the invitations of all sites",
        arguments: "",
        examples: &["site invite list"],
        flags: &[],
        prints: OutputKind::Format,
        run: invite::list,
    },
    Command {
        name: "site invite revoke",
        summary: "Revoke the invitation for a site",
        arguments: "SITE",
        examples: &["site invite revoke us"],
        flags: &[],
        prints: OutputKind::Format,
        run: invite::revoke,
    },
    Command {
        name: "site nodes",
        summary: "List the confirmed nodes of the set",
        arguments: "",
        examples: &["site nodes"],
        flags: &[],
        prints: OutputKind::Format,
        run: nodes,
    },
    Command {
        name: "site protect",
        summary: "Turn on synchronous replication, automatic failover, portable tokens and the history",
        arguments: "",
        examples: &["site protect -dry-run", "site protect -priority=us,ap", "site protect -witness=join-token"],
        flags: &[
            Flag::text("priority", "Ids of the preferred successors of the primary, the best one first, with commas between them."),
            Flag::text("witness", "File with the join token of a witness. Required with two sites."),
            Flag::time("retention", "How long changes can be undone. Default: the current time, or 72h."),
            DRY_RUN,
        ],
        prints: OutputKind::Format,
        run: protect::run,
    },
    Command {
        name: "site remove",
        summary: "Remove a secondary, or a lost or stolen site, from the set",
        arguments: "SITE",
        examples: &["site remove -dry-run ap", "site remove -force ap", "site remove -compromised ap"],
        flags: &[
            FORCE,
            Flag::switch("compromised", "The site was stolen: also revoke all portable tokens, and replace the certificates of all sites."),
            DRY_RUN,
        ],
        prints: OutputKind::Format,
        run: remove::remove,
    },
    Command {
        name: "site replace",
        summary: "Remove a lost site, and print an invitation for new nodes under its name, by default at its addresses",
        arguments: "SITE [ADDRESS...]",
        examples: &["site replace -force eu", "site replace -force eu eu4.example.com eu5.example.com eu6.example.com"],
        flags: &[FORCE, TTL, OWN_CERTIFICATES, DRY_RUN],
        prints: OutputKind::Format,
        run: remove::replace,
    },
    Command {
        name: "site replace-authority",
        summary: "Replace the authority of all nodes' certificates, while clients of the former one keep working",
        arguments: "",
        examples: &["site replace-authority -dry-run", "site replace-authority"],
        flags: &[DRY_RUN],
        prints: OutputKind::Format,
        run: replace_authority::run,
    },
    Command {
        name: "site renew",
        summary: "Issue new API certificates for nodes that were sealed until theirs expired",
        arguments: "[ADDRESS FILE]",
        examples: &["site renew -all", "site renew us1.example.com api.crt", "site renew us1.example.com -"],
        flags: &[
            Flag::switch("all", "Install one on each such node through ssh. Otherwise, print the successor of the certificate in FILE."),
            create::EXEC,
            create::DRY_RUN,
            create::FORMAT,
        ],
        prints: OutputKind::Log,
        run: renew::run,
    },
    create::repair::ROOT_TOKEN,
    create::repair::RESUME,
    create::configure::COMMAND,
    client_config::COMMAND,
    chart::attach::COMMAND,
    chart::job::COMMAND,
    chart::pod::COMMAND,
];

fn nodes(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    run.show_list("Nodes", &set_folder::nodes(run.text("site"))?);
    Ok(Ending::Complete)
}

/// Returns the items of a JSON list; none for any other value.
pub fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the texts in a JSON list.
pub fn texts(list: &Value) -> Vec<String> {
    items(list).iter().filter_map(Value::as_str).map(str::to_owned).collect()
}
