//! Unseal screen: sends each key share to all sealed nodes of the cluster.

use futures::future::join_all;
use maud::{Html, html};
use serde_json::{Value, json};

use super::{go, progress};
use crate::Peer;
use crate::call::ApiCall;
use crate::input::{self, Input, InputKind};
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};

/// Reports whether a node is sealed, from its seal status. `false` if the status is unknown.
fn is_sealed(seal: &Value) -> bool {
    seal["sealed"] == true
}

/// Sends `call` to the other nodes. Returns `null` for nodes that do not respond, and the error of those that reject the call.
async fn ask_all(ctx: &PageContext<'_>, peers: &[Peer], call: &ApiCall) -> Vec<Value> {
    join_all(peers.iter().map(|peer| async {
        let response = ctx.node.ask_peer(&peer.name, ctx.request_without_token(call)).await;
        response.and_then(|response| serde_json::from_slice(&response.body).ok()).unwrap_or_default()
    }))
    .await
}

fn list(peers: &[Peer], seals: &[Value]) -> Html {
    let rows: Vec<Vec<Html>> = peers
        .iter()
        .zip(seals)
        .map(|(peer, seal)| {
            let state = match &seal["sealed"] {
                Value::Bool(false) => parts::badge(StatusStyle::Good, "Unsealed"),
                Value::Bool(true) => progress(seal["progress"].as_u64().unwrap_or(0), seal["t"].as_u64().unwrap_or(0)),
                _ => html! { (parts::badge(StatusStyle::Bad, "does not answer")) " Its own web interface may work." },
            };
            vec![
                html! { a href=(format!("{}/ui/unseal", peer.api_addr.trim_end_matches('/'))) { (peer.name) } },
                html! { (peer.api_addr) },
                state,
            ]
        })
        .collect();
    html! { @if !rows.is_empty() { (parts::table("The other nodes", &["Node", "Address", "State"], &rows)) } }
}

/// Accepts key shares. The progress updates automatically, because others may submit shares elsewhere.
///
/// # Errors
/// Never; the form shows errors.
pub async fn show(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    let peers = ctx.node.peers();
    let mut seal = ctx.seal.clone();
    let mut errors = Vec::new();
    if ctx.is_sent() {
        let sent = if ctx.form.has("reset") { json!({ "reset": true }) } else { json!({ "key": ctx.form.text("key").trim() }) };
        let call = ApiCall::write("sys/unseal", sent);
        let (own, others) = futures::join!(ctx.call_api(&call), ask_all(ctx, &peers, &call));
        match own {
            Ok(response) => seal = response,
            Err(api_error) => errors.push(api_error.text()),
        }
        for (peer, response) in peers.iter().zip(&others) {
            let why = crate::page_context::texts(&response["errors"]).join("; ");
            if !why.is_empty() && !errors.contains(&why) {
                errors.push(format!("{}: {why}", peer.name));
            }
        }
    }
    let seals = ask_all(ctx, &peers, &ApiCall::read("sys/seal-status")).await;
    if !is_sealed(&seal) && !seals.iter().any(is_sealed) {
        return Ok(go("/ui/"));
    }
    let (provided, needed) = (seal["progress"].as_u64().unwrap_or(0), seal["t"].as_u64().unwrap_or(0));
    let live = html! {
        @if !is_sealed(&seal) { p { (parts::badge(StatusStyle::Good, "Unsealed")) " This node is unsealed. Others are still sealed." } }
        @else if needed > 0 { (progress(provided, needed)) }
        @else { p.progress { "Waiting to join the cluster." } }
        (list(&peers, &seals))
    };
    let body = html! {
        section.card.form {
            p.lead { "A sealed node cannot decrypt its data. Each person can submit a key share from their own computer." @if !peers.is_empty() { " Each share is sent to all nodes of the cluster." } }
            @if ctx.node.is_secondary() {
                (parts::notice(StatusStyle::Busy, html! { "This site is a secondary, so it needs the key shares of its primary. Those that it had before its activation no longer work." }))
            }
            @if let Some(created) = seal["keys_created"].as_str() { p.help { "The shares that it accepts were created at " (parts::moment(created)) "." } }
            @if !errors.is_empty() { (parts::notice(StatusStyle::Bad, html! { ul { @for error in &errors { li { (error) } } } })) }
            form method="post" action="/ui/unseal" {
                (input::show(&Input::new("key", "Unseal key portion", InputKind::Secret).required(), None))
                div.actions { button.button.main type="submit" { "Unseal" } @if !is_sealed(&seal) { (parts::button("/ui/", "Go to the start page")) } }
            }
            @if provided > 0 && is_sealed(&seal) { form method="post" action="/ui/unseal" { button.quiet type="submit" name="reset" value="yes" { "Start over" } } }
        }
        (parts::live("/ui/unseal", 3, live))
    };
    let title = if peers.is_empty() { "Unseal this node" } else { "Unseal the nodes" };
    Ok(Screen::new(NavSection::External, title, body).call(ApiCall::write("sys/unseal", json!({ "key": "…" }))).into())
}
