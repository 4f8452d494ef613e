//! Replication status of this site, from `sys/replication/performance/status`.

use maud::Html;
use serde_json::{Map, Value};

use crate::call::ApiCall;
use crate::page_context::{PageContext, data_of, texts};
use crate::parts::{StatusStyle, badge, count};

/// Replication status, which the API returns without a token.
#[derive(Clone, Debug, Default)]
pub struct ReplicationStatus(pub Map<String, Value>);

/// Remote site, with the state of its link.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RemoteCluster {
    /// Id of a secondary; empty for the primary.
    pub id: String,
    /// URL of the active node's API.
    pub api_addr: String,
    /// State of the link.
    pub state: String,
    /// Whether the link is connected.
    pub is_connected: bool,
    /// Whether the site is a demoted primary, which waits for a promotion.
    pub is_demoted: bool,
    /// Replication lag in seconds; `None` until the first synchronization is complete.
    pub lag: Option<f64>,
    /// Replication lag in records.
    pub records: u64,
    /// Time of the last heartbeat.
    pub heartbeat: String,
    /// Clock skew between the sites, in milliseconds.
    pub skew: String,
}

impl RemoteCluster {
    fn of(value: &Value) -> Self {
        let text = |name: &str| value[name].as_str().unwrap_or_default().to_owned();
        Self {
            id: text("node_id"),
            api_addr: text("api_address"),
            state: text("state"),
            is_connected: value["connection_status"] == "connected",
            is_demoted: value["demoted"] == true,
            lag: value["lag_seconds"].as_f64(),
            records: value["lag_records"].as_u64().unwrap_or(0),
            heartbeat: text("last_heartbeat"),
            skew: text("clock_skew_ms"),
        }
    }
    pub fn state_name(&self) -> &str {
        if self.is_connected { state_name(&self.state) } else { "disconnected" }
    }
    /// Returns the style of the link's status.
    pub fn tone(&self) -> StatusStyle {
        if self.is_connected { tone_of(&self.state) } else { StatusStyle::Bad }
    }
}

/// Translates a state of Vault's API into the word that the topology uses.
pub fn state_name(state: &str) -> &str {
    match state {
        "running" => "active",
        "stream-wals" => "streaming",
        "merkle-diff" | "merkle-sync" => "syncing",
        other => other,
    }
}

/// Returns the style of a state.
pub fn tone_of(state: &str) -> StatusStyle {
    match state_name(state) {
        "active" | "ready" | "streaming" => StatusStyle::Good,
        "syncing" | "connecting" => StatusStyle::Busy,
        _ => StatusStyle::Bad,
    }
}

/// Formats a replication lag.
pub fn lag_text(lag: Option<f64>, records: u64) -> String {
    let records = usize::try_from(records).unwrap_or(usize::MAX);
    match lag {
        None => "not complete yet".to_owned(),
        Some(lag) if records == 0 && lag < 0.05 => "no lag".to_owned(),
        Some(lag) => format!("{lag:.1} s behind ({})", count(records, "record")),
    }
}

impl ReplicationStatus {
    /// Reads the status from the API, and adds it to the history.
    pub async fn read(ctx: &PageContext<'_>) -> Self {
        let response = ctx.call_api(&ApiCall::read("sys/replication/performance/status")).await;
        let replication = Self(response.map(data_of).unwrap_or_default());
        ctx.ui.history.note(ctx.node.now(), &replication);
        replication
    }

    /// Reads the status of DR replication, or of performance replication.
    pub async fn of_type(ctx: &PageContext<'_>, is_dr: bool) -> Self {
        if !is_dr {
            return Self::read(ctx).await;
        }
        let response = ctx.call_api(&ApiCall::read("sys/replication/dr/status")).await;
        Self(response.map(data_of).unwrap_or_default())
    }

    /// Returns a member as text.
    pub fn text(&self, name: &str) -> &str {
        self.0.get(name).and_then(Value::as_str).unwrap_or_default()
    }
    /// Returns a member as a number.
    pub fn number(&self, name: &str) -> u64 {
        self.0.get(name).and_then(Value::as_u64).unwrap_or(0)
    }
    /// Returns the replication state. Before the first synchronization starts, the site is idle, which is not an error.
    pub fn state(&self) -> &str {
        if self.is_filling() && self.text("state") == "idle" { "connecting" } else { self.text("state") }
    }
    /// Returns the id of this site in its set, or `cluster_name` without one.
    pub fn site_name<'a>(&'a self, cluster_name: &'a str) -> &'a str {
        self.0.get("site_id").and_then(Value::as_str).unwrap_or(cluster_name)
    }
    /// Returns the mode: `disabled`, `primary`, `secondary` or `bootstrapping`.
    pub fn mode(&self) -> &str {
        self.text("mode")
    }
    /// Reports whether replication is disabled.
    pub fn is_alone(&self) -> bool {
        self.mode() == "disabled"
    }
    /// Reports whether this site is a primary.
    pub fn is_primary(&self) -> bool {
        self.mode() == "primary"
    }
    /// Reports whether this site is a secondary.
    pub fn is_secondary(&self) -> bool {
        self.mode() == "secondary" || self.is_filling()
    }
    /// Reports whether the first synchronization is in progress: the site serves no requests then.
    pub fn is_filling(&self) -> bool {
        self.mode() == "bootstrapping"
    }
    /// Reports whether this site is a demoted primary without a new primary.
    pub fn is_demoted(&self) -> bool {
        self.mode() == "secondary" && self.0.contains_key("known_secondaries")
    }
    /// Returns the connected secondaries.
    pub fn secondaries(&self) -> Vec<RemoteCluster> {
        self.0.get("secondaries").and_then(Value::as_array).map(|all| all.iter().map(RemoteCluster::of).collect()).unwrap_or_default()
    }
    /// Returns the ids of all registered secondaries.
    pub fn known_secondaries(&self) -> Vec<String> {
        texts(self.0.get("known_secondaries").unwrap_or(&Value::Null))
    }
    /// Returns the ids of the other sites that have joined the set.
    pub fn members(&self) -> impl Iterator<Item = &str> {
        self.0.get("members").and_then(Value::as_array).into_iter().flatten().filter_map(|member| member["id"].as_str())
    }
    /// Returns the style and the name of the state of the link to the secondary `id`.
    fn link_state(&self, id: &str) -> (StatusStyle, String) {
        match self.secondaries().iter().find(|link| link.id == id) {
            Some(link) => (link.tone(), link.state_name().to_owned()),
            None if self.members().any(|member| member == id) => (StatusStyle::Bad, "disconnected".to_owned()),
            None => (StatusStyle::Plain, "not connected yet".to_owned()),
        }
    }
    /// Renders the state of the link to the secondary `id`.
    pub fn link_badge(&self, id: &str) -> Html {
        let (style, name) = self.link_state(id);
        badge(style, &name)
    }
    /// Returns the mode of the paths filter of a secondary; `None` if the secondary gets everything.
    pub fn filter_of(&self, id: &str) -> Option<&str> {
        self.0.get("paths_filters")?.get(id)?.as_str()
    }
    /// Returns the primary of this site, with the state of the link.
    pub fn primary(&self) -> Option<RemoteCluster> {
        let heard = self.0.get("primaries").and_then(Value::as_array).and_then(|all| all.first()).map(RemoteCluster::of);
        (self.is_secondary() && !self.is_demoted()).then(|| RemoteCluster {
            state: self.state().to_owned(),
            is_connected: self.text("connection_state") == "ready",
            lag: self.0.get("lag_seconds").and_then(Value::as_f64),
            records: self.number("lag_records"),
            ..heard.unwrap_or_default()
        })
    }

    /// Returns the label of the mode, as in the menu and the guide.
    pub fn name(&self) -> &'static str {
        match self.mode() {
            "primary" => "Performance Primary",
            "secondary" | "bootstrapping" => "Performance Secondary",
            _ => "Performance",
        }
    }

    /// Returns the label of the mode, for the status of DR replication.
    pub fn dr_name(&self) -> &'static str {
        match self.mode() {
            "primary" => "DR Primary",
            "secondary" | "bootstrapping" => "DR Secondary",
            _ => "Disaster recovery",
        }
    }

    /// Returns the status style: that of the worst link.
    pub fn tone(&self) -> StatusStyle {
        let own = match self.mode() {
            "primary" | "secondary" | "bootstrapping" => tone_of(self.state()),
            "disabled" => StatusStyle::Plain,
            _ => StatusStyle::Busy,
        };
        let ids = self.known_secondaries();
        let all = || ids.iter().map(|id| self.link_state(id).0).chain([own]);
        [StatusStyle::Bad, StatusStyle::Busy].into_iter().find(|worse| all().any(|tone| tone == *worse)).unwrap_or(own)
    }

    /// Returns the status as one line for the menu.
    pub fn summary(&self) -> String {
        if let Some(primary) = self.primary() {
            let follows = if primary.api_addr.is_empty() { self.text("primary_cluster_addr") } else { &primary.api_addr };
            return format!("follows {follows}, {}", lag_text(primary.lag, primary.records));
        }
        if self.is_demoted() {
            return "demoted: no primary to follow yet".to_owned();
        }
        if self.0.is_empty() {
            return "unknown".to_owned();
        }
        let (secondary_count, links) = (self.known_secondaries().len(), self.secondaries());
        match (self.is_primary(), secondary_count) {
            (false, _) => "not enabled".to_owned(),
            (_, 0) => "no secondaries yet".to_owned(),
            _ => {
                let last = links.iter().max_by(|a, b| a.lag.unwrap_or(f64::MAX).total_cmp(&b.lag.unwrap_or(f64::MAX)));
                let summary_text = last.map(|last| lag_text(last.lag, last.records)).unwrap_or_else(|| "none connected".to_owned());
                format!(
                    "{}, {summary_text}",
                    if secondary_count == 1 { "1 secondary".to_owned() } else { format!("{secondary_count} secondaries") }
                )
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[track_caller]
    fn check(status: Value, name: &str, tone: StatusStyle, summary: &str) {
        let replication = ReplicationStatus(data_of(json!({ "data": status })));
        assert_eq!((replication.name(), replication.tone(), replication.summary().as_str()), (name, tone, summary));
    }

    #[test]
    fn the_menu_uses_the_labels_of_the_documentation() {
        check(json!({ "mode": "disabled" }), "Performance", StatusStyle::Plain, "not enabled");
        check(json!({ "mode": "primary", "state": "running" }), "Performance Primary", StatusStyle::Good, "no secondaries yet");
        let link = |status: &str| json!([{ "node_id": "eu", "connection_status": status, "state": "stream-wals", "lag_seconds": 0.0, "lag_records": 0 }]);
        let primary =
            |status: &str| json!({ "mode": "primary", "state": "running", "known_secondaries": ["eu"], "secondaries": link(status) });
        check(primary("connected"), "Performance Primary", StatusStyle::Good, "1 secondary, no lag");
        check(primary("disconnected"), "Performance Primary", StatusStyle::Bad, "1 secondary, no lag");
        let unlinked = |members: Value| json!({ "mode": "primary", "state": "running", "known_secondaries": ["eu"], "members": members });
        check(unlinked(json!([])), "Performance Primary", StatusStyle::Good, "1 secondary, none connected");
        check(unlinked(json!([{ "id": "eu" }])), "Performance Primary", StatusStyle::Bad, "1 secondary, none connected");
        let secondary = |state: &str, connection: &str, lag: Value| json!({ "mode": "secondary", "state": state, "connection_state": connection, "lag_seconds": lag, "lag_records": 2, "primary_cluster_addr": "https://p:8201" });
        check(
            secondary("stream-wals", "ready", json!(1.25)),
            "Performance Secondary",
            StatusStyle::Good,
            "follows https://p:8201, 1.2 s behind (2 records)",
        );
        check(
            secondary("merkle-sync", "ready", Value::Null),
            "Performance Secondary",
            StatusStyle::Busy,
            "follows https://p:8201, not complete yet",
        );
        check(
            secondary("idle", "transient_failure", json!(9.0)),
            "Performance Secondary",
            StatusStyle::Bad,
            "follows https://p:8201, 9.0 s behind (2 records)",
        );
        check(
            json!({ "mode": "secondary", "state": "idle", "known_secondaries": [] }),
            "Performance Secondary",
            StatusStyle::Bad,
            "demoted: no primary to follow yet",
        );
    }
}
