//! `setup`: configures and starts the node of this machine, with the calls that an operator would make. Not in Vault's client.
//!
//! Reading order: `machine` (files), `server` (the local server), `first` (the first node of a set), `join` (all others), `steps` (for
//! `site create`).

mod changes;
mod config_file;
mod first;
pub(super) mod issuer;
mod join;
mod machine;
mod own_certificate;
mod repair;
pub(super) mod server;
pub mod steps;

pub(super) use first::{admin_name, generate_password, key_counts};
pub(super) use machine::Stage;
pub use server::INCOMPLETE_CLUSTER_FILE;

use crate::args::Flag;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use machine::Machine;

pub const COMMANDS: &[Command] = &[Command {
    name: "setup",
    summary: "Set up this machine as the first node of a set, or with an invitation",
    arguments: "",
    examples: &[
        "setup -site=eu -address=eu1.example.com -admin=alice",
        "setup -join=@us.invitation -address=us1.example.com",
        "setup -join=- -address=10.0.2.1 -include=seal.hcl",
    ],
    flags: &[
        Flag::text(
            "address",
            "Address at which clients and nodes reach this machine, as HOST or HOST:PORT. Required. Default port: 8200. The cluster port is the next one.",
        ),
        Flag::text("site", "Name of the first site of a new set. Required without -join."),
        Flag::text("join", "Invitation from `site invite`: @FILE, or - for standard input."),
        Flag::number("key-shares", "With -site: number of unseal keys, or of recovery keys. Default: 5."),
        Flag::number("key-threshold", "With -site: number of keys that unseal. Default: 3."),
        Flag::text("admin", "With -site: name of a user to create, who can log in at every site and has all permissions."),
        Flag::text("names", "With -site: further hosts for the certificates of the site, with commas between them, at most 16."),
        Flag::text("include", "File whose text is added to the configuration, such as a seal stanza."),
        Flag::text(
            "tls-cert-file",
            "Certificate of your own authority for -address, with its chain. Default: the set issues and renews one.",
        ),
        Flag::text("tls-key-file", "Key of -tls-cert-file."),
        Flag::text("tls-ca-file", "With -site and -tls-cert-file: certificate of your authority. Default: the system's authorities."),
        Flag::text("config", "Configuration file to write. Requires -exec. Default: /etc/coffer/coffer.hcl."),
        Flag::text("data", "Data folder, which must be empty. Requires -exec. Default: /var/lib/coffer."),
        Flag::text("user", "User that the server runs as. Default: coffer without -exec, otherwise the caller."),
        Flag::text(
            "exec",
            "Shell command that starts the server, or restarts it if it runs. Default: systemctl enables and restarts the unit coffer.",
        ),
        Flag::time("timeout", "Time limit of each wait, for this node or for the first one of its site. Default: 10m."),
        Flag::text("step", "With -site: the part that a `site` command needs of this machine. Not for people."),
        Flag::text("reload", "With -step: shell command that sends SIGHUP to the server. Default: systemctl reload coffer."),
        Flag::switch("dry-run", "Run all checks, print the configuration, and change nothing."),
        Flag::text("format", "Output format: table, json or yaml. VAULT_FORMAT; default table."),
    ],
    prints: OutputKind::Log,
    run,
}];

const FIRST_NODE_FLAGS: [&str; 7] = ["site", "step", "names", "key-shares", "key-threshold", "admin", "tls-ca-file"];

fn run(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    if run.parsed.has("reload") && !run.parsed.has("step") {
        return Err(Failure::local("-reload requires -step"));
    }
    match (run.text("join"), run.text("site")) {
        (Some(source), _) => match FIRST_NODE_FLAGS.iter().find(|flag| run.parsed.has(flag)) {
            Some(flag) => Err(Failure::local(format!("-{flag} applies only to the first node of a set, not to -join"))),
            None => join::run(run, &Machine::from_flags(run)?, source),
        },
        (None, Some(site)) if run.parsed.has("step") => steps::run(run, &Machine::from_flags(run)?, site),
        (None, Some(site)) => first::run(run, &Machine::from_flags(run)?, site),
        (None, None) => Err(Failure::local("Use -site=NAME for the first node of a set, or -join=@FILE with an invitation")),
    }
}

fn show_dry_run(run: &Invocation, machine: &Machine, config: &str) -> Outcome {
    if run.is_structured() {
        run.print_structured(
            &serde_json::json!({ "dry_run": true, "config_file": machine.config_file.display().to_string(), "config": config }),
        );
    } else {
        run.warn(&format!("Nothing was changed: this was a dry run. {} would contain:\n", machine.config_file.display()));
        run.print(config.trim_end());
    }
    Ok(Ending::Complete)
}
