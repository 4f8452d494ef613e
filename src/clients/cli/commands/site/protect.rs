//! `site protect`: the settings with which a set survives the loss of a site, and their costs at the measured round trips.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::description::{self, CONFIG};
use super::live_sites::{LiveSite, LiveSites};
use super::{items, texts};
use crate::call::ApiCall;
use crate::commands::replication::loss_line;
use crate::failure::{Ending, Failure, Outcome};
use crate::input;
use crate::invocation::Invocation;
use crate::output::{table, value::go_text};
use crate::set_folder::SetFolder;
use coffer_types::Ttl;
use coffer_types::limits::QUORUM_SITES_MAX;

const FAILED: &str = "Error protecting the set";
const HISTORY: &str = "sys/config/history";
const RETENTION_DEFAULT: Ttl = Ttl(72 * 3600);
/// Time limit for sites that are catching up, and for the failover group to become ready.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) fn run(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    if run.parsed.time("retention") == Some(Ttl::ZERO) {
        return Err(Failure::local("-retention must not be 0, which would delete the history"));
    }
    let witness = run.text("witness").map(input::read_file).transpose().map_err(Failure::local)?;
    let sites = LiveSites::find(&run.client()?)?;
    let (primary_id, primary) = sites.primary()?;
    let history = primary.call(FAILED, ApiCall::get(HISTORY))?;
    let current_retention = history["retention"].as_u64().filter(|seconds| *seconds > 0).map(Ttl);
    let retention = run.parsed.time("retention").or(current_retention).unwrap_or(RETENTION_DEFAULT);
    let has_witness =
        witness.is_some() || primary.call(FAILED, ApiCall::get(CONFIG))?["witness"].as_str().is_some_and(|addr| !addr.is_empty());

    let topology = await_topology(primary, |topology| have_caught_up(items(&topology["members"])))?;
    let durability = durability_for(items(&topology["members"]), has_witness)
        .map_err(|reason| Failure::remote(format!("{reason}\nNothing was changed.")))?;
    let mut request = json!({ "durability": durability, "auto_failover": true, "portable": true, "intended": true, "dry_run": true });
    let mut listed = SetFolder::locate().map_or(Ok(Vec::new()), |folder| folder.nodes())?;
    listed.retain(|node| items(&topology["members"]).iter().any(|member| member["id"] == node.site));
    request["intended_nodes"] = description::of_list(&listed);
    if let Some(priority) = run.text("priority") {
        request["failover_priority"] = priority.into();
    }
    if let Some(token) = &witness {
        request["witness"] = token.trim().into();
    }
    let mut settings = primary.call(FAILED, ApiCall::put(CONFIG, request.clone()))?;
    let lag =
        primary.call("Error measuring the round trips", ApiCall::put("sys/replication/lag", json!({ "rate": 1, "round_trips": true })))?;
    let round_trips = round_trips(&topology, &lag["round_trips"]["performance"], primary_id);

    let is_dry_run = run.is("dry-run");
    let mut failover = Value::Null;
    if !is_dry_run {
        request["dry_run"] = false.into();
        settings = primary.call(FAILED, ApiCall::put(CONFIG, request))?;
        primary.call("Error turning the history on", ApiCall::put(HISTORY, json!({ "retention": retention.0 })))?;
        failover = await_topology(primary, |topology| topology["auto_failover"]["ready"] == true)?["auto_failover"].clone();
    }
    // The first warning of a dry run only announces it.
    let warnings = Vec::from_iter(texts(&settings["warnings"]).into_iter().skip(usize::from(is_dry_run)));
    let is_ready = failover["ready"] == true;
    let members = items(&topology["members"]);
    if run.is_structured() {
        run.print_structured(&json!({
            "dry_run": is_dry_run,
            "durability": durability,
            "retention": retention.0,
            "round_trip_ms": round_trips,
            "auto_failover": failover,
            "local_data": Value::from_iter(members.iter().map(|member| (go_text(&member["id"]), member["local_data"].clone()))),
            "warnings": warnings,
        }));
    } else {
        run.print(&costs(durability, &settings, retention, &history, &round_trips));
        warnings.iter().for_each(|warning| run.warn(&format!("* {warning}")));
        if is_dry_run {
            run.print("\nNothing was changed: this was a dry run.");
        } else if is_ready {
            run.print("\nSuccess! The set survives the loss of any one site.");
        }
        let has_any = |member: &&Value| ["tokens", "leases"].iter().any(|name| member["local_data"][name].as_u64() > Some(0));
        let losses = Vec::from_iter(members.iter().filter(has_any).filter_map(Value::as_object).filter_map(loss_line));
        if !losses.is_empty() {
            run.print(&format!("Earlier tokens and leases stay at their site, until their clients log in again.\n{}", losses.join("\n")));
        }
    }
    let left = || format!("The settings are stored, but automatic failover is not ready: {}", go_text(&failover["reason"]));
    Ok(if is_dry_run || is_ready { Ending::Complete } else { Ending::Partial(left()) })
}

/// Returns the topology once `is_settled`, or else after [`SETTLE_TIMEOUT`].
fn await_topology(primary: &LiveSite, is_settled: impl Fn(&Value) -> bool) -> Result<Value, Failure> {
    let deadline = Instant::now() + SETTLE_TIMEOUT;
    loop {
        let topology = primary.call(FAILED, ApiCall::get("sys/replication/topology"))?["performance"].clone();
        if is_settled(&topology) || Instant::now() >= deadline {
            return Ok(topology);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Reports whether the unfiltered sites have their data, and are in sync as far as the quorum has places for them.
fn have_caught_up(members: &[Value]) -> bool {
    let is_quorum_full = members.iter().filter(|member| member["in_sync"] == true).count() + 1 >= QUORUM_SITES_MAX;
    let is_joining = |member: &Value| member["state"] == "streaming" && member["in_sync"] == false && !is_quorum_full;
    !members.iter().any(|member| member["filtered"] != true && (member["state"] == "syncing" || is_joining(member)))
}

/// Returns the strongest durability at which writes resume after the loss of any site, or else what the layout lacks.
fn durability_for(members: &[Value], has_witness: bool) -> Result<&'static str, String> {
    if let Some(member) = members.iter().find(|member| member["state"] != "active" && member["state"] != "streaming") {
        let cause = member["error"].as_str().map_or_else(|| format!("its state is {}", member["state"]), str::to_owned);
        return Err(format!("The site {} is not streaming: {cause}. Repair it, or use `site remove`.", member["id"]));
    }
    let complete = members.iter().filter(|member| member["filtered"] != true).count();
    match complete {
        0 | 1 => {
            Err("Only one site has all data, so no site could replace it. Add two with `site invite`, or one and a witness.".to_owned())
        }
        2 if members.len() == 2 && !has_witness => {
            Err("Two sites can't tell a lost site from a broken link. Add a third with `site invite`, or pass -witness.".to_owned())
        }
        // After a failover, no second site would be left to confirm writes.
        2 => Ok("sync"),
        _ => Ok("sync-strict"),
    }
}

/// Returns the round trip that writes at each site wait for: to the primary, and from there to the nearest site with all data.
fn round_trips(topology: &Value, measured: &Value, primary_id: &str) -> BTreeMap<String, Option<f64>> {
    let of = |member: &Value| measured[go_text(&member["id"])].as_f64();
    let members = items(&topology["members"]);
    let mut round_trips = BTreeMap::from_iter(members.iter().map(|member| (go_text(&member["id"]), of(member))));
    round_trips
        .insert(primary_id.to_owned(), members.iter().filter(|member| member["filtered"] != true).filter_map(of).min_by(f64::total_cmp));
    round_trips
}

fn costs(durability: &str, settings: &Value, retention: Ttl, history: &Value, round_trips: &BTreeMap<String, Option<f64>>) -> String {
    let limit_mib = history["max_bytes"].as_u64().unwrap_or_default() >> 20;
    let rows = [
        [
            format!("durability={durability}"),
            "No acknowledged write is lost.".to_owned(),
            "Writes at the primary wait for a second site.".to_owned(),
        ],
        [
            "auto_failover=true".to_owned(),
            "The sites elect a new primary.".to_owned(),
            format!("Writes pause for about {}s then, and need a majority.", settings["failover_timeout"]),
        ],
        [
            "portable=true".to_owned(),
            "New tokens and leases outlive their site.".to_owned(),
            "Logins and leases wait like writes.".to_owned(),
        ],
        [
            format!("retention={}", retention.to_string().replace("h0m0s", "h")),
            "Changes can be undone.".to_owned(),
            format!("Up to {limit_mib} MiB each for shared and local data."),
        ],
    ];
    let waits = round_trips.iter().map(|(id, round_trip)| {
        let times = |count: f64| round_trip.map_or_else(|| "not measured".to_owned(), |ms| format!("{:.0} ms", (ms * count).ceil()));
        vec![id.clone(), "0 ms".to_owned(), times(1.0), times(2.0)]
    });
    format!(
        "{}\n\nAt the measured round trips, requests wait this long for other sites:\n\n{}",
        table::with_heading(&["Setting", "Effect", "Cost"], rows.into_iter().map(Vec::from).collect()),
        table::with_heading(&["Site", "Read", "Write or Login", "Dynamic Credential"], waits.collect())
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_durability_lets_writes_resume_after_the_loss_of_any_site() {
        let site = |state: &str, is_filtered: bool| json!({ "id": "x", "state": state, "filtered": is_filtered });
        let [primary, complete, filtered, away] =
            [site("active", false), site("streaming", false), site("streaming", true), site("unknown", false)];
        let check = |members: &[&Value], has_witness| durability_for(&Vec::from_iter(members.iter().copied().cloned()), has_witness);
        assert_eq!(check(&[&primary, &complete, &complete], false), Ok("sync-strict"));
        assert_eq!(check(&[&primary, &complete], true), Ok("sync"));
        assert_eq!(check(&[&primary, &complete, &filtered], false), Ok("sync"));
        assert!(check(&[&primary, &complete], false).unwrap_err().contains("-witness"));
        assert!(check(&[&primary, &filtered, &filtered], true).unwrap_err().contains("Only one site"));
        assert!(check(&[&primary, &complete, &complete, &away], false).unwrap_err().contains("not streaming"));
    }

    #[test]
    fn a_site_outside_of_a_full_quorum_has_caught_up() {
        let members = |in_sync| Vec::from_iter((0..9).map(|n| json!({ "state": "streaming", "in_sync": n < in_sync })));
        assert_eq!((have_caught_up(&members(5)), have_caught_up(&members(6))), (false, true));
    }

    #[test]
    fn the_primary_waits_for_the_nearest_site_with_all_data() {
        let topology = json!({ "members": [{ "id": "eu" }, { "id": "us" }, { "id": "ap" }, { "id": "edge", "filtered": true }] });
        let waits = round_trips(&topology, &json!({ "us": 80.0, "ap": 150.0, "edge": 5.0 }), "eu");
        assert_eq!(json!(waits), json!({ "eu": 80.0, "us": 80.0, "ap": 150.0, "edge": 5.0 }));
    }
}
