//! External plugins: the catalog, the nodes that lack a binary, and the state of each mount.

use maud::{Html, html};
use serde_json::Value;

use crate::browser::url;
use crate::call::ApiCall;
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};

const REGISTER: &str = "sys/plugins/catalog/secret/new";
const PIN: &str = "sys/plugins/pins/secret/new";
const RELOAD: &str = "sys/plugins/reload/secret/new";
const ENABLE: &str = "sys/mounts/new";

/// Shows the plugins and their mounts.
///
/// # Errors
/// If the API returns an error.
pub async fn show(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    let call = ApiCall::read("sys/plugins/status");
    let (status, pins) = (Value::from(ctx.data(&call.path).await?), Value::from(ctx.data("sys/plugins/pins").await.unwrap_or_default()));
    let rights = ctx.rights(&[REGISTER, PIN, RELOAD, ENABLE]).await;
    let entry_row = |(id, nodes): (&String, &Value)| {
        let (plugin, version) = id.split_once('@').unwrap_or((id, ""));
        let (kind, name) = plugin.split_once('/').unwrap_or_default();
        let is_pin = |pin: &Value| pin["type"] == kind && pin["name"] == name && pin["version"] == version;
        let is_pinned = pins["pinned_versions"].as_array().is_some_and(|pins| pins.iter().any(is_pin));
        let link = |action: &str| url(&format!("/ui/do/{action}-plugin"), &[("type", kind), ("name", name), ("version", version)]);
        let enable = if kind == "auth" { "/ui/do/enable-auth" } else { "/ui/do/enable-mounts" };
        vec![
            html! { (name) },
            html! { (kind) },
            html! { (version) @if is_pinned { " " (parts::badge(StatusStyle::Plain, "pinned")) } },
            binary_state(nodes),
            html! { span.row-actions {
                @if kind != "database" && rights.may_write(ENABLE) { a href=(url(enable, &[("type", name), ("plugin_version", version)])) { "Enable" } }
                @if rights.may_write(RELOAD) { a href=(link("reload")) { "Reload" } }
                @if rights.may_write(PIN) && !version.is_empty() {
                    @if is_pinned { a href=(link("unpin")) { "Unpin" } } @else { a href=(link("pin")) { "Pin" } }
                }
                @if rights.may("delete", REGISTER) && !is_pinned { a.danger href=(link("deregister")) { "Deregister" } }
            } },
        ]
    };
    let entries: Vec<_> = status["binaries"].as_object().into_iter().flatten().map(entry_row).collect();
    let mounts: Vec<_> = status["mounts"].as_object().into_iter().flatten().map(mount_row).collect();
    let register = rights.may_write(REGISTER).then(|| parts::main_button("/ui/do/register-plugin", "Register a plugin"));
    let body = html! {
        @if entries.is_empty() { (parts::empty("No external plugin is registered", "Coffer runs plugins that were built for Vault or OpenBao.", register.clone())) }
        @else { (parts::table("Catalog", &["Name", "Type", "Version", "Binary", "Actions"], &entries)) }
        @if !mounts.is_empty() { h2 { "Mounts" } (parts::table("Mounts", &["Path", "Plugin", "State"], &mounts)) }
    };
    let screen = Screen::new(NavSection::Status, "Plugins", body).call(call);
    Ok(register.filter(|_| !entries.is_empty()).into_iter().fold(screen, Screen::actions).into())
}

fn binary_state(nodes: &Value) -> Html {
    let problems: Vec<_> = nodes.as_object().into_iter().flatten().filter(|(_, state)| *state != "ok").collect();
    html! {
        @if problems.is_empty() { (parts::badge(StatusStyle::Good, "on all nodes")) }
        @for (node, problem) in problems { div { (parts::badge(StatusStyle::Bad, node)) " " (problem.as_str().unwrap_or_default()) } }
    }
}

fn mount_row((path, mount): (&String, &Value)) -> Vec<Html> {
    let text = |field: &str| mount[field].as_str().unwrap_or_default();
    let style = match text("state") {
        "running" => StatusStyle::Good,
        "failed" => StatusStyle::Bad,
        _ => StatusStyle::Plain,
    };
    vec![
        html! { (path) },
        html! { (text("plugin")) " " (text("version")) },
        html! { (parts::badge(style, text("state"))) " " (text("error")) },
    ]
}
