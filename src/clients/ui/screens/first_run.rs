//! Setup of a new node: initializes a cluster or joins one.

use maud::html;
use serde_json::{Value, json};

use super::{go, shares};
use crate::browser::Response;
use crate::call::ApiCall;
use crate::input::{self, Input, InputKind};
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};

fn tabs(is_joining: bool) -> maud::Html {
    parts::tabs(
        "First run",
        &[("Create a new cluster", "/ui/init".to_owned(), !is_joining), ("Join an existing cluster", "/ui/join".to_owned(), is_joining)],
    )
}

/// Initializes a cluster and shows its keys once.
///
/// # Errors
/// Never; the form shows errors.
pub async fn init(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    let inputs = [
        Input::new("secret_shares", "Key shares", InputKind::Number)
            .value("5")
            .required()
            .help("Number of parts that the unseal key is split into: one for each person."),
        Input::new("secret_threshold", "Key threshold", InputKind::Number)
            .value("3")
            .required()
            .help("Number of key shares required to unseal a node."),
    ];
    let mut errors = Vec::new();
    if ctx.is_sent() {
        match input::read(&inputs, &ctx.form) {
            Err(wrong) => errors = wrong,
            Ok((_, data)) => match ctx.call_api(&ApiCall::write("sys/init", Value::Object(data))).await {
                Ok(response) => return Ok(shares::keys(&response, ("/ui/unseal", "Continue to unseal")).into()),
                Err(api_error) => errors.push(api_error.text()),
            },
        }
    }
    let body = html! {
        (tabs(false))
        section.card.form {
            p.lead { "This node does not belong to a cluster yet. Creating a cluster generates its encryption key and splits the unseal key into shares. Lost shares cannot be restored." }
            (wrong(&errors))
            form method="post" action="/ui/init" {
                (input::show_all(&inputs, ctx.is_sent().then_some(&ctx.form)))
                div.actions { button.button.main type="submit" { "Initialize" } }
            }
        }
    };
    Ok(Screen::new(NavSection::External, "Set up Coffer", body)
        .call(ApiCall::write("sys/init", json!({ "secret_shares": 5, "secret_threshold": 3 })))
        .into())
}

fn wrong(errors: &[String]) -> maud::Html {
    html! { @if !errors.is_empty() { (parts::notice(StatusStyle::Bad, html! { ul { @for error in errors { li { (error) } } } })) } }
}

/// Returns the keys as a file.
pub fn download(ctx: &PageContext<'_>) -> ScreenOutcome {
    let pretty = serde_json::from_str::<Value>(ctx.form.text("keys")).ok().and_then(|keys| serde_json::to_string_pretty(&keys).ok());
    let file = Response::new(200, "application/json", pretty.unwrap_or_default());
    ScreenOutcome::Raw(file.with("content-disposition", "attachment; filename=\"coffer-keys.json\""))
}

/// Joins this node to a cluster.
///
/// # Errors
/// Never; the form shows errors.
pub async fn join(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    let inputs = [
        Input::new("leader_api_addr", "API address of a node of that cluster", InputKind::Line)
            .required()
            .help("For example https://10.0.0.1:8200. Use any node of the cluster."),
        Input::new("leader_ca_cert", "CA certificate", InputKind::Text)
            .rare()
            .help("PEM. Required if this server does not trust the issuer of the node's certificate."),
        Input::new("leader_client_cert", "Client certificate", InputKind::Text).rare().help("PEM. Required if the node requests one."),
        Input::new("leader_client_key", "Client key", InputKind::Text).rare().help("In PEM."),
    ];
    let mut errors = Vec::new();
    if ctx.is_sent() {
        match input::read(&inputs, &ctx.form) {
            Err(wrong) => errors = wrong,
            Ok((_, data)) => match ctx.call_api(&ApiCall::write("sys/storage/raft/join", Value::Object(data))).await {
                Ok(response) if response["joined"] == true => return Ok(go("/ui/unseal")),
                Ok(_) => errors.push("no leader responded: check the address, and whether that cluster is unsealed".to_owned()),
                Err(api_error) => errors.push(api_error.text()),
            },
        }
    }
    let body = html! {
        (tabs(true))
        section.card.form {
            p.lead { "Adds this node to an existing cluster. Then unseal it with the key shares of that cluster." }
            (wrong(&errors))
            form method="post" action="/ui/join" {
                (input::show_all(&inputs, ctx.is_sent().then_some(&ctx.form)))
                div.actions { button.button.main type="submit" { "Join" } }
            }
        }
    };
    Ok(Screen::new(NavSection::External, "Set up Coffer", body)
        .call(ApiCall::write("sys/storage/raft/join", json!({ "leader_api_addr": "https://10.0.0.1:8200" })))
        .into())
}
