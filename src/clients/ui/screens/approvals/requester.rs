//! The requester's steps: a page meets a control group, the user requests approval, and later runs the request.
//!
//! Until then, the wrapping token is in an encrypted cookie that the browser sends to the request's page only.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use maud::html;
use serde_json::{Value, json};

use super::{ADDRESS, address, text};
use crate::call::ApiCall;
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};
use crate::session::cookie;
use coffer_types::Secret;

const COOKIE: &str = "coffer-approval";

/// Offers to request approval if a call of the page needs it. The offer replaces a page that has failed.
pub fn offer(ctx: &PageContext<'_>, outcome: ScreenOutcome) -> ScreenOutcome {
    let Some((call, approvers)) = ctx.controlled.lock().take() else { return outcome };
    let form = html! { section.card.form {
        (parts::notice(StatusStyle::Busy, html! { "The request to " code { (call.path) } " has not run. It needs the approval of " (approvers) "." }))
        form method="post" action=(ADDRESS) {
            input type="hidden" name="call" value=(json!([call.method, call.path, call.query, call.data, call.namespace]));
            div.field { label for="approval-reason" { "Reason for the approvers" } input type="text" id="approval-reason" name="reason" maxlength="500"; }
            div.actions { button.button.main type="submit" { "Request approval" } }
        }
    } };
    match outcome {
        ScreenOutcome::Screen(screen) if screen.status < 400 && call.is_read() => {
            Screen { body: html! { (form) (screen.body) }, ..screen }.into()
        }
        ScreenOutcome::Redirect { .. } if call.is_read() => outcome,
        ScreenOutcome::Screen(_) | ScreenOutcome::Redirect { .. } => {
            Screen { status: 403, ..Screen::new(NavSection::Access, "Approval is required", form) }.into()
        }
        other => other,
    }
}

pub(super) async fn submit(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    let (method, path, query, data, namespace): (String, _, _, _, _) =
        serde_json::from_str(ctx.form.text("call")).map_err(|_| ScreenError::NotFound)?;
    let method =
        ["GET", "LIST", "POST", "PUT", "PATCH", "DELETE"].into_iter().find(|known| *known == method).ok_or(ScreenError::NotFound)?;
    let call = ApiCall { method, path, query, data, namespace, reason: Some(ctx.form.text("reason").to_owned()), ..ApiCall::default() };
    let response = ctx.call_api(&call).await?;
    // The policy may have changed since the offer.
    let wrap @ Value::Object(_) = &response["wrap_info"] else { return Ok(result(&response)) };
    let accessor = text(&wrap["accessor"]);
    let plain = Secret::new(format!("{accessor} {}", text(&wrap["token"])));
    let encrypted = URL_SAFE_NO_PAD.encode(ctx.node.encrypt(plain.expose().as_bytes()).unwrap_or_default());
    let message = "The request waits for approval. Send the address of this page to the approvers.".to_owned();
    Ok(ScreenOutcome::Redirect {
        to: address(accessor),
        message,
        cookies: vec![token_cookie(ctx, accessor, &encrypted, wrap["ttl"].as_u64().unwrap_or(0))],
    })
}

/// The last `Path` attribute applies.
fn token_cookie(ctx: &PageContext<'_>, accessor: &str, value: &str, ttl_secs: u64) -> String {
    format!("{}; Path={}; Max-Age={ttl_secs}", cookie(COOKIE, value, ctx.request), address(accessor))
}

pub(super) fn wrapping_token(ctx: &PageContext<'_>, accessor: &str) -> Option<Secret<String>> {
    let plain = Secret::new(ctx.node.decrypt(&URL_SAFE_NO_PAD.decode(ctx.request.cookie(COOKIE)?).ok()?)?);
    Some(Secret::new(str::from_utf8(plain.expose()).ok()?.strip_prefix(accessor)?.strip_prefix(' ')?.to_owned()))
}

pub(super) async fn run(ctx: &PageContext<'_>, accessor: &str, token: &Secret<String>) -> Result<ScreenOutcome, ScreenError> {
    let response = ctx.call_with_token(&ApiCall::write("sys/wrapping/unwrap", Value::Null), Some(token)).await?;
    Ok(result(&response).with_cookie(token_cookie(ctx, accessor, "", 0)))
}

fn result(response: &Value) -> ScreenOutcome {
    // KV version 2 nests the secret.
    let data = if response["data"]["data"].is_object() { &response["data"]["data"] } else { &response["data"] };
    let members = [data, &response["auth"], &response["wrap_info"]].into_iter().filter_map(Value::as_object).flatten();
    let plain = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let facts: Vec<_> = members.map(|(name, value)| (name.as_str(), parts::masked(name, &plain(value)))).collect();
    let body = html! {
        @if !facts.is_empty() {
            (parts::notice(StatusStyle::Plain, html! { "This is shown once. Copy what you need before you leave." }))
            section.card data-once { (parts::facts(&facts)) }
        }
        div.actions { (parts::done(ADDRESS)) }
    };
    Screen::new(NavSection::Access, "The request has run", body).breadcrumb("Approvals", ADDRESS).into()
}
