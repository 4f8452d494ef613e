//! Tokens: the user's own, and others, which are identified by their accessors.

use futures::future::join_all;
use maud::{Html, html};
use serde_json::{Map, Value, json};

use super::{access, permissions, policies};
use crate::action_form::at;
use crate::call::ApiCall;
use crate::input;
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome, data_of, texts};
use crate::parts::{self, Icon, icon};
use crate::record_table::{Cell, Record, Window};
use crate::session::Session;
use coffer_types::Timestamp;

async fn facts(ctx: &PageContext<'_>, data: &Map<String, Value>) -> Html {
    let now = ctx.node.now();
    let names = texts(data.get("policies").unwrap_or(&Value::Null));
    let paths: Vec<String> = names.iter().map(|name| format!("sys/policies/acl/{name}")).collect();
    let rights = ctx.rights(&paths.iter().map(String::as_str).collect::<Vec<_>>()).await;
    let seconds = |name: &str| data.get(name).and_then(Value::as_u64).unwrap_or(0);
    let created = Timestamp::from_secs(seconds("creation_time"));
    let shown_fields =
        ["id", "policies", "identity_policies", "ttl", "creation_time", "display_name", "expire_time", "issue_time", "creation_ttl"];
    html! {
        section.card { dl.facts {
            div { dt { "Name" } dd { (data.get("display_name").and_then(Value::as_str).unwrap_or_default()) } }
            div { dt { "Policies" } dd { ul.values { @for (name, path) in names.iter().zip(&paths) { li { @if rights.may("read", path) { (policies::link(name)) } @else { (name) } } } } } }
            div { dt { "Created" } dd { (parts::moment(&created.rfc3339())) " " span.faint { "(" (parts::span(now.since(created).as_secs())) " ago)" } } }
            div { dt { "Expires" } dd { @if seconds("ttl") == 0 { "never" } @else { "in " (parts::span(seconds("ttl"))) } } }
            @for (name, value) in data.iter().filter(|(name, value)| !shown_fields.contains(&name.as_str()) && !value.is_null()) { div { dt { (input::label(name)) } dd { (parts::value(name, value)) } } }
        } }
    }
}

/// Most accessors in one table.
const ACCESSORS_MAX: usize = 5000;

/// Shows the user's token.
///
/// # Errors
/// If the API returns an error.
pub async fn own(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    if ctx.is_sent() {
        if ctx.form.has("revoke") {
            ctx.call_api(&ApiCall::write("auth/token/revoke-self", Value::Null)).await?;
            let cookies = vec![Session::forget(ctx.request, ctx.cluster_id())];
            return Ok(ScreenOutcome::Redirect { to: "/ui/sign-in".to_owned(), message: "Your token is revoked.".to_owned(), cookies });
        }
        let response = ctx.call_api(&ApiCall::write("auth/token/renew-self", Value::Null)).await?;
        let message = format!("Your token expires in {}.", parts::span(response["auth"]["lease_duration"].as_u64().unwrap_or(0)));
        return Ok(ScreenOutcome::Redirect { to: "/ui/you".to_owned(), message, cookies: Vec::new() });
    }
    let call = ApiCall::read("auth/token/lookup-self");
    let data = ctx.data(&call.path).await?;
    let token = ctx.session.as_ref().map(|session| session.token.expose().as_str()).unwrap_or_default();
    let body = html! {
        (facts(ctx, &data).await)
        section.card { dl.facts { div { dt { "Token" } dd { (parts::masked("token", token)) } } } p.help { "For the command line: " code { "export VAULT_TOKEN=…" } } }
        form.actions method="post" {
            @if data.get("renewable") == Some(&Value::Bool(true)) { button.button type="submit" name="renew" value="yes" { "Renew" } }
            button.button.danger type="submit" name="revoke" value="yes" data-sure="This revokes your token, its child tokens and their leases. Revoke it?" { "Revoke" }
        }
    };
    Ok(Screen::new(NavSection::External, "Your token", body).call(call).into())
}

/// Shows the list of accessors, or one token.
///
/// # Errors
/// If the token does not exist, or the API returns an error.
pub async fn show(ctx: &PageContext<'_>, accessor: &str) -> Result<ScreenOutcome, ScreenError> {
    if !accessor.is_empty() {
        return one(ctx, accessor).await;
    }
    if let Some(accessor) = ctx.query.get("accessor") {
        return Ok(super::go(&at(&format!("tokens/{}", accessor.trim()))));
    }
    let rights = ctx.rights(&["auth/token/accessors/", "auth/token/create", "auth/token/lookup-accessor", "auth/token/roles/"]).await;
    let call = ApiCall::list("auth/token/accessors");
    let accessors =
        if rights.may("list", "auth/token/accessors/") { ctx.names(&ctx.paged(&call, ACCESSORS_MAX)).await? } else { Vec::new() };
    let is_empty = accessors.is_empty();
    let next_page = parts::next_page("/ui/tokens/", accessors.iter(), ACCESSORS_MAX);
    let window = Window::new(accessors, &ctx.query);
    let records = join_all(window.names.iter().map(|accessor| record(ctx, accessor))).await;
    let records: Vec<Record> = records.into_iter().flatten().collect();
    let body = html! {
        (access::tabs("Tokens"))
        @if rights.may_write("auth/token/lookup-accessor") {
            form.find method="get" role="search" {
                label.unseen for="accessor" { "Accessor" }
                input type="search" id="accessor" name="accessor" placeholder="Accessor of a token" autocomplete="off" spellcheck="false";
                button.button type="submit" { "Look up" }
            }
        }
        @if !rights.may("list", "auth/token/accessors/") { (parts::denied("list tokens")) }
        @if is_empty { p.faint { "An accessor identifies a token but does not authenticate. It is in the response that created the token, and in the audit log." } }
        @if !is_empty && rights.may_write("auth/token/lookup-accessor") { (window.show("/ui/tokens/", &ctx.query, "Tokens", &["Name", "Policies", "Created", "Expires", "Accessor"], records)) }
        (next_page)
    };
    let actions = html! { @if rights.may_write("auth/token/create") { (parts::main_button("/ui/do/create-token", "Create a token")) } };
    Ok(Screen::new(NavSection::Access, "Access", body).actions(actions).call(call).into())
}

/// Reads a token for the list. Returns `None` if it has expired since.
async fn record(ctx: &PageContext<'_>, accessor: &str) -> Option<Record> {
    let data = data_of(ctx.call_api(&ApiCall::write("auth/token/lookup-accessor", json!({ "accessor": accessor }))).await.ok()?);
    let text = |name: &str| data.get(name).and_then(Value::as_str).unwrap_or_default();
    let created = Timestamp::from_secs(data.get("creation_time").and_then(Value::as_u64).unwrap_or(0)).rfc3339();
    let name = Some(text("display_name")).filter(|name| !name.is_empty()).unwrap_or("unnamed").to_owned();
    let link = html! { a.name href=(at(&format!("tokens/{accessor}"))) { (icon(Icon::Person)) (name) } };
    let cells = vec![
        Cell { text: name, content: link },
        Cell::text(texts(data.get("policies").unwrap_or(&Value::Null)).join(", ")),
        Cell::moment(&created),
        Cell::moment(text("expire_time")),
        Cell { text: accessor.to_owned(), content: html! { code { (accessor) } } },
    ];
    Some(Record { cells, actions: html! {} })
}

async fn one(ctx: &PageContext<'_>, accessor: &str) -> Result<ScreenOutcome, ScreenError> {
    if ctx.is_sent() {
        ctx.call_api(&ApiCall::write("auth/token/revoke-accessor", json!({ "accessor": accessor }))).await?;
        return Ok(ScreenOutcome::Redirect {
            to: "/ui/tokens/".to_owned(),
            message: "The token is revoked.".to_owned(),
            cookies: Vec::new(),
        });
    }
    let call = ApiCall::write("auth/token/lookup-accessor", json!({ "accessor": accessor }));
    let data = data_of(ctx.call_api(&call).await?);
    let rights = ctx.rights(&["auth/token/revoke-accessor"]).await;
    let body = html! {
        (facts(ctx, &data).await)
        @if rights.may_write("auth/token/revoke-accessor") {
            form.below method="post" { button.button.danger type="submit" data-sure="This revokes the token, its child tokens and their leases. Revoke it?" { "Revoke" } }
        }
    };
    Ok(Screen::new(NavSection::Access, accessor, body)
        .actions(permissions::button(permissions::TOKEN, accessor))
        .breadcrumb("Access", "/ui/access/")
        .breadcrumb("Tokens", "/ui/tokens/")
        .call(call)
        .into())
}
