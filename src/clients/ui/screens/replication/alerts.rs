//! Alerts at the top of the screen: a problem of the role, and writes that exist only in this site.

use maud::{Html, html};

use super::status::ReplicationStatus;
use crate::parts::{self, StatusStyle};

/// Renders the alerts of both types of replication.
pub fn draw(performance: &ReplicationStatus, dr: &ReplicationStatus) -> Html {
    html! {
        // A site that its DR secondary has replaced reports that in both types.
        @if !dr.0.contains_key("fenced_by_generation") { (role_alert(performance)) }
        (role_alert(dr))
        @if performance.0.contains_key("stale") { (parts::notice(StatusStyle::Bad, html! { "Requests are refused: " (performance.text("stale_reason")) "." })) }
        (diverged_writes(performance, "sys/replication/performance/divergence"))
        (diverged_writes(dr, "sys/replication/dr/secondary/divergence"))
    }
}

fn role_alert(status: &ReplicationStatus) -> Html {
    let (reason, successor) = (status.text("state_reason"), status.text("successor_api_addr"));
    html! {
        @if !reason.is_empty() {
            (parts::notice(StatusStyle::Bad, html! {
                (reason)
                @if successor.starts_with("http") { " " a href=(format!("{}/ui/replication", successor.trim_end_matches('/'))) { "Open the new primary" } }
            }))
        }
    }
}

fn diverged_writes(status: &ReplicationStatus, path: &str) -> Html {
    let (only_here, diverged) = (status.number("writes_only_here"), status.number("diverged_writes"));
    html! {
        @if only_here > 0 {
            (parts::notice(StatusStyle::Bad, html! {
                "Writes that the new primary lacks: " (only_here) ". This site sets them aside when it follows that one."
            }))
        }
        @if diverged > 0 {
            (parts::notice(StatusStyle::Bad, html! {
                "Diverged writes: " (diverged) ". They may include revocations, and take effect only when they are handed over. List them with "
                code { "coffer list " (path) } ", then call " code { "hand-over" } " or " code { "discard" } " there."
            }))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::page_context::data_of;

    fn drawn(performance: Value, dr: Value) -> String {
        let [performance, dr] = [performance, dr].map(|status| ReplicationStatus(data_of(json!({ "data": status }))));
        draw(&performance, &dr).into_string()
    }

    #[test]
    fn a_replaced_cluster_names_its_successor_and_its_own_writes_once() {
        assert_eq!(drawn(json!({"mode": "primary"}), json!({"mode": "disabled"})), "");
        let dr =
            json!({"state_reason": "Replaced.", "fenced_by_generation": 2, "successor_api_addr": "https://copy", "writes_only_here": 3});
        let replaced = drawn(json!({"state_reason": "Replaced."}), dr);
        assert_eq!(replaced.matches("Replaced.").count(), 1, "{replaced}");
        assert!(replaced.contains("href=\"https://copy/ui/replication\"") && replaced.contains("lacks: 3."), "{replaced}");
        assert!(drawn(json!({"diverged_writes": 2}), json!({})).contains("coffer list sys/replication/performance/divergence"));
    }
}
