//! Leases, by the path that issued them.

use maud::html;
use serde_json::{Value, json};

use super::access;
use crate::action_form::at;
use crate::call::ApiCall;
use crate::input;
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome, data_of};
use crate::parts::{self, Icon, icon};

const NAMES_MAX: usize = 500;

/// Shows a folder of leases, or one lease.
///
/// # Errors
/// If the lease does not exist, or the API returns an error.
pub async fn show(ctx: &PageContext<'_>, path: &str) -> Result<ScreenOutcome, ScreenError> {
    if let Some(id) = ctx.query.get("id") {
        return Ok(super::go(&at(&format!("leases/{}", id.trim().trim_matches('/')))));
    }
    if !path.is_empty() && !path.ends_with('/') {
        return one(ctx, path).await;
    }
    let call = ApiCall::list(format!("sys/leases/lookup/{path}").trim_end_matches('/'));
    let prefix = format!("sys/leases/revoke-prefix/{}", path.trim_end_matches('/'));
    let listing = format!("sys/leases/lookup/{path}");
    let rights = ctx.rights(&[&listing, &prefix]).await;
    let may_list = rights.may("list", &listing);
    let names = if may_list { ctx.names(&ctx.paged(&call, NAMES_MAX)).await? } else { Vec::new() };
    let body = html! {
        @if path.is_empty() { (access::tabs("Leases")) }
        form.find method="get" action="/ui/leases/" role="search" {
            label.unseen for="id" { "Lease ID" }
            input type="search" id="id" name="id" placeholder="ID of a lease" autocomplete="off" spellcheck="false";
            button.button type="submit" { "Look up" }
        }
        @if names.is_empty() { p.faint { @if may_list { "There are no leases here." } @else { "You don't have permission to list leases. Enter an ID to open a lease." } } }
        ul.names.rows { @for name in &names { li { a href=(at(&format!("leases/{path}{name}"))) { (icon(if name.ends_with('/') { Icon::Folder } else { Icon::Key })) (name) } } } }
        (parts::next_page(&at(&format!("leases/{path}")), names.iter(), NAMES_MAX))
        @if !path.is_empty() && rights.may_write(&prefix) && (!may_list || !names.is_empty()) {
            div.below { (parts::danger_button(&format!("/ui/do/revoke-prefix?prefix={}", crate::browser::in_query(path.trim_end_matches('/'))), "Revoke all")) }
        }
    };
    let mut screen = Screen::new(NavSection::Access, if path.is_empty() { "Access" } else { path }, body);
    if !path.is_empty() {
        screen = screen.breadcrumb("Access", "/ui/access/").breadcrumb("Leases", "/ui/leases/");
    }
    Ok(screen.call(call).into())
}

async fn one(ctx: &PageContext<'_>, id: &str) -> Result<ScreenOutcome, ScreenError> {
    let here = at(&format!("leases/{id}"));
    if ctx.is_sent() {
        let is_end = ctx.form.has("revoke");
        let what = if is_end { "sys/leases/revoke" } else { "sys/leases/renew" };
        ctx.call_api(&ApiCall::write(what, json!({ "lease_id": id }))).await?;
        let (to, message) = if is_end { ("/ui/leases/".to_owned(), "The lease is revoked.") } else { (here, "The lease is renewed.") };
        return Ok(ScreenOutcome::Redirect { to, message: message.to_owned(), cookies: Vec::new() });
    }
    let call = ApiCall::write("sys/leases/lookup", json!({ "lease_id": id }));
    let data = data_of(ctx.call_api(&call).await?);
    let rights = ctx.rights(&["sys/leases/revoke", "sys/leases/renew"]).await;
    let body = html! {
        section.card { dl.facts {
            @for (name, value) in &data { div { dt { (input::label(name)) } dd { @if name == "ttl" { (parts::span(value.as_u64().unwrap_or(0))) } @else { (parts::value(name, value)) } } } }
        } }
        form.actions method="post" {
            @if data.get("renewable") == Some(&Value::Bool(true)) && rights.may_write("sys/leases/renew") { button.button type="submit" { "Renew" } }
            @if rights.may_write("sys/leases/revoke") { button.button.danger type="submit" name="revoke" value="yes" data-sure="This revokes the lease's credentials immediately. Revoke the lease?" { "Revoke" } }
        }
    };
    Ok(Screen::new(NavSection::Access, id.rsplit('/').next().unwrap_or(id), body)
        .breadcrumb("Access", "/ui/access/")
        .breadcrumb("Leases", "/ui/leases/")
        .call(call)
        .into())
}
