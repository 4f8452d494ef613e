//! `replication topology`: one table for each type of replication, with a row for each site.

use serde_json::{Map, Value};

use super::text;
use crate::call::ApiCall;
use crate::client::Client;
use crate::commands::operator::client_with_dr_token;
use crate::failure::{Ending, Outcome};
use crate::invocation::{Invocation, members_of};
use crate::output::json::sorted;
use crate::output::{table, value::go_text};
use crate::survey::NodeClient;

const HEADING: [&str; 11] = [
    "Site",
    "Role",
    "State",
    "Generation",
    "Lag (records)",
    "Lag (seconds)",
    "In Sync",
    "Filtered",
    "DR Secondaries",
    "Version",
    "API Address",
];

pub(super) fn run(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let client = client_with_dr_token(run)?;
    let response = client.envelope(&ApiCall::get("sys/replication/topology").unwrapped());
    let mut sets = members_of(&response.map_err(|error| error.during("Error reading the replication topology"))?.unwrap_or_default());
    if run.is_structured() {
        run.print_structured(&sorted(&Value::Object(sets)));
        return Ok(Ending::Complete);
    }
    let members = sets.values_mut().filter_map(|set| set.get_mut("members")?.as_array_mut()).flatten();
    members.filter_map(Value::as_object_mut).for_each(|member| mark_if_sealed(&client, member));
    let block = |(name, title)| sets.get(name).and_then(Value::as_object).map(|set| block(title, set));
    let blocks: Vec<String> =
        [("performance", "Performance replication"), ("dr", "DR replication")].into_iter().filter_map(block).collect();
    run.print(&if blocks.is_empty() { "Replication is disabled.".to_owned() } else { blocks.join("\n\n") });
    Ok(Ending::Complete)
}

/// A sealed site can't respond to the others, but its API does.
fn mark_if_sealed(client: &Client, member: &mut Map<String, Value>) {
    let probe = || NodeClient::new(client, &text(member, "api_address")).ok()?.probe().ok();
    if member.contains_key("error") && probe().is_some_and(|status| status.is_sealed()) {
        member.insert("state".to_owned(), "sealed".into());
    }
}

fn error_line(member: &Map<String, Value>) -> String {
    let id = text(member, "id");
    if text(member, "state") == "sealed" {
        return format!("{id} is sealed: coffer operator unseal -address={}", text(member, "api_address"));
    }
    format!("No status of {id}: {}", text(member, "error"))
}

fn block(title: &str, set: &Map<String, Value>) -> String {
    let members: Vec<_> = set.get("members").and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_object).collect();
    let or = |name, fallback: &str| Some(text(set, name)).filter(|id| !id.is_empty()).unwrap_or_else(|| fallback.to_owned());
    let mut lines = vec![
        format!("{title}, as seen from {}\n", text(set, "self")),
        table::with_heading(&HEADING, members.iter().map(|member| row(member)).collect()),
        format!("\nPrimary: {}", or("primary", "none that responds accepts writes")),
        format!("Durability: {}", text(set, "durability")),
        format!("Best candidate for a promotion: {}", or("best_candidate", "none")),
    ];
    lines.extend(set.get("auto_failover").map_or_else(Vec::new, failover_lines));
    lines.push(format!("Portable tokens and leases: {}", if set.get("portable") == Some(&Value::Bool(true)) { "on" } else { "off" }));
    lines.extend(members.iter().filter_map(|member| loss_line(member)));
    lines.extend(members.iter().filter_map(|member| skew_line(member)));
    let failed = members.iter().filter(|member| member.contains_key("error"));
    lines.extend(failed.map(|member| error_line(member)));
    lines.join("\n")
}

/// Describes a clock that differs by at least a second from that of the responding site.
fn skew_line(member: &Map<String, Value>) -> Option<String> {
    let seconds = Some(member.get("clock_skew_ms")?.as_i64()? / 1000).filter(|seconds| *seconds != 0)?;
    let direction = if seconds > 0 { "ahead" } else { "behind" };
    Some(format!("Clock of {}: {}s {direction}. Synchronize the clocks of all sites", text(member, "id"), seconds.unsigned_abs()))
}

/// Describes the data that only this site has; `None` if a DR secondary has a copy.
pub fn loss_line(member: &Map<String, Value>) -> Option<String> {
    let data = member.get("local_data").filter(|data| data.is_object())?;
    if !member.get("dr_secondaries")?.as_array()?.is_empty() {
        return None;
    }
    let mounts = Vec::from_iter(data["mounts"].as_array()?.iter().map(go_text));
    let mounts = if mounts.is_empty() { "none".to_owned() } else { mounts.join(" ") };
    let bound = if data["truncated"] == true { ", at least" } else { "" };
    Some(format!(
        "Lost with {}{bound}: local tokens {}, local leases {}, local mounts {mounts}",
        text(member, "id"),
        data["tokens"],
        data["leases"]
    ))
}

fn failover_lines(group: &Value) -> Vec<String> {
    let Some(voters) = group["voters"].as_array() else { return vec!["Automatic failover: off, or this site doesn't vote".to_owned()] };
    let state = match (group["reason"].as_str(), group["max_loss_seconds"].as_u64().unwrap_or_default()) {
        (Some(reason), _) => format!("not ready, {reason}"),
        (None, 0) => "ready, loses no acknowledged write".to_owned(),
        (None, seconds) => format!("ready, may lose the writes of the last {seconds}s"),
    };
    let pause = group["expected_pause_seconds"].as_u64().map(|seconds| format!(", and pauses writes for about {seconds}s"));
    let state = state + &pause.unwrap_or_default();
    let describe = |voter: &Value| match (voter["reachable"] == true, voter["candidate"] == true) {
        (false, _) => format!("{} (unreachable)", go_text(&voter["id"])),
        (true, true) => format!("{} (candidate)", go_text(&voter["id"])),
        (true, false) => go_text(&voter["id"]),
    };
    vec![format!("Automatic failover: {state}"), format!("Voters: {}", Vec::from_iter(voters.iter().map(describe)).join(", "))]
}

fn row(member: &Map<String, Value>) -> Vec<String> {
    let field = |name| text(member, name);
    let lag = member.get("lag_seconds").and_then(Value::as_f64).map(|seconds| format!("{seconds:.1}")).unwrap_or_default();
    let copies: Vec<_> = member.get("dr_secondaries").and_then(Value::as_array).into_iter().flatten().map(go_text).collect();
    let mut row = Vec::from(["id", "role", "state", "generation", "lag_records"].map(field));
    row.extend([lag, field("in_sync"), field("filtered"), copies.join(","), field("version"), field("api_address")]);
    row
}
