//! The policies, groups, entities and roles that allow the tested request.

use maud::{Html, html};
use serde_json::{Value, json};

use super::links;
use crate::call::ApiCall;
use crate::page_context::{PageContext, texts};
use crate::parts;

pub const WHO_CAN: &str = "sys/policies/who-can";

/// Renders nothing for a user without the permission.
pub(super) async fn section(ctx: &PageContext<'_>, operation: &str, path: &str) -> Html {
    if !ctx.rights(&[WHO_CAN]).await.may_write(WHO_CAN) {
        return html! {};
    }
    let Ok(response) = ctx.call_api(&ApiCall::write(WHO_CAN, json!({ "operation": operation, "path": path }))).await else {
        return html! { p.help { "The list of all who may do this is not available." } };
    };
    let report = &response["data"];
    let entries = ["policies", "groups", "entities", "roles"].into_iter().filter_map(|list| report[list].as_array()).flatten();
    let rows = Vec::from_iter(entries.map(row));
    html! {
        section.card {
            h2 { "Who may " (operation) " " code { (path) } }
            @if rows.is_empty() { p { "No policy allows it." } } @else { (parts::table("Allowed callers", &["Allowed", "Rule", "In the policies"], &rows)) }
            @for callers in texts(&report["unknown"]) { p.help { "Not listed: " (callers) } }
        }
    }
}

fn row(entry: &Value) -> Vec<Html> {
    let text = |field: &str| entry[field].as_str().unwrap_or_default();
    let rule = html! { code { (text("rule")) } @if entry["conditional"] == true { " with conditions" } };
    vec![html! { (text("path")) }, rule, links(&texts(&entry["policies"]))]
}
