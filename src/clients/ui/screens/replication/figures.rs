//! Large figures on top of the replication screen: state, lag and last heartbeat. Pure.

use maud::{Html, html};

use super::status::{self, ReplicationStatus};
use crate::parts;
use coffer_types::Timestamp;

/// Renders a time as its age. The exact time is in the tooltip.
fn age(text: &str, now: Timestamp) -> Html {
    let Some(at) = Timestamp::parse_rfc3339(text).filter(|at| at.0 > 0) else { return html! { "never" } };
    html! { time datetime=(text) title=(text) { (parts::span(now.since(at).as_secs())) " ago" } }
}

/// Renders the figures of a site. A primary shows the slowest secondary, and the one that was silent for the longest time.
pub fn draw(replication: &ReplicationStatus, now: Timestamp) -> Html {
    let links = replication.secondaries();
    let (lag, heartbeat) = match replication.primary() {
        Some(primary) => (primary.lag, primary.heartbeat),
        None => (
            links.iter().filter_map(|link| link.lag).max_by(f64::total_cmp),
            links.iter().map(|link| link.heartbeat.clone()).min().unwrap_or_default(),
        ),
    };
    let has_link = replication.primary().is_some() || !links.is_empty();
    html! {
        dl.card.numbers {
            div { dt { "State" } dd { (parts::badge(status::tone_of(replication.state()), status::state_name(replication.state()))) } }
            @if has_link {
                div { dt { "Lag in seconds" } dd { @match lag { Some(lag) => { (format!("{lag:.1}")) } None => "unknown" } } }
                div { dt { "Last heartbeat" } dd { (age(&heartbeat, now)) } }
            }
            @if !replication.text("secondary_id").is_empty() { div { dt { "Secondary ID" } dd { (replication.text("secondary_id")) } } }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::page_context::data_of;

    fn figures(status: Value) -> Vec<String> {
        let page = draw(&ReplicationStatus(data_of(json!({ "data": status }))), Timestamp::from_secs(1_800_000_000)).into_string();
        let plain = |text: &str| text.split('<').map(|part| part.split_once('>').map_or(part, |(_, text)| text)).collect::<String>();
        page.split("<dd>").skip(1).map(|part| plain(part.split("</dd>").next().unwrap())).collect()
    }

    #[test]
    fn a_primary_shows_its_worst_link() {
        let link = |lag: f64, heartbeat: &str| json!({ "node_id": "a", "lag_seconds": lag, "last_heartbeat": heartbeat });
        let links = [link(0.5, "2027-01-15T07:59:58Z"), link(7.25, "2027-01-15T07:55:00Z")];
        assert_eq!(figures(json!({ "mode": "primary", "state": "running", "secondaries": links })), ["active", "7.2", "5 min ago"]);
        assert_eq!(figures(json!({ "mode": "primary", "state": "running" })), ["active"]);
        let secondary =
            json!({ "mode": "secondary", "state": "idle", "secondary_id": "eu", "primaries": [link(0.0, "0001-01-01T00:00:00Z")] });
        assert_eq!(figures(secondary), ["idle", "unknown", "never", "eu"]);
    }
}
