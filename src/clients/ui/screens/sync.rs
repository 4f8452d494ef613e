//! Secrets sync: the destinations, and the state of their associations.

use maud::{Html, html};
use serde_json::Value;

use crate::browser::url;
use crate::call::ApiCall;
use crate::page_context::{NavSection, PageContext, PathCapabilities, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};

/// Address of this screen.
pub const ADDRESS: &str = "/ui/sync";
/// API path that lists the destinations.
pub const DESTINATIONS: &str = "sys/sync/destinations/";
const CREATE: &str = "sys/sync/destinations/vault/new";
/// Each row needs a request.
const ROWS_MAX: usize = 200;

/// Shows all destinations, or the one in the query.
///
/// # Errors
/// If the API returns an error.
pub async fn show(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    if ctx.query.has("name") {
        return show_destination(ctx, ctx.query.text("type"), ctx.query.text("name")).await;
    }
    let call = ApiCall::list(DESTINATIONS);
    let listed = match ctx.call_api(&call).await {
        Err(error) if error.status == 404 => Value::Null,
        response => response?["data"].take(),
    };
    let of_kinds = listed["key_info"].as_object().into_iter().flatten();
    let names =
        of_kinds.flat_map(|(kind, names)| names.as_array().into_iter().flatten().filter_map(move |name| Some((kind, name.as_str()?))));
    let mut rows = Vec::new();
    for (kind, name) in Vec::from_iter(names.take(ROWS_MAX)) {
        let status = ctx.data(&format!("{DESTINATIONS}{kind}/{name}")).await.map(|mut data| data.remove("status").unwrap_or_default());
        rows.push(vec![
            html! { a href=(url(ADDRESS, &[("type", kind), ("name", name)])) { (name) } },
            html! { (kind) },
            status.as_ref().map_or_else(|_| parts::badge(StatusStyle::Plain, "unknown"), state),
            moment(&status.unwrap_or_default()["last_contact"]),
        ]);
    }
    let may_create = ctx.rights(&[CREATE]).await.may_write(CREATE);
    let add = |kind, label| parts::button(&url("/ui/do/create-sync", &[("type", kind)]), label);
    let add = may_create
        .then(|| html! { (add("vault", "Add a cluster")) " " (add("aws-sm", "Add AWS")) " " (add("kubernetes", "Add Kubernetes")) });
    let body = html! {
        @if rows.is_empty() { (parts::empty("No destination", "Secrets sync keeps copies of secrets in other clusters, AWS and Kubernetes.", None)) }
        @else { (parts::table("Destinations", &["Name", "Type", "State", "Last contact"], &rows)) }
        @if listed["total_destinations"].as_u64() > Some(ROWS_MAX as u64) { p { "These are the first " (ROWS_MAX) ". " code { "coffer sync status" } " shows all." } }
    };
    Ok(add.into_iter().fold(Screen::new(NavSection::Status, "Secrets sync", body).call(call), Screen::actions).into())
}

async fn show_destination(ctx: &PageContext<'_>, kind: &str, name: &str) -> Result<ScreenOutcome, ScreenError> {
    if [kind, name].iter().any(|part| part.is_empty() || part.contains('/')) {
        return Err(ScreenError::NotFound);
    }
    let path = format!("{DESTINATIONS}{kind}/{name}");
    let [check, set, remove] = ["check", "associations/set", "associations/remove"].map(|action| format!("{path}/{action}"));
    let (status, associations) = (Value::from(ctx.data(&path).await?)["status"].take(), ctx.data(&format!("{path}/associations")).await?);
    let rights: PathCapabilities = ctx.rights(&[&path, &check, &set, &remove]).await;
    let link =
        |action: &str, more: &[(&str, &str)]| url(&format!("/ui/do/{action}-sync"), &[&[("type", kind), ("name", name)], more].concat());
    let row = |entry: &Value| {
        let text = |field: &str| entry[field].as_str().unwrap_or_default();
        let (style, word) = match text("sync_status") {
            "SYNCED" => (StatusStyle::Good, "up to date"),
            "UNSYNCED" => (StatusStyle::Plain, "no value"),
            "PENDING" => (StatusStyle::Busy, "pending"),
            _ => (StatusStyle::Bad, "failing"),
        };
        let secret = [("mount", text("mount")), ("secret_name", text("secret_name"))];
        vec![
            html! { (text("mount")) "/" (text("secret_name").trim_start_matches('/')) @if !text("external_name").is_empty() { div { "as " code { (text("external_name")) } } } },
            html! { (parts::badge(style, word)) " " (text("last_error")) },
            html! { span.row-actions { @if rights.may_write(&remove) { a.danger href=(link("remove", &secret)) { "Remove" } } } },
        ]
    };
    let rows =
        Vec::from_iter(associations.get("associated_secrets").and_then(Value::as_object).into_iter().flat_map(|all| all.values()).map(row));
    let facts = [
        ("Type", html! { (kind) }),
        ("State", state(&status)),
        ("Last contact", moment(&status["last_contact"])),
        ("Last check", moment(&status["last_check"])),
        ("Repaired by it", html! { (status["repaired"].as_u64().unwrap_or(0)) }),
    ];
    let content =
        html! { (parts::facts(&facts)) @if !rows.is_empty() { (parts::table("Associations", &["Secret", "State", "Actions"], &rows)) } };
    let actions = html! {
        @if rights.may_write(&set) { (parts::main_button(&link("set", &[]), "Add a secret")) " " }
        @if rights.may_write(&check) { (parts::button(&link("check", &[]), "Check")) " " }
        @if rights.may("delete", &path) { (parts::danger_button(&link("delete", &[]), "Delete")) }
    };
    let body = parts::live(&url(ADDRESS, &[("type", kind), ("name", name)]), 3, content);
    Ok(Screen::new(NavSection::Status, name, body).call(ApiCall::read(path)).actions(actions).into())
}

fn state(status: &Value) -> Html {
    let [secrets, checks, refused] =
        ["pending_secrets", "pending_checks", "refused_secrets"].map(|field| status[field].as_u64().unwrap_or(0));
    match status["error"].as_str().unwrap_or_default() {
        "" if refused > 0 => parts::badge(StatusStyle::Bad, &format!("{refused} refused")),
        "" if secrets + checks > 0 => parts::badge(StatusStyle::Busy, &format!("{} pending", secrets + checks)),
        "" => parts::badge(StatusStyle::Good, "up to date"),
        error => html! { (parts::badge(StatusStyle::Bad, "failing")) " " (error) },
    }
}

fn moment(time: &Value) -> Html {
    time.as_str().map_or_else(|| html! { "never" }, parts::moment)
}
