//! Cluster screen: nodes, seal, encryption key and important metrics.

use maud::{Html, html};
use serde_json::Value;

use crate::browser::in_query;
use crate::call::ApiCall;
use crate::input;
use crate::page_context::{NavSection, PageContext, PathCapabilities, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};

const STATE: &str = "sys/storage/raft/autopilot/state";
const NODES: &str = "sys/ha-status";
const KEY: &str = "sys/key-status";
const METRICS: &str = "sys/metrics";
const SNAPSHOT: &str = "sys/storage/raft/snapshot";
const REKEY: &str = "sys/rekey/init";
const RECOVERY: &str = "sys/rekey-recovery-key/init";
const ROOT: &str = "sys/generate-root/attempt";
const REMOVE: &str = "sys/storage/raft/remove-peer";

/// Shows the screen, or downloads a snapshot of the cluster's data.
///
/// # Errors
/// If the page does not exist.
pub async fn show(ctx: &PageContext<'_>, rest: &str) -> Result<ScreenOutcome, ScreenError> {
    match rest {
        "" => {}
        "snapshot" => return Ok(ScreenOutcome::OfApi(ApiCall::read(SNAPSHOT))),
        _ => return Err(ScreenError::NotFound),
    }
    let deeds = ["sys/rotate/keyring", "sys/step-down", "sys/seal"];
    let rights = ctx.rights(&[&[STATE, NODES, KEY, METRICS, SNAPSHOT, REMOVE, REKEY, RECOVERY, ROOT][..], &deeds[..]].concat()).await;
    let key = if rights.may("read", KEY) { ctx.data(KEY).await.unwrap_or_default() } else { Default::default() };
    let has_recovery = ctx.seal["recovery_seal"] == true;
    let (threshold, shares) = (&ctx.seal["t"], &ctx.seal["n"]);
    let body = html! {
        @if rights.may("read", NODES) { (nodes(ctx, &rights).await) }
        @if rights.may("read", METRICS) { (numbers(ctx).await) }
        div.columns {
            (parts::card("Seal", html! {
                p { (parts::badge(StatusStyle::Good, "Unsealed")) }
                p.help { @if has_recovery { "Nodes unseal automatically. There are " (shares) " recovery shares, and any " (threshold) " generate a root token." } @else { "Any " (threshold) " of " (shares) " key shares unseal a node." } }
                div.actions {
                    @if !ctx.node.peers().is_empty() && !has_recovery { (parts::button("/ui/unseal", "Unseal other nodes")) }
                    @if rights.may_write(REKEY) && !has_recovery { (parts::button("/ui/rekey", "New key shares")) }
                    @if rights.may_write(RECOVERY) && has_recovery { (parts::button("/ui/rekey-recovery-key", "New recovery shares")) }
                    @if rights.may_write(ROOT) { (parts::button("/ui/generate-root", "New root token")) }
                    @if rights.may_write("sys/step-down") { (parts::button("/ui/do/step-down", "Step down")) }
                    @if rights.may_write("sys/seal") { (parts::danger_button("/ui/do/seal", "Seal")) }
                }
            }))
            @if !key.is_empty() {
                (parts::card("Encryption key", html! {
                    dl.facts { @for (name, value) in &key { div { dt { (input::label(name)) } dd { (value_of(name, value)) } } } }
                    @if rights.may_write("sys/rotate/keyring") { div.actions { (parts::button("/ui/do/rotate", "Rotate")) } }
                }))
            }
        }
    };
    let actions = html! { @if rights.may("read", SNAPSHOT) { a.button href="/ui/cluster/snapshot" download="coffer.snap" { "Download a snapshot" } } @if rights.may_write(SNAPSHOT) { (parts::button(super::schedules::ADDRESS, "Automated snapshots")) (parts::button("/ui/cluster/restore", "Restore a snapshot")) } };
    let screen = Screen::new(NavSection::Status, "Server", parts::live("/ui/cluster", 5, body));
    Ok(screen.actions(actions).call(ApiCall::read(NODES)).call(ApiCall::read(STATE)).into())
}

fn value_of(name: &str, value: &Value) -> Html {
    match value.as_str() {
        Some(text) if name.ends_with("_time") => parts::moment(text),
        _ => parts::value(name, value),
    }
}

async fn nodes(ctx: &PageContext<'_>, rights: &PathCapabilities) -> Html {
    let known = ctx.data(NODES).await.unwrap_or_default();
    let state = if rights.may("read", STATE) { ctx.data(STATE).await.unwrap_or_default() } else { Default::default() };
    let known = known.get("nodes").and_then(Value::as_array).cloned().unwrap_or_default();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let rows: Vec<Vec<Html>> = known
        .iter()
        .map(|node| {
            let (name, address) = (text(&node["hostname"]), text(&node["api_address"]));
            let seen = state.get("servers").map_or(&Value::Null, |servers| &servers[&name]);
            let is_active = node["active_node"] == true;
            let (tone, word) = match (is_active, &seen["healthy"]) {
                (true, _) => (StatusStyle::Good, "active"),
                (_, Value::Bool(false)) => (StatusStyle::Bad, "not answering"),
                _ => (StatusStyle::Plain, "standby"),
            };
            vec![
                html! { strong { (name) } },
                html! { a href=(format!("{}/ui/", address.trim_end_matches('/'))) { (address) } },
                parts::badge(tone, word),
                html! { @if is_active { span.faint { "–" } } @else { (parts::value("last_contact", &seen["last_contact"])) } },
                html! { (parts::value("last_index", &seen["last_index"])) },
                html! { span.row-actions { @if !is_active && rights.may_write(REMOVE) { a.danger href=(format!("/ui/do/remove-peer?server_id={}", in_query(&name))) aria-label=(format!("Remove {name}")) { "Remove" } } } },
            ]
        })
        .collect();
    let spare = state.get("failure_tolerance").and_then(Value::as_u64);
    html! {
        (parts::table("Nodes", &["Node", "Address", "State", "Last contact", "Log index", "Actions"], &rows))
        @if let Some(spare) = spare {
            p.help { @if rows.len() == 1 { "The cluster has one node, and is unavailable while it is down." } @else if spare == 0 { "If another node fails, the cluster becomes unavailable." } @else { "The cluster stays available if " (parts::count(usize::try_from(spare).unwrap_or(0), "node")) " more fail" (if spare == 1 { "s" } else { "" }) "." } }
        }
    }
}

/// Returns a gauge from the API's metrics.
fn gauge(metrics: &Value, name: &str) -> Option<f64> {
    metrics["Gauges"].as_array()?.iter().find(|gauge| gauge["Name"] == name)?["Value"].as_f64()
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "sizes and times are rounded")]
async fn numbers(ctx: &PageContext<'_>) -> Html {
    let metrics = ctx.call_api(&ApiCall::read(METRICS)).await.unwrap_or_default();
    let gigabytes = |bytes: f64| format!("{:.1} GB", bytes / 1e9);
    let now = ctx.node.now().secs();
    let shown = [
        ("Running for", gauge(&metrics, "process_start_time_seconds").map(|start| parts::span(now.saturating_sub(start as u64)))),
        ("Memory", gauge(&metrics, "process_resident_memory_bytes").map(gigabytes)),
        ("Free on disk", gauge(&metrics, "coffer_disk_free_bytes").map(gigabytes)),
    ];
    html! {
        dl.numbers aria-label="This node" { @for (name, value) in shown { @if let Some(value) = value { div { dt { (name) } dd { (value) } } } } }
        @for text in certificates(&metrics) { p.help { (text) } }
    }
}

/// Describes the certificates of this node: when each expires, and who renews it.
fn certificates(metrics: &Value) -> Vec<String> {
    let gauges = metrics["Gauges"].as_array().into_iter().flatten().filter(|gauge| gauge["Name"] == "coffer_certificate_seconds_left");
    let describe = |gauge: &Value| {
        let expiry = gauge["Value"].as_u64().map_or_else(|| "has expired".to_owned(), |left| format!("expires in {}", parts::span(left)));
        match gauge["Labels"]["address"].as_str() {
            Some(address) => format!(
                "The TLS certificate of the listener {address} {expiry}. Coffer doesn't renew it: replace its files, then send SIGHUP."
            ),
            None => format!("The certificate for connections between nodes {expiry}. Coffer renews it automatically."),
        }
    };
    gauges.map(describe).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn each_certificate_is_named_with_its_renewal() {
        let gauge = |left: i64, labels| json!({ "Name": "coffer_certificate_seconds_left", "Value": left, "Labels": labels });
        let gauges =
            [gauge(29 * 86_400, json!({ "certificate": "cluster" })), gauge(-5, json!({ "certificate": "listener", "address": "a:1" }))];
        let texts = super::certificates(&json!({ "Gauges": gauges }));
        assert_eq!(texts[0], "The certificate for connections between nodes expires in 29 days. Coffer renews it automatically.");
        assert!(texts[1].starts_with("The TLS certificate of the listener a:1 has expired. Coffer doesn't renew it"), "{texts:?}");
    }
}
