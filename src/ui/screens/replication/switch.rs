//! Checklist for a planned switch of two sites: completed steps, the next step, and the cluster where it is done. Both clusters show the
//! same list, from their own status. Pure.

use maud::{Markup, html};

use super::status::ReplicationStatus;
use crate::browser::url;
use crate::parts::{self, StatusStyle, badge};

/// Address of the checklist.
pub const ADDRESS: &str = "/ui/replication/switch";

/// Site that shows the checklist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SwitchSide {
    /// The primary before the switch.
    Old,
    /// The primary after the switch.
    New,
}

impl SwitchSide {
    /// Returns the value of the query parameter `side`.
    pub fn name(self) -> &'static str {
        if self == Self::Old { "old" } else { "new" }
    }
    /// Returns the side that the page's address names. The status alone doesn't show which switch a cluster has completed.
    pub fn of(named: &str, replication: &ReplicationStatus) -> Self {
        let is_unfinished = replication.0.contains_key("promotion") && replication.secondaries().is_empty();
        match named {
            "old" => Self::Old,
            "new" => Self::New,
            _ if replication.is_primary() && !is_unfinished || replication.is_demoted() => Self::Old,
            _ => Self::New,
        }
    }
}

/// Cluster in which a step is done.
#[derive(Debug, PartialEq)]
enum StepLocation {
    /// In this cluster, with this form.
    Here(&'static str, &'static str),
    /// In the cluster with this address.
    There(String),
}

/// Step of the switch.
#[derive(Debug, PartialEq)]
struct Step {
    text: &'static str,
    help: String,
    is_done: bool,
    place: Option<StepLocation>,
}

const TEXTS: [&str; 5] = [
    "The secondary has every record",
    "Demote the primary",
    "Promote the secondary",
    "Create an activation token on the new primary",
    "Have the old primary follow the new one",
];

/// Returns the steps. The first `done` steps are complete.
fn list(done: usize, details: [(String, Option<StepLocation>); 5]) -> Vec<Step> {
    let steps = TEXTS.into_iter().zip(details).enumerate();
    steps.map(|(at, (text, (help, place)))| Step { text, help, is_done: at < done, place }).collect()
}

fn old_side(replication: &ReplicationStatus) -> Vec<Step> {
    let links = replication.secondaries();
    let lacking: Vec<&str> = links.iter().filter(|link| !link.is_connected || link.records > 0).map(|link| link.id.as_str()).collect();
    let successor = replication.text("successor_api_addr");
    let there = || {
        let addr = if successor.is_empty() { links.first().map(|link| link.api_addr.clone()) } else { Some(successor.to_owned()) };
        addr.map(StepLocation::There)
    };
    let done = match replication.primary() {
        Some(primary) if primary.is_connected && primary.state == "stream-wals" => 5,
        Some(_) => 4,
        None if !successor.is_empty() => 3,
        None if replication.is_demoted() && lacking.is_empty() => 2,
        None if lacking.is_empty() && !links.is_empty() => 1,
        None => 0,
    };
    let behind = match (done, links.is_empty()) {
        (0, true) => "No secondary is connected.".to_owned(),
        (0, false) => format!("Still behind: {}.", lacking.join(", ")),
        _ => String::new(),
    };
    let follow = if done == 4 { "In progress: the data of both clusters is compared." } else { "Here, with that token." };
    list(
        done,
        [
            (behind, None),
            (
                "This cluster stops accepting writes. Clients wait for a few seconds, so be ready for the next step.".to_owned(),
                (!replication.is_demoted()).then_some(StepLocation::Here("Demote", "demote")),
            ),
            ("In the secondary's web interface.".to_owned(), there()),
            ("In the new primary's web interface. Copy the token.".to_owned(), there()),
            (follow.to_owned(), (done < 4).then_some(StepLocation::Here("Follow another primary", "update-primary"))),
        ],
    )
}

fn new_side(replication: &ReplicationStatus) -> Vec<Step> {
    let primary = replication.primary().unwrap_or_default();
    let is_synchronized = primary.records == 0 && primary.lag.is_some() && (primary.state == "stream-wals" || !primary.is_connected);
    let is_followed = replication.secondaries().iter().any(|link| link.is_connected);
    let done = match (replication.is_primary(), is_synchronized) {
        (true, _) if is_followed => 5,
        (true, _) if !replication.known_secondaries().is_empty() => 4,
        (true, _) => 3,
        (false, true) if primary.is_demoted => 2,
        (false, is_synchronized) => usize::from(is_synchronized),
    };
    let behind = if done == 0 { format!("{} records are missing.", primary.records) } else { String::new() };
    let demote = if primary.is_connected {
        "In the primary's web interface."
    } else {
        "The primary is unreachable. If its site is lost, promote this cluster without this step."
    };
    list(
        done,
        [
            (behind, None),
            (demote.to_owned(), Some(StepLocation::There(primary.api_addr.clone()))),
            ("Here.".to_owned(), (done == 2 || !primary.is_connected).then_some(StepLocation::Here("Promote", "promote"))),
            (
                "Here. Choose an ID for the old primary's cluster.".to_owned(),
                (done == 3).then_some(StepLocation::Here("Create the token", "add-secondary")),
            ),
            ("In the old primary's web interface, with that token.".to_owned(), None),
        ],
    )
}

/// Renders the checklist. `prefix` is that of the forms: `dr-` for DR replication. `may` reports whether the user may open a form.
pub fn draw(replication: &ReplicationStatus, side: SwitchSide, prefix: &str, may: impl Fn(&str) -> bool) -> Markup {
    let (mut steps, other) = match side {
        SwitchSide::Old => (old_side(replication), SwitchSide::New),
        SwitchSide::New => (new_side(replication), SwitchSide::Old),
    };
    // Members of a replication set need no token.
    if replication.0.get("members").and_then(|members| members.as_array()).is_some_and(|members| !members.is_empty()) {
        let is_done = steps.iter().all(|step| step.is_done);
        steps.truncate(3);
        let help = "This happens by itself within seconds, once both clusters reach each other.".to_owned();
        steps.push(Step { text: "The old primary follows the new one", help, is_done, place: None });
    }
    let next = steps.iter().position(|step| !step.is_done);
    let kind = if prefix.is_empty() { "" } else { "dr" };
    html! {
        ol.steps {
            @for (at, step) in steps.iter().enumerate() {
                @let is_next = Some(at) == next;
                li.done[step.is_done] aria-current=[is_next.then_some("step")] {
                    div {
                        strong { (step.text) } " "
                        @if step.is_done { (badge(StatusStyle::Good, "done")) } @else if is_next { (badge(StatusStyle::Busy, "next")) }
                        @if !step.is_done && !step.help.is_empty() { p.help { (step.help) } }
                    }
                    @match &step.place {
                        Some(StepLocation::Here(text, form)) if !step.is_done && may(form) => {
                            a.button.main[is_next] href=(url(&format!("/ui/do/{prefix}{form}"), &[("side", side.name())])) { (text) }
                        }
                        Some(StepLocation::There(page)) if is_next && page.starts_with("http") => {
                            a.button.main href=(format!("{}{}", page.trim_end_matches('/'), url(ADDRESS, &[("type", kind), ("side", other.name())]))) { "Open that page" }
                        }
                        _ => {}
                    }
                }
            }
        }
        @if next.is_none() {
            (parts::notice(StatusStyle::Good, html! {
                strong { "The switch is complete. " }
                @match side { SwitchSide::Old => "This cluster is the secondary now.", SwitchSide::New => "This cluster is the primary now." }
            }))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::page_context::data_of;

    /// Checks the number of completed steps, and the forms that the checklist offers.
    #[track_caller]
    fn check(status: Value, named: &str, side: SwitchSide, done: usize, forms: &[&str]) {
        let replication = ReplicationStatus(data_of(json!({ "data": status })));
        assert_eq!(SwitchSide::of(named, &replication), side);
        let steps = if side == SwitchSide::Old { old_side(&replication) } else { new_side(&replication) };
        assert_eq!(steps.iter().filter(|step| step.is_done).count(), done);
        let offered = steps.iter().filter(|step| !step.is_done).filter_map(|step| match step.place {
            Some(StepLocation::Here(_, form)) => Some(form),
            _ => None,
        });
        assert_eq!(offered.collect::<Vec<_>>(), forms);
        let page = draw(&replication, side, "dr-", |_| true).into_string();
        assert_eq!(page.contains("The switch is complete."), done == 5, "{page}");
    }

    #[test]
    fn the_old_primary_shows_the_progress_to_its_end() {
        use SwitchSide::Old;
        let link = |records: u64, status: &str| json!([{ "node_id": "eu", "connection_status": status, "lag_records": records }]);
        check(json!({ "mode": "primary", "secondaries": [] }), "", Old, 0, &["demote", "update-primary"]);
        check(json!({ "mode": "primary", "secondaries": link(3, "connected") }), "", Old, 0, &["demote", "update-primary"]);
        check(json!({ "mode": "primary", "secondaries": link(0, "connected") }), "", Old, 1, &["demote", "update-primary"]);
        let demoted = json!({ "mode": "secondary", "known_secondaries": ["eu"], "secondaries": link(0, "connected") });
        check(demoted, "", Old, 2, &["update-primary"]);
        let replaced = json!({ "mode": "secondary", "known_secondaries": ["eu"], "secondaries": link(0, "disconnected"), "successor_api_addr": "https://new" });
        check(replaced, "", Old, 3, &["update-primary"]);
        let follows = |state: &str| json!({ "mode": "secondary", "state": state, "connection_state": "ready", "lag_seconds": 0.0 });
        check(follows("merkle-diff"), "old", Old, 4, &[]);
        check(follows("stream-wals"), "old", Old, 5, &[]);
        // A cluster that was promoted before can switch back.
        check(
            json!({ "mode": "primary", "promotion": {}, "secondaries": link(0, "connected") }),
            "",
            Old,
            1,
            &["demote", "update-primary"],
        );
    }

    #[test]
    fn the_new_primary_shows_the_progress_to_its_end() {
        use SwitchSide::New;
        let follows = |lag: u64, is_demoted: bool| {
            let primary = json!({ "api_address": "https://old", "demoted": is_demoted });
            json!({ "mode": "secondary", "state": "stream-wals", "connection_state": "ready", "lag_seconds": 0.0, "lag_records": lag, "primaries": [primary] })
        };
        check(follows(3, false), "", New, 0, &[]);
        check(follows(0, false), "", New, 1, &[]);
        check(follows(0, true), "", New, 2, &["promote"]);
        // Without a primary, the promotion needs no demotion.
        check(json!({ "mode": "secondary", "state": "idle", "lag_seconds": 9.0, "lag_records": 0 }), "", New, 1, &["promote"]);
        check(json!({ "mode": "primary", "promotion": {} }), "", New, 3, &["add-secondary"]);
        check(json!({ "mode": "primary", "promotion": {}, "known_secondaries": ["old"] }), "", New, 4, &[]);
        let link = json!([{ "node_id": "old", "connection_status": "connected", "lag_records": 0 }]);
        check(json!({ "mode": "primary", "promotion": {}, "secondaries": link }), "new", New, 5, &[]);
    }
}
