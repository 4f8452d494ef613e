//! Disaster recovery replication: one row per site, on the DR primary and on its DR secondaries.

use maud::{Html, html};

use super::figures;
use super::status::{RemoteCluster, ReplicationStatus, lag_text};
use crate::parts;
use coffer_types::Timestamp;

fn row(name: &str, role: &str, state: Html, link: Option<&RemoteCluster>) -> Vec<Html> {
    vec![
        html! { (name) },
        html! { (role) },
        state,
        html! { @if let Some(link) = link { (lag_text(link.lag, link.records)) } },
        html! { @if let Some(link) = link { (parts::moment(&link.heartbeat)) } },
    ]
}

/// Renders the actions that fit the role. `buttons` renders those that the user may run.
pub fn actions(dr: &ReplicationStatus, buttons: impl Fn(&[&str]) -> Html) -> Html {
    let ids: &[&str] = match dr.mode() {
        "primary" => &["dr-add-secondary", "dr-switchover", "dr-demote", "dr-disable-primary"],
        "secondary" => &["dr-promote", "dr-update-primary", "dr-disable-secondary"],
        "disabled" => &["dr-enable-primary", "dr-activate-secondary"],
        _ => &[],
    };
    let buttons = buttons(ids);
    html! {
        @if !parts::is_empty(&buttons) {
            (parts::card("Disaster recovery role", html! {
                @if dr.mode() == "disabled" { p { "A DR secondary is a complete copy of a site, with tokens and leases. It takes over if the site is lost." } }
                div.actions { (buttons) }
            }))
        }
    }
}

/// Renders the figures and the other sites. Empty without DR replication.
pub fn draw(dr: &ReplicationStatus, now: Timestamp) -> Html {
    let links = dr.secondaries();
    let rows: Vec<Vec<Html>> = match dr.primary() {
        Some(primary) => {
            let name = if primary.api_addr.is_empty() { dr.text("primary_cluster_addr") } else { &primary.api_addr };
            vec![row(name, "DR primary", parts::badge(primary.tone(), primary.state_name()), Some(&primary))]
        }
        None => dr
            .known_secondaries()
            .iter()
            .map(|id| row(id, "DR secondary", dr.link_badge(id), links.iter().find(|link| link.id == *id)))
            .collect(),
    };
    html! {
        @if dr.is_primary() || dr.is_secondary() {
            h2 { "Disaster recovery" }
            (figures::draw(dr, now))
            (parts::card("Sites", html! {
                @if dr.is_secondary() { p { "This site is a DR secondary: it serves no clients until it is promoted." } }
                @if rows.is_empty() { p.faint { "No DR secondary yet." } }
                @else { (parts::table("Sites for disaster recovery", &["Site", "Role", "State", "Lag", "Last heartbeat"], &rows)) }
            }))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::page_context::data_of;

    fn drawn(status: Value) -> String {
        draw(&ReplicationStatus(data_of(json!({ "data": status }))), Timestamp::from_secs(1_800_000_000)).into_string()
    }

    #[test]
    fn each_site_has_a_row() {
        assert_eq!(drawn(json!({"mode": "disabled"})), "");
        let link =
            json!({"node_id": "copy", "connection_status": "connected", "state": "stream-wals", "lag_seconds": 0.0, "lag_records": 0});
        let primary = drawn(json!({"mode": "primary", "state": "running", "known_secondaries": ["copy", "new"], "secondaries": [link]}));
        assert_eq!(primary.matches("DR secondary").count(), 2, "{primary}");
        assert!(primary.contains("no lag") && primary.contains("not connected yet"), "{primary}");
        let secondary = drawn(json!({
            "mode": "secondary", "state": "stream-wals", "connection_state": "ready", "primary_cluster_addr": "https://main:8201",
            "lag_seconds": 2.0, "lag_records": 3,
        }));
        assert!(secondary.contains("https://main:8201") && secondary.contains("2.0 s behind (3 records)"), "{secondary}");
    }
}
