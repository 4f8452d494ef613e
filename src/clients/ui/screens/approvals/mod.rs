//! Control groups: the list of pending requests, and the page of one request.

mod requester;

use maud::{Html, html};
use serde_json::{Value, json};

use super::access;
use crate::browser::{in_path, url};
use crate::call::ApiCall;
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome, texts};
use crate::parts::{self, StatusStyle};
pub use requester::offer;

const ADDRESS: &str = "/ui/approvals/";

/// Shows the list, or the request with the accessor `rest`.
///
/// # Errors
/// If the API returns an error.
pub async fn show(ctx: &PageContext<'_>, rest: &str) -> Result<ScreenOutcome, ScreenError> {
    match rest {
        "" if ctx.is_sent() => requester::submit(ctx).await,
        "" => list(ctx).await,
        accessor => request(ctx, accessor).await,
    }
}

fn address(accessor: &str) -> String {
    in_path(&format!("{ADDRESS}{accessor}"))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// A login generates the name of its entity, so approvers recognize only the aliases.
fn requester_names(request: &Value) -> Html {
    html! {
        @for alias in request["request_aliases"].as_array().into_iter().flatten() {
            @let accessor = text(&alias["mount_accessor"]);
            // `auth_userpass_1a2b3c4d`. Approvers may lack the permission to list auth methods.
            @let method = accessor.split('_').nth(1).unwrap_or(accessor);
            div title=(accessor) { (text(&alias["name"])) " (" (method) ")" }
        }
        span.faint { (text(&request["request_entity"]["name"])) }
    }
}

fn state(request: &Value) -> Html {
    match (request["denial"].is_object(), request["approved"] == true, request["may_approve"] == true) {
        (true, ..) => parts::badge(StatusStyle::Bad, "denied"),
        (_, true, _) => parts::badge(StatusStyle::Good, "approved"),
        (.., true) => parts::badge(StatusStyle::Busy, "waits for you"),
        _ => parts::badge(StatusStyle::Plain, "waits for others"),
    }
}

async fn list(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    let call = ApiCall::list("sys/control-group/requests").with("after", ctx.query.text("after"));
    let data = match ctx.call_api(&call).await {
        Err(error) if error.status == 404 => Value::Null,
        response => response?["data"].clone(),
    };
    let row = |(accessor, request): (&String, &Value)| {
        vec![
            html! { a href=(address(accessor)) { (text(&request["request_operation"])) " " (text(&request["request_path"])) } },
            requester_names(request),
            html! { (text(&request["reason"])) },
            state(request),
            parts::moment(text(&request["expire_time"])),
        ]
    };
    let rows: Vec<_> = data["key_info"].as_object().into_iter().flatten().map(row).collect();
    let body = html! {
        (access::tabs("Approvals"))
        @if rows.is_empty() { (parts::empty("No request waits for approval", "Requests that you have made or may approve appear here.", None)) }
        @else { (parts::table("Pending requests", &["Request", "Requester", "Reason", "State", "Expires"], &rows)) }
        @if let Some(next) = data["next"].as_str() { (parts::button(&url(ADDRESS, &[("after", next)]), "Next page")) }
    };
    Ok(Screen::new(NavSection::Access, "Approvals", body).call(call).into())
}

async fn request(ctx: &PageContext<'_>, accessor: &str) -> Result<ScreenOutcome, ScreenError> {
    let call = ApiCall::write("sys/control-group/request", json!({ "accessor": accessor }));
    let request = ctx.call_api(&call).await?["data"].clone();
    // Another user may have signed in with this browser.
    let token = requester::wrapping_token(ctx, accessor).filter(|_| request["is_requester"] == true);
    let (verdict, message) = match (ctx.form.text("action"), &token) {
        ("run", Some(token)) => return requester::run(ctx, accessor, token).await,
        ("approve", _) => (ApiCall::write("sys/control-group/authorize", json!({ "accessor": accessor })), "Your approval is recorded."),
        ("deny", _) => (
            ApiCall::write("sys/control-group/deny", json!({ "accessor": accessor, "reason": ctx.form.text("reason") })),
            "The request will not run.",
        ),
        _ => {
            let body = html! { (details(&request)) @if request["request_data"].is_object() { (actions(&request, token.is_some())) } };
            return Ok(Screen::new(NavSection::Access, "Request for approval", body).breadcrumb("Approvals", ADDRESS).call(call).into());
        }
    };
    ctx.call_api(&verdict).await?;
    Ok(ScreenOutcome::Redirect { to: address(accessor), message: message.to_owned(), cookies: Vec::new() })
}

fn details(request: &Value) -> Html {
    let items = |field: &str| request[field].as_array().cloned().unwrap_or_default();
    let factors = html! { @for factor in items("factors") {
        div { (texts(&factor["groups"]).join(" or ")) ": " (factor["missing"]) " of " (factor["approvals"]) " missing" }
    } };
    let mut facts = vec![
        ("Request", html! { (text(&request["request_operation"])) " " code { (text(&request["request_path"])) } }),
        ("Requester", requester_names(request)),
        ("Reason", html! { (text(&request["reason"])) }),
        ("State", state(request)),
        ("Approvals", factors),
        ("Approved by", html! { @for approver in items("authorizations") { div { (text(&approver["entity_name"])) } } }),
        ("Expires", parts::moment(text(&request["expire_time"]))),
    ];
    if let denial @ Value::Object(_) = &request["denial"] {
        facts.push(("Denied by", html! { (text(&denial["entity_name"])) p { (text(&denial["reason"])) } }));
    }
    if request["request_data"].as_object().is_some_and(|data| !data.is_empty()) {
        facts.push(("Fields", parts::masked("the fields", &format!("{:#}", request["request_data"]))));
    }
    html! { section.card { (parts::facts(&facts)) } }
}

fn actions(request: &Value, has_token: bool) -> Html {
    let is_requester = request["is_requester"] == true;
    html! { section.card.form {
        form method="post" { div.actions {
            @if request["may_approve"] == true { button.button.main type="submit" name="action" value="approve" { "Approve" } }
            @if has_token && request["approved"] == true { button.button.main type="submit" name="action" value="run" { "Run the request" } }
        } }
        @if is_requester && !has_token { p.help { "This browser doesn't have the request's wrapping token. Unwrap it where you made the request." } }
        form method="post" {
            div.field { label for="reason" { "Reason to end the request" } input type="text" id="reason" name="reason" maxlength="500"; }
            div.actions { button.button.danger type="submit" name="action" value="deny" { (if is_requester { "Withdraw" } else { "Deny" }) } }
        }
    } }
}
