//! `operator`: operates a cluster.
//!
//! This file: seal, unseal, step-down, key-status, rotate, members.

pub mod autopilot;
pub mod copy;
pub mod diagnose;
pub mod finish_upgrade;
pub mod generate_root;
pub mod init;
pub mod inspect;
pub mod migrate;
mod parallel;
pub mod pgp_key;
pub mod raft;
pub mod recover;
pub mod rekey;
pub mod restart;
pub mod snapshot;
mod unseal_all;
pub mod usage;

use serde_json::{Map, Value, json};

use super::status::show_seal;
use crate::args::Flag;
use crate::call::ApiCall;
use crate::client::Client;
use crate::command::{Command, OutputKind};
use crate::config::environment;
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::{Invocation, members_of};
use crate::output::json::ordered;
use crate::output::{table, value::go_text};
use crate::prompt;
use crate::survey::NODE_FLAG;
use coffer_types::Secret;

pub const COMMANDS: &[Command] = &[
    Command {
        name: "operator unseal",
        summary: "Provide one unseal key to a node, or all keys to all nodes",
        arguments: "[KEY]",
        examples: &["operator unseal", "operator unseal -all", "operator unseal -reset", "operator unseal -migrate"],
        flags: &[
            Flag::switch("all", "Prompt for each key once, and unseal every sealed node of the set."),
            NODE_FLAG,
            Flag::switch("reset", "Discard the keys provided so far."),
            Flag::switch("migrate", "Migrate the cluster to the seal in the node's configuration. The keys stay the same."),
        ],
        prints: OutputKind::Format,
        run: unseal,
    },
    Command {
        name: "operator seal",
        summary: "Seal a node: clear its keys from memory",
        arguments: "",
        examples: &["operator seal"],
        flags: &[],
        prints: OutputKind::Text,
        run: seal,
    },
    Command {
        name: "operator step-down",
        summary: "Make the active node a standby",
        arguments: "",
        examples: &["operator step-down"],
        flags: &[],
        prints: OutputKind::Text,
        run: step_down,
    },
    Command {
        name: "operator key-status",
        summary: "Show the term of the encryption key",
        arguments: "",
        examples: &["operator key-status"],
        flags: &[],
        prints: OutputKind::Format,
        run: key_status,
    },
    Command {
        name: "operator rotate",
        summary: "Rotate the encryption key",
        arguments: "",
        examples: &["operator rotate"],
        flags: &[],
        prints: OutputKind::Format,
        run: rotate,
    },
    Command {
        name: "operator members",
        summary: "List the nodes of the cluster",
        arguments: "",
        examples: &["operator members"],
        flags: &[],
        prints: OutputKind::Format,
        run: members,
    },
];

fn unseal(run: &mut Invocation) -> Outcome {
    if run.is("all") {
        return unseal_all::run(run);
    }
    if run.parsed.has("node") {
        return Err(Failure::local("-node needs -all. For one node, use -address"));
    }
    run.expect_args(0, 1)?;
    let client = run.client()?;
    let body = if run.is("reset") {
        json!({ "reset": true })
    } else {
        let key = run.arg(0).trim().to_owned();
        let key = if key.is_empty() || key == "-" {
            prompt::secret("Unseal Key (will be hidden): ", run.may_ask())?.expose().clone()
        } else {
            key
        };
        if run.may_ask() && prompt::is_terminal() && run.arg(0).is_empty() {
            eprintln!();
        }
        json!({ "key": key, "migrate": run.is("migrate") })
    };
    let doing = if run.is("reset") { "Error resetting unseal process" } else { "Error unsealing" };
    let status = client.envelope(&ApiCall::put("sys/unseal", body)).map_err(|error| error.during(doing))?.unwrap_or_default();
    // The server accepted the key, so a leader that doesn't respond yet is no failure.
    if show_seal(run, &client, &status).is_err() {
        run.show_members(&status);
    }
    Ok(Ending::Complete)
}

fn seal(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    run.run_action(&ApiCall::put("sys/seal", json!({})), "Error sealing")?;
    run.print_message("Success! Vault is sealed.");
    Ok(Ending::Complete)
}

fn step_down(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let client = run.client()?;
    client.send(&ApiCall::put("sys/step-down", json!({}))).map_err(|error| error.during("Error stepping down"))?;
    run.print_message(&format!("Success! Stepped down: {}", client.address()));
    Ok(Ending::Complete)
}

fn print_key_status(run: &Invocation, status: &Map<String, Value>) {
    if run.is_structured() {
        let members: Map<String, Value> = ordered(status, &["term", "install_time", "encryptions"]).into_iter().take(3).collect();
        run.print_structured(&Value::Object(members));
        return;
    }
    let text = |name: &str| status.get(name).map(go_text).unwrap_or_default();
    let rows =
        [("Key Term", text("term")), ("Install Time", day_and_time(&text("install_time"))), ("Encryption Count", text("encryptions"))];
    run.print(&table::columns(&rows.map(|(name, value)| vec![name.to_owned(), value])));
}

/// Formats `2026-11-25T00:20:12Z` as `25 Nov 26 00:20 UTC`.
fn day_and_time(rfc3339: &str) -> String {
    rfc3339.parse::<jiff::Timestamp>().map_or_else(|_| rfc3339.to_owned(), |at| at.strftime("%d %b %y %H:%M UTC").to_string())
}

fn key_status(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let response = run.run_call(&ApiCall::get("sys/key-status"), "Error reading key status")?.unwrap_or_default();
    print_key_status(run, &members_of(&response));
    Ok(Ending::Complete)
}

fn rotate(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    run.run_action(&ApiCall::post("sys/rotate", json!({})), "Error rotating key")?;
    let response = run.run_call(&ApiCall::get("sys/key-status"), "Error reading key status")?.unwrap_or_default();
    run.print_message("Success! Rotated key\n");
    print_key_status(run, &members_of(&response));
    Ok(Ending::Complete)
}

fn members(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let response = run.run_call(&ApiCall::get("sys/ha-status"), "Error reading ha-status")?.unwrap_or_default();
    let inner = members_of(&response);
    let nodes = inner.get("nodes").or_else(|| response.get("nodes")).and_then(Value::as_array).cloned().unwrap_or_default();
    if run.is_structured() {
        run.print_structured(&json!({ "Nodes": nodes }));
        return Ok(Ending::Complete);
    }
    let rows = nodes
        .iter()
        .map(|node| {
            ["hostname", "api_address", "cluster_address", "active_node", "version", "upgrade_version", "redundancy_zone", "last_echo"]
                .iter()
                .map(|name| node.get(*name).filter(|value| !value.is_null()).map(go_text).unwrap_or_default())
                .collect()
        })
        .collect();
    let heading =
        ["Host Name", "API Address", "Cluster Address", "Active Node", "Version", "Upgrade Version", "Redundancy Zone", "Last Echo"];
    run.print(&table::with_heading(&heading, rows));
    Ok(Ending::Complete)
}

/// Flag of the commands that a DR secondary accepts.
pub(super) const DR_TOKEN: Flag =
    Flag::text("dr-token", "Token for operations on a DR secondary. Default: the environment variable VAULT_DR_TOKEN.");

fn dr_token(run: &Invocation) -> Option<String> {
    run.text("dr-token").map(str::to_owned).or_else(|| environment("DR_TOKEN"))
}

/// As in Vault's program, the DR token replaces the user's token.
pub(super) fn client_with_dr_token(run: &mut Invocation) -> Result<Client, Failure> {
    let client = run.client()?;
    Ok(match dr_token(run) {
        Some(token) => client.with_token(Some(Secret::new(token))),
        None => client,
    })
}

/// Adds a hint for users who have lost all tokens: the setting that permits `sys/{endpoint}` with key shares only.
fn with_access_hint(mut error: Failure, endpoint: &str) -> Failure {
    if error.text.contains("permission denied") {
        error.text += &format!(
            "\n\nThis operation requires a token. If all tokens are lost, set enable_unauthenticated_access = [\"{endpoint}\"] in the configuration of all \
             nodes, and send each of them SIGHUP."
        );
    }
    error
}

#[cfg(test)]
mod tests {
    #[test]
    fn install_times_are_formatted() {
        assert_eq!(super::day_and_time("2026-11-05T00:20:12.837673786Z"), "05 Nov 26 00:20 UTC");
        assert_eq!(super::day_and_time("?"), "?");
    }
}
