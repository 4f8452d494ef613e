//! Audit devices, which record all requests and responses.

use maud::{Html, html};
use serde_json::Value;

use crate::browser::in_query;
use crate::call::ApiCall;
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};

/// Shows the list of audit devices.
///
/// # Errors
/// If the API returns an error.
pub async fn show(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    let call = ApiCall::read("sys/audit");
    let devices = match ctx.data(&call.path).await {
        Err(error) if error.status == 404 => serde_json::Map::new(),
        devices => devices?,
    };
    let health = ctx.call_api(&ApiCall::read("sys/replication/performance/status")).await.unwrap_or_default();
    let failing = health["data"]["failing_audit_devices"].clone();
    let rights = ctx.rights(&["sys/audit/new"]).await;
    let rows: Vec<Vec<Html>> = devices
        .iter()
        .map(|(path, device)| {
            let name = path.trim_end_matches('/');
            let error_text = failing.get(path).or_else(|| failing.get(name)).and_then(Value::as_str);
            vec![
                html! { (path) },
                html! { (parts::value("type", &device["type"])) @if device["local"] == true { " " (parts::badge(StatusStyle::Plain, "local")) } },
                html! { (parts::value("options", &device["options"])) },
                match error_text { Some(why) => html! { (parts::badge(StatusStyle::Bad, "failing")) " " (why) }, None => parts::badge(StatusStyle::Good, "writing") },
                html! { span.row-actions { @if rights.may("delete", "sys/audit/new") { a.danger href=(format!("/ui/do/disable-audit?path={}", in_query(name))) aria-label=(format!("Disable {name}")) { "Disable" } } } },
            ]
        })
        .collect();
    let enable = rights.may_write("sys/audit/new").then(|| parts::main_button("/ui/do/enable-audit", "Enable an audit device"));
    let body = html! {
        @if rows.is_empty() { (parts::empty("No audit device is enabled", "An audit device records each request and response, with secrets hashed.", enable.clone())) }
        @else { (parts::table("Audit devices", &["Path", "Type", "Options", "State", "Actions"], &rows)) }
    };
    let mut screen = Screen::new(NavSection::Status, "Audit devices", body).call(call);
    if let Some(enable) = enable.filter(|_| !rows.is_empty()) {
        screen = screen.actions(enable);
    }
    Ok(screen.into())
}
