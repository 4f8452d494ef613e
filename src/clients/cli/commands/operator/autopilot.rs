//! `operator raft autopilot`: health of the Raft cluster, and settings of autopilot.

use serde_json::{Map, Value};

use super::{DR_TOKEN, client_with_dr_token, dr_token};
use crate::args::Flag;
use crate::call::ApiCall;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::{Invocation, members_of};
use crate::output::json::sorted;
use crate::output::{table, value::go_text};

pub const COMMANDS: &[Command] = &[
    Command {
        name: "operator raft autopilot state",
        summary: "Show the health of the Raft cluster",
        arguments: "",
        examples: &["operator raft autopilot state"],
        flags: &[DR_TOKEN],
        prints: OutputKind::Format,
        run: state,
    },
    Command {
        name: "operator raft autopilot get-config",
        summary: "Show the settings of autopilot",
        arguments: "",
        examples: &["operator raft autopilot get-config"],
        flags: &[DR_TOKEN],
        prints: OutputKind::Format,
        run: get_config,
    },
    Command {
        name: "operator raft autopilot set-config",
        summary: "Change the settings of autopilot",
        arguments: "",
        examples: &["operator raft autopilot set-config -cleanup-dead-servers=true -min-quorum=3"],
        flags: &[
            DR_TOKEN,
            Flag::switch("cleanup-dead-servers", "Remove dead nodes automatically."),
            Flag::text("last-contact-threshold", "Time without contact after which a node is unhealthy."),
            Flag::text("dead-server-last-contact-threshold", "Time without contact after which a node is dead."),
            Flag::number("max-trailing-logs", "Number of missing log entries above which a node is unhealthy."),
            Flag::number("min-quorum", "Number of voters to keep when removing dead nodes."),
            Flag::text("server-stabilization-time", "Time for which a new node must be healthy before it becomes a voter."),
            Flag::switch("disable-upgrade-migration", "Disable automated upgrades."),
        ],
        prints: OutputKind::Text,
        run: set_config,
    },
];

const FIELDS: &[(&str, &str)] = &[
    ("cleanup_dead_servers", "Cleanup Dead Servers"),
    ("last_contact_threshold", "Last Contact Threshold"),
    ("dead_server_last_contact_threshold", "Dead Server Last Contact Threshold"),
    ("server_stabilization_time", "Server Stabilization Time"),
    ("min_quorum", "Min Quorum"),
    ("max_trailing_logs", "Max Trailing Logs"),
    ("disable_upgrade_migration", "Disable Upgrade Migration"),
];

/// Returns the data at `path`. Empty on a new leader without data.
fn fetch(run: &mut Invocation, path: &str, doing: &str) -> Result<Map<String, Value>, Failure> {
    let response = client_with_dr_token(run)?.find(&ApiCall::get(path)).map_err(|error| error.during(doing))?;
    Ok(response.filter(|envelope| envelope.get("data").is_some_and(Value::is_object)).as_ref().map(members_of).unwrap_or_default())
}

fn state(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let state = fetch(run, "sys/storage/raft/autopilot/state", "Error checking autopilot state")?;
    if run.is_structured() {
        run.print_structured(&sorted(&in_go_names(&Value::Object(state))));
    } else if !state.is_empty() {
        run.print(&pretty(&state));
    }
    Ok(Ending::Complete)
}

/// Renames the fields of the state and of its servers: Vault's program prints `FailureTolerance`, not `failure_tolerance`.
fn in_go_names(state: &Value) -> Value {
    let Value::Object(fields) = state else { return state.clone() };
    let word = |word: &str| match word {
        "id" => "ID".to_owned(),
        other => other.chars().take(1).flat_map(char::to_uppercase).chain(other.chars().skip(1)).collect(),
    };
    let renamed = fields.iter().map(|(name, value)| {
        let value = match value {
            // The keys are ids of nodes, or zones.
            Value::Object(servers) if name == "servers" || name == "redundancy_zones" => {
                Value::Object(servers.iter().map(|(id, server)| (id.clone(), in_go_names(server))).collect())
            }
            upgrade if name == "upgrade_info" => return ("Upgrade".to_owned(), in_go_names(upgrade)),
            other => other.clone(),
        };
        (name.split('_').map(word).collect(), value)
    });
    Value::Object(renamed.collect())
}

fn pretty(state: &Map<String, Value>) -> String {
    let text = |from: &Map<String, Value>, name: &str| from.get(name).filter(|value| !value.is_null()).map(go_text).unwrap_or_default();
    let mut lines = Vec::new();
    for (name, label) in [("healthy", "Healthy:"), ("failure_tolerance", "Failure Tolerance:"), ("leader", "Leader:")] {
        lines.push(format!("{label:<33}{}", text(state, name)));
    }
    for (name, label) in [("voters", "Voters:"), ("non_voters", "Non Voters:")] {
        let ids = state.get(name).and_then(Value::as_array).cloned().unwrap_or_default();
        if !ids.is_empty() {
            lines.push(label.to_owned());
            lines.extend(ids.iter().map(|id| format!("   {}", go_text(id))));
        }
    }
    let servers = state.get("servers").and_then(Value::as_object).cloned().unwrap_or_default();
    if !servers.is_empty() {
        lines.push("Servers:".to_owned());
    }
    let mut ids: Vec<&String> = servers.keys().collect();
    ids.sort();
    for id in ids {
        lines.push(format!("   {id}"));
        let server = servers[id].as_object().cloned().unwrap_or_default();
        for (name, label) in [
            ("name", "Name:"),
            ("address", "Address:"),
            ("status", "Status:"),
            ("node_status", "Node Status:"),
            ("healthy", "Healthy:"),
            ("sealed", "Sealed:"),
            ("last_contact", "Last Contact:"),
            ("last_term", "Last Term:"),
            ("last_index", "Last Index:"),
            ("version", "Version:"),
            ("upgrade_version", "Upgrade Version:"),
            ("redundancy_zone", "Redundancy Zone:"),
            ("node_type", "Node Type:"),
        ] {
            if server.get(name).is_some_and(|value| !value.is_null() && *value != "") {
                lines.push(format!("      {label:<19}{}", text(&server, name)));
            }
        }
    }
    if let Some(upgrade) = state.get("upgrade_info").and_then(Value::as_object) {
        lines.push("Upgrade Info:".to_owned());
        lines.push(format!("   Status: {}\n   Target Version: {}", text(upgrade, "status"), text(upgrade, "target_version")));
    }
    lines.join("\n")
}

fn get_config(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let config = fetch(run, "sys/storage/raft/autopilot/configuration", "Error fetching autopilot configuration")?;
    if run.is_structured() {
        run.print_structured(&sorted(&Value::Object(config)));
        return Ok(Ending::Complete);
    }
    if config.is_empty() {
        return Ok(Ending::Complete);
    }
    let rows = FIELDS.iter().filter_map(|(name, label)| config.get(*name).map(|value| ((*label).to_owned(), go_text(value)))).collect();
    run.print(&table::key_value(rows));
    Ok(Ending::Complete)
}

fn set_config(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let mut body = Map::new();
    for flag in ["cleanup-dead-servers", "disable-upgrade-migration"] {
        if run.parsed.has(flag) {
            body.insert(flag.replace('-', "_"), run.is(flag).into());
        }
    }
    for flag in ["last-contact-threshold", "dead-server-last-contact-threshold", "server-stabilization-time"] {
        if let Some(text) = run.text(flag) {
            body.insert(flag.replace('-', "_"), text.into());
        }
    }
    for flag in ["max-trailing-logs", "min-quorum"] {
        if let Some(number) = run.parsed.number(flag) {
            body.insert(flag.replace('-', "_"), number.into());
        }
    }
    if let Some(token) = dr_token(run) {
        body.insert("dr_operation_token".into(), token.into());
    }
    run.run_call(
        &ApiCall::post("sys/storage/raft/autopilot/configuration", Value::Object(body)),
        "Error changing autopilot configuration",
    )?;
    Ok(Ending::Complete)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_state_is_printed_as_nested_list() {
        let state = json!({"healthy": true, "failure_tolerance": 1, "leader": "a", "voters": ["a"], "servers": {"a": {"name": "a", "last_index": 7}}});
        assert_eq!(
            pretty(state.as_object().unwrap()),
            "Healthy:                         true\nFailure Tolerance:               1\nLeader:                          a\nVoters:\n   a\nServers:\n   a\n      Name:              a\n      Last Index:        7"
        );
    }
}
