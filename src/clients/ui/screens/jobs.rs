//! Jobs, with their progress and errors.

use maud::{Html, html};
use serde_json::Value;

use super::access;
use crate::call::ApiCall;
use crate::page_context::{NavSection, PageContext, PathCapabilities, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};

const ADDRESS: &str = "/ui/jobs/";
const RETRY: &str = "sys/jobs/id/retry";
const CANCEL: &str = "sys/jobs/id/cancel";

/// Lists the jobs, or retries or cancels one.
///
/// # Errors
/// If the API returns an error.
pub async fn show(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    if ctx.is_sent() {
        let (action, message) =
            if ctx.form.has("cancel") { ("cancel", "The job is cancelled.") } else { ("retry", "The job is restarted.") };
        ctx.call_api(&ApiCall::write(format!("sys/jobs/{}/{action}", ctx.form.text(action)), Value::Null)).await?;
        return Ok(ScreenOutcome::Redirect { to: ADDRESS.to_owned(), message: message.to_owned(), cookies: Vec::new() });
    }
    let call = ApiCall::list("sys/jobs");
    let rights = ctx.rights(&["sys/jobs/", RETRY, CANCEL]).await;
    if !rights.may("list", "sys/jobs/") {
        return Ok(Screen::new(NavSection::Access, "Access", html! { (access::tabs("Jobs")) (parts::denied("list jobs")) }).into());
    }
    let table = match ctx.call_api(&call).await {
        Err(error) if error.status == 404 => {
            parts::empty("No jobs", "Long work appears here, such as the revocation of a mount's leases.", None)
        }
        response => {
            let rows: Vec<_> = response?["data"]["key_info"].as_object().into_iter().flatten().map(|(_, job)| row(job, &rights)).collect();
            parts::table("Jobs", &["Path", "Type", "Started", "State", "Progress", "Actions"], &rows)
        }
    };
    let body = html! { (access::tabs("Jobs")) (parts::live(ADDRESS, 3, table)) };
    Ok(Screen::new(NavSection::Access, "Access", body).call(call).into())
}

fn row(job: &Value, rights: &PathCapabilities) -> Vec<Html> {
    let text = |field: &str| job[field].as_str().unwrap_or_default();
    let [done, total] = ["done", "total"].map(|field| job[field].as_u64().unwrap_or(0));
    let state = text("state");
    let style = match state {
        "succeeded" => StatusStyle::Good,
        "retrying" | "failed" => StatusStyle::Bad,
        _ => StatusStyle::Plain,
    };
    let may_retry = rights.may_write(RETRY) && !matches!(state, "running" | "succeeded");
    let may_cancel = rights.may_write(CANCEL) && !matches!(state, "cancelled" | "succeeded");
    vec![
        html! { (text("path")) },
        html! { (text("type")) },
        html! { (parts::moment(text("start_time"))) @if !text("started_by").is_empty() { div { "by " (text("started_by")) } } },
        html! { (parts::badge(style, state)) " " (text("error")) },
        html! { progress value=(done) max=(total.max(1)) aria-label="Progress" {} div { (done) " of " (total) } },
        html! { form.actions method="post" {
            @if may_retry { button.button type="submit" name="retry" value=(text("id")) data-sure="The job continues to revoke leases or delete data. Retry it?" { "Retry" } }
            @if may_cancel { button.button type="submit" name="cancel" value=(text("id")) { "Cancel" } }
        } },
    ]
}
