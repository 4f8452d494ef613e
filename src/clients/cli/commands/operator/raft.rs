//! `operator raft`: members of the Raft cluster.

use serde_json::{Map, Value, json};

use super::{DR_TOKEN, dr_token};
use crate::args::Flag;
use crate::call::ApiCall;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::input::read_file;
use crate::invocation::{Invocation, members_of};
use crate::output::{json as json_output, table, value::go_text};

pub const COMMANDS: &[Command] = &[
    Command {
        name: "operator raft join",
        summary: "Join this node to a cluster",
        arguments: "LEADER_API_ADDRESS",
        examples: &["operator raft join https://10.0.0.11:8200", "operator raft join -leader-ca-cert=@ca.pem https://10.0.0.11:8200"],
        flags: &[
            Flag::text("leader-ca-cert", "CA certificates to trust, as PEM or @file."),
            Flag::text("leader-client-cert", "This node's certificate, as PEM or @file."),
            Flag::text("leader-client-key", "The key of -leader-client-cert, as PEM or @file."),
            Flag::text("auto-join-scheme", "Scheme of a discovered leader's address."),
            Flag::number("auto-join-port", "Port of a discovered leader."),
            Flag::switch("retry", "Retry until the node has joined."),
            Flag::switch("non-voter", "Join as a non-voter."),
        ],
        prints: OutputKind::Format,
        run: join,
    },
    Command {
        name: "operator raft list-peers",
        summary: "List the members of the Raft cluster",
        arguments: "",
        examples: &["operator raft list-peers"],
        flags: &[DR_TOKEN],
        prints: OutputKind::Format,
        run: list_peers,
    },
    Command {
        name: "operator raft remove-peer",
        summary: "Remove a node from the Raft cluster",
        arguments: "NODE_ID",
        examples: &["operator raft remove-peer node3"],
        flags: &[DR_TOKEN],
        prints: OutputKind::Text,
        run: remove_peer,
    },
    Command {
        name: "operator raft promote",
        summary: "Make a node a voter",
        arguments: "NODE_ID",
        examples: &["operator raft promote node4"],
        flags: &[],
        prints: OutputKind::Text,
        run: promote,
    },
    Command {
        name: "operator raft demote",
        summary: "Make a node a non-voter",
        arguments: "NODE_ID",
        examples: &["operator raft demote node4"],
        flags: &[],
        prints: OutputKind::Text,
        run: demote,
    },
];

/// Returns the text, or the contents of the file after an `@`.
fn text_or_file(text: &str) -> Result<String, Failure> {
    match text.strip_prefix('@') {
        Some(path) => read_file(path).map_err(|error| Failure::local(format!("Failed to parse: {error}"))),
        None => Ok(text.to_owned()),
    }
}

fn join(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 1)?;
    let mut body = Map::new();
    let leader = run.arg(0).trim().to_owned();
    if leader.contains("provider=") {
        body.insert("auto_join".into(), leader.into());
    } else {
        body.insert("leader_api_addr".into(), leader.into());
    }
    for (flag, field) in
        [("leader-ca-cert", "leader_ca_cert"), ("leader-client-cert", "leader_client_cert"), ("leader-client-key", "leader_client_key")]
    {
        if let Some(text) = run.text(flag) {
            body.insert(field.into(), text_or_file(text)?.into());
        }
    }
    if let Some(scheme) = run.text("auto-join-scheme") {
        body.insert("auto_join_scheme".into(), scheme.into());
    }
    if let Some(port) = run.parsed.number("auto-join-port") {
        body.insert("auto_join_port".into(), port.into());
    }
    body.insert("retry".into(), run.is("retry").into());
    body.insert("non_voter".into(), run.is("non-voter").into());
    let response = run
        .run_call(&ApiCall::post("sys/storage/raft/join", Value::Object(body)), "Error joining the node to the Raft cluster")?
        .unwrap_or_default();
    let is_joined = members_of(&response).get("joined").and_then(Value::as_bool).unwrap_or(false);
    if run.is_structured() {
        run.print_structured(&json!({ "joined": is_joined }));
    } else {
        run.print(&table::key_value(vec![("Joined".to_owned(), is_joined.to_string())]));
    }
    Ok(Ending::Complete)
}

fn list_peers(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    const PATH: &str = "sys/storage/raft/configuration";
    let call = match dr_token(run) {
        Some(token) => ApiCall::put(PATH, json!({ "dr_operation_token": token })),
        None => ApiCall::get(PATH),
    };
    let response = run.client()?.find(&call).map_err(|error| error.during("Error reading the raft cluster configuration"))?;
    let envelope = response.ok_or_else(|| Failure::remote("No raft cluster configuration found"))?;
    if run.is_structured() {
        run.print_structured(&json_output::envelope(&envelope));
        return Ok(Ending::Complete);
    }
    let servers =
        members_of(&envelope).get("config").and_then(|config| config.get("servers")).and_then(Value::as_array).cloned().unwrap_or_default();
    let rows = servers
        .iter()
        .map(|server| {
            let text = |name: &str| server.get(name).filter(|value| !value.is_null()).map(go_text).unwrap_or_default();
            let is_leader = server.get("leader").and_then(Value::as_bool).unwrap_or(false);
            vec![text("node_id"), text("address"), if is_leader { "leader" } else { "follower" }.to_owned(), text("voter")]
        })
        .collect();
    run.print(&table::with_heading(&["Node", "Address", "State", "Voter"], rows));
    Ok(Ending::Complete)
}

fn remove_peer(run: &mut Invocation) -> Outcome {
    run.expect_one_arg()?;
    let body = json!({ "server_id": run.arg(0).trim(), "dr_operation_token": dr_token(run).unwrap_or_default() });
    run.run_action(&ApiCall::put("sys/storage/raft/remove-peer", body), "Error removing the peer from raft cluster")?;
    run.print_message("Peer removed successfully!");
    Ok(Ending::Complete)
}

fn promote(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let body = json!({ "server_id": run.arg(0).trim() });
    run.run_action(&ApiCall::put("sys/storage/raft/promote", body), "Error promoting the peer")?;
    run.print_message("Peer promoted successfully!");
    Ok(Ending::Complete)
}

fn demote(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let body = json!({ "server_id": run.arg(0).trim() });
    run.run_action(&ApiCall::put("sys/storage/raft/demote", body), "Error demoting the peer")?;
    run.print_message("Peer demoted successfully!");
    Ok(Ending::Complete)
}
