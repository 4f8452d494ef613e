//! All sites of the set, as `replication topology` lists them.

use maud::{Markup, html};
use serde_json::Value;

use crate::call::ApiCall;
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};

pub const ADDRESS: &str = "/ui/replication/sites";
pub const TOPOLOGY: &str = "sys/replication/topology";

const HEADING: [&str; 10] =
    ["Site", "Role", "State", "Generation", "Lag (records)", "Lag (seconds)", "In sync", "Filtered", "Version", "Only at this site"];

pub async fn show(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    let sets = ctx.data(TOPOLOGY).await?;
    let tables = html! {
        @for (kind, title) in [("performance", "Performance replication"), ("dr", "DR replication")] {
            h2 { (title) }
            @if let Some(set) = sets.get(kind).filter(|set| set.is_object()) { (draw(title, set)) } @else { p.faint { "Disabled" } }
        }
    };
    if ctx.query.has("part") {
        return Ok(ScreenOutcome::Part(tables));
    }
    let body = html! { div data-live=(format!("{ADDRESS}?part=live")) data-every="5" { (tables) } };
    Ok(Screen::new(NavSection::Status, "All sites", body).breadcrumb("Replication", "/ui/replication").call(ApiCall::read(TOPOLOGY)).into())
}

fn draw(title: &str, set: &Value) -> Markup {
    let rows: Vec<_> = set["members"].as_array().into_iter().flatten().map(row).collect();
    let facts = [
        ("This site", "self"),
        ("Durability", "durability"),
        ("Portable tokens and leases", "portable"),
        ("Best candidate for a promotion", "best_candidate"),
    ];
    html! {
        @if set["primary"].is_null() { (parts::notice(StatusStyle::Bad, html! { "No site that responds accepts writes." })) }
        (parts::table(title, &HEADING, &rows))
        (parts::facts(&facts.map(|(label, name)| (label, cell(&set[name])))))
        (failover(&set["auto_failover"]))
    }
}

fn failover(group: &Value) -> Markup {
    let Some(voters) = group["voters"].as_array() else {
        return html! { p.faint { "Automatic failover is off, or this site doesn't vote." } };
    };
    let rows = Vec::from_iter(voters.iter().map(|voter| ["id", "reachable", "candidate"].map(|name| cell(&voter[name])).to_vec()));
    let facts = [("Ready", "ready"), ("Seconds of writes that it may lose", "max_loss_seconds"), ("Failovers so far", "failovers")];
    html! {
        h3 { "Automatic failover" }
        @if let Some(reason) = group["reason"].as_str() { (parts::notice(StatusStyle::Bad, html! { "Not ready: " (reason) "." })) }
        (parts::table("Voters", &["Voter", "Reachable", "Candidate"], &rows))
        (parts::facts(&facts.map(|(label, name)| (label, cell(&group[name])))))
    }
}

fn row(member: &Value) -> Vec<Markup> {
    let state = member["state"].as_str().unwrap_or_default();
    let style = if ["active", "streaming"].contains(&state) { StatusStyle::Good } else { StatusStyle::Bad };
    let state = html! { (parts::badge(style, state)) @if let Some(error) = member["error"].as_str() { " " span.faint { (error) } } };
    let rest = ["generation", "lag_records", "lag_seconds", "in_sync", "filtered", "version"].map(|name| cell(&member[name]));
    [cell(&member["id"]), cell(&member["role"]), state].into_iter().chain(rest).chain([local_data(&member["local_data"])]).collect()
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
    #[test]
    fn a_lost_primary_is_reported_with_the_best_candidate() {
        let members = serde_json::json!([{ "id": "us", "state": "unknown", "error": "it does not respond" }]);
        let page = super::draw("Sites", &serde_json::json!({ "best_candidate": "eu-west", "members": members })).into_string();
        assert!(["No site that responds", "it does not respond", "eu-west"].iter().all(|text| page.contains(text)), "{page}");
    }
}
