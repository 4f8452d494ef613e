//! All sites of the set, and what the loss of the primary would cause.

use maud::{Markup, html};
use serde_json::Value;

use super::map;
use super::status::{lag_text, tone_of};
use crate::browser::url;
use crate::call::ApiCall;
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};

pub const ADDRESS: &str = "/ui/replication/sites";
pub const TOPOLOGY: &str = "sys/replication/topology";

const HEADING: [&str; 9] = ["Site", "Role", "State", "Generation", "Lag", "In sync", "Filtered", "Version", "Only at this site"];

/// A type of replication: its field in the topology, its title, and the form and the API path of its switchover.
const TYPES: [(&str, &str, &str, &str); 2] = [
    ("performance", "Performance replication", "/ui/do/switchover", "sys/replication/performance/switchover"),
    ("dr", "DR replication", "/ui/do/dr-switchover", "sys/replication/dr/switchover"),
];

pub async fn show(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    let sets = Value::Object(ctx.data(TOPOLOGY).await?);
    let rights = ctx.rights(&TYPES.map(|(.., path)| path)).await;
    let main_set = if sets["performance"].is_object() { &sets["performance"] } else { &sets["dr"] };
    let (style, verdict) = verdict(main_set);
    let live = html! {
        (parts::notice(style, html! { (verdict) }))
        @for (kind, title, form, path) in TYPES {
            @if sets[kind].is_object() { h2 { (title) } (draw(title, &sets[kind], rights.may_write(path).then_some(form))) }
        }
        (failover(&main_set["auto_failover"]))
    };
    if ctx.query.has("part") {
        return Ok(ScreenOutcome::Part(live));
    }
    let body = html! { div data-live=(format!("{ADDRESS}?part=live")) data-every="5" { (live) } };
    let screen = Screen::new(NavSection::Sites, "All sites", body).actions(parts::button("/ui/replication", "Manage this site"));
    Ok(screen.call(ApiCall::read(TOPOLOGY)).into())
}

/// States whether the set survives the loss of its primary.
fn verdict(set: &Value) -> (StatusStyle, String) {
    if !set.is_object() {
        return (StatusStyle::Plain, "Replication is disabled, so no other site can take over.".to_owned());
    }
    let Some(primary) = set["primary"].as_str() else { return (StatusStyle::Bad, "No site that responds accepts writes.".to_owned()) };
    let group = &set["auto_failover"];
    let (style, outcome) = match (group["reason"].as_str(), group["max_loss_seconds"].as_u64()) {
        (Some(reason), _) => (StatusStyle::Bad, format!("writes don't resume by themselves: {reason}")),
        (None, Some(0)) => (StatusStyle::Good, "another site takes over with every acknowledged write of shared data".to_owned()),
        (None, Some(seconds)) => (StatusStyle::Busy, format!("another site takes over, and may lack the writes of the last {seconds} s")),
        (None, None) if set["auto_failover_enabled"] == true => (
            StatusStyle::Plain,
            "the voting sites elect a successor. This site doesn't vote: open another one to see if they are ready".to_owned(),
        ),
        (None, None) => (StatusStyle::Busy, "an operator must promote a secondary, because automatic failover is off".to_owned()),
    };
    (style, format!("If {primary} is lost now, {outcome}."))
}

/// `switchover` is the address of the form, if the user may send it.
fn draw(title: &str, set: &Value, switchover: Option<&str>) -> Markup {
    let members = Vec::from_iter(set["members"].as_array().into_iter().flatten());
    let rows = Vec::from_iter(members.iter().copied().map(row));
    let targets = members.iter().filter(|member| member["state"] == "streaming" && member["filtered"] == false);
    let facts = [
        ("This site", "self"),
        ("Durability", "durability"),
        ("Portable tokens and leases", "portable"),
        ("Best candidate for a promotion", "best_candidate"),
    ];
    html! {
        (map::draw_set(set))
        (parts::table(title, &HEADING, &rows))
        section.card {
            (parts::facts(&facts.map(|(label, name)| (label, cell(&set[name])))))
            @if let Some(form) = switchover { div.actions { @for id in targets.filter_map(|member| member["id"].as_str()) {
                (parts::button(&url(form, &[("to", id)]), &format!("Switch over to {id}")))
            } } }
        }
    }
}

fn failover(group: &Value) -> Markup {
    let Some(voters) = group["voters"].as_array() else {
        return html! {};
    };
    let rows = Vec::from_iter(voters.iter().map(|voter| ["id", "reachable", "candidate"].map(|name| cell(&voter[name])).to_vec()));
    let facts = [("Failovers so far", "failovers")];
    html! {
        h2 { "Automatic failover" }
        (parts::table("Voters", &["Voter", "Reachable", "Candidate"], &rows))
        (parts::facts(&facts.map(|(label, name)| (label, cell(&group[name])))))
    }
}

fn row(member: &Value) -> Vec<Markup> {
    let state = member["state"].as_str().unwrap_or_default();
    let state =
        html! { (parts::badge(tone_of(state), state)) @if let Some(error) = member["error"].as_str() { " " span.faint { (error) } } };
    let records = member["lag_records"].as_u64().unwrap_or_default();
    let lag = member["lag_seconds"].as_f64().map(|seconds| lag_text(Some(seconds), records));
    let [id, role, generation, in_sync, filtered, version] =
        ["id", "role", "generation", "in_sync", "filtered", "version"].map(|name| cell(&member[name]));
    vec![id, role, state, generation, cell(&lag.into()), in_sync, filtered, version, local_data(&member["local_data"])]
}

fn local_data(data: &Value) -> Markup {
    let Some(mounts) = data["mounts"].as_array() else { return cell(&Value::Null) };
    html! {
        @if data["truncated"] == true { "at least " }
        "tokens " (data["tokens"]) ", leases " (data["leases"])
        @for mount in mounts { ", " code { (cell(mount)) } }
    }
}

fn cell(value: &Value) -> Markup {
    match value {
        Value::Null => html! { "–" },
        Value::Bool(flag) => html! { @if *flag { "yes" } @else { "no" } },
        Value::String(text) => html! { (text) },
        other => html! { (other) },
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_lost_primary_is_reported_with_the_best_candidate() {
        let set = json!({ "best_candidate": "eu-west", "members": [{ "id": "us", "state": "unknown", "error": "it does not respond" }] });
        let page = verdict(&set).1 + &draw("Sites", &set, None).into_string();
        assert!(["No site that responds", "it does not respond", "eu-west"].iter().all(|text| page.contains(text)), "{page}");
    }

    #[test]
    fn only_a_failover_without_a_loss_is_good() {
        let style = |group: Value| verdict(&json!({ "primary": "eu", "auto_failover": group })).0;
        assert_eq!(style(json!({ "max_loss_seconds": 0 })), StatusStyle::Good);
        assert_eq!(style(json!({ "max_loss_seconds": 0, "reason": "us is away" })), StatusStyle::Bad);
        assert_eq!(style(json!({ "max_loss_seconds": 15 })), StatusStyle::Busy);
        assert_eq!(style(Value::Null), StatusStyle::Busy);
    }
}
