//! ACL policies: read, write and delete policies, and check a token's capabilities.

use maud::html;
use serde_json::json;

use super::{mounts, permissions, policy_hints};
use crate::action_form::at;
use crate::advice;
use crate::call::{ApiCall, ApiError};
use crate::conflict;
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome, texts};
use crate::parts::{self, Icon, StatusStyle, icon};
use coffer_types::condition::Condition;

const EXAMPLE: &str = r#"# Secrets of a team: reading, listing and writing.
path "secret/data/team/*" {
  capabilities = ["create", "read", "update"]
}

path "secret/metadata/team/*" {
  capabilities = ["list", "read"]
}
"#;

fn path_of(name: &str) -> String {
    format!("sys/policies/acl/{name}")
}

/// Shows the list, one policy, or the form for a new one.
///
/// # Errors
/// If the policy does not exist, or the API returns an error.
pub async fn show(ctx: &PageContext<'_>, name: &str) -> Result<ScreenOutcome, ScreenError> {
    if !name.is_empty() {
        return one(ctx, name).await;
    }
    if ctx.query.has("new") {
        return Ok(new(ctx).await);
    }
    if ctx.query.has(permissions::TEST) {
        return Ok(permissions::show(ctx).await);
    }
    let call = ApiCall::list("sys/policies/acl");
    let (names, rights) = (ctx.names(&call).await?, ctx.rights(&["sys/policies/acl/new"]).await);
    let body = html! {
        ul.names.rows { @for name in &names { li { a href=(at(&format!("policies/{name}"))) { (icon(Icon::Key)) (name) } } } }
    };
    let actions = html! { (parts::button(&format!("{}?{}", permissions::ADDRESS, permissions::TEST), "Test permissions")) @if rights.may_write("sys/policies/acl/new") { (parts::main_button("/ui/policies/?new", "Create a policy")) } };
    Ok(Screen::new(NavSection::Policies, "Policies", body).actions(actions).call(call).into())
}

async fn save(ctx: &PageContext<'_>, name: &str, condition: Option<Condition>) -> Result<ScreenOutcome, ApiError> {
    let call = ApiCall::write(path_of(name), json!({ "policy": ctx.form.text("policy") })).only_if(condition);
    let warnings = texts(&ctx.call_api(&call).await?["warnings"]);
    let message = advice::message("Saved.".to_owned(), warnings);
    Ok(ScreenOutcome::Redirect { to: at(&format!("policies/{}", name.to_lowercase())), message, cookies: Vec::new() })
}

async fn delete(ctx: &PageContext<'_>, name: &str) -> Result<ScreenOutcome, ApiError> {
    ctx.call_api(&ApiCall::delete(path_of(name)).only_if(conflict::condition(&ctx.form))).await?;
    Ok(ScreenOutcome::Redirect { to: "/ui/policies/".to_owned(), message: format!("The policy {name} is deleted."), cookies: Vec::new() })
}

fn editor(text: &str) -> maud::Html {
    html! {
        div.field {
            label for="policy" { "Rules" }
            textarea.code.tall id="policy" name="policy" rows="18" spellcheck="false" { "\n" (text) }
            p.help { "Paths with their capabilities: create, read, update, delete, list, sudo, deny. " code { "*" } " at the end matches any suffix, " code { "+" } " for one part." }
        }
    }
}

async fn new(ctx: &PageContext<'_>) -> ScreenOutcome {
    let name = ctx.form.text("name").trim();
    let mut error = None;
    if ctx.is_sent() && name.is_empty() {
        error = Some("the policy needs a name".to_owned());
    } else if ctx.is_sent() {
        match save(ctx, name, Some(Condition::Absent)).await {
            Ok(shown) => return shown,
            Err(api_error) if api_error.is_conflict() => error = Some(conflict::EXISTS.to_owned()),
            Err(api_error) => error = Some(api_error.text()),
        }
    }
    let body = html! {
        section.card.form.wide {
            @if let Some(error) = &error { (parts::notice(StatusStyle::Bad, html! { strong { "Nothing was saved: " } (error) })) }
            form method="post" {
                div.field { label for="name" { "Name" } input type="text" id="name" name="name" value=(name) required autocomplete="off" spellcheck="false" autocapitalize="off"; }
                (editor(if ctx.is_sent() { ctx.form.text("policy") } else { EXAMPLE }))
                div.actions { button.button.main type="submit" { "Create" } a.button href="/ui/policies/" { "Cancel" } }
            }
        }
    };
    let screen = Screen::new(NavSection::Policies, "Create a policy", body).breadcrumb("Policies", "/ui/policies/");
    screen.call(ApiCall::write(path_of("NAME"), json!({ "policy": "…" }))).into()
}

async fn one(ctx: &PageContext<'_>, name: &str) -> Result<ScreenOutcome, ScreenError> {
    let path = path_of(name);
    let mut error = None;
    if ctx.is_sent() {
        let sent = if ctx.form.has("delete") { delete(ctx, name).await } else { save(ctx, name, conflict::condition(&ctx.form)).await };
        match sent {
            Ok(shown) => return Ok(shown),
            Err(api_error) => error = Some(api_error),
        }
    }
    let has_conflict = error.as_ref().is_some_and(ApiError::is_conflict);
    let (present, rights) = (ctx.tagged(&ApiCall::read(&path)).await, ctx.rights(&[&path]).await);
    let data = if has_conflict { present.data.clone().unwrap_or_default() } else { present.data.clone()? };
    let stored = data.get("policy").and_then(serde_json::Value::as_str).unwrap_or_default();
    let text = if ctx.is_sent() && ctx.form.has("policy") { ctx.form.text("policy") } else { stored };
    let hints = policy_hints::unreachable(text, &mounts::all(ctx, false).await.unwrap_or_default());
    let may_write = rights.may_write(&path) && name != "root";
    let may_delete = rights.may("delete", &path) && !["root", "default"].contains(&name);
    let effects = if may_delete { ctx.removal_effects(&path).await.join(" ") } else { String::new() };
    let body = html! {
        @if has_conflict { (present.notice(html! { pre.text tabindex="0" { "\n" (stored) } })) }
        @else if let Some(error) = &error { (parts::notice(StatusStyle::Bad, html! { strong { "Nothing was changed: " } (error.text()) })) }
        @if !hints.is_empty() {
            (parts::notice(StatusStyle::Busy, html! {
                strong { "Some rules can never match." } " The data of a KV version 2 engine is below data/, its names are below metadata/."
                ul { @for (path, better) in &hints { li { code { (path) } " → " code { (better) } } } }
            }))
        }
        @if name == "root" { (parts::notice(StatusStyle::Plain, html! { "This policy allows everything. It has no rules and cannot be changed." })) }
        @else if may_write {
            section.card.form.wide { form method="post" { (present.field(ctx, has_conflict)) (editor(text)) div.actions { button.button.main type="submit" { "Save" } } } }
        } @else { section.card { pre.text tabindex="0" { "\n" (stored) } } }
        @if may_delete {
            form.below method="post" { (present.field(ctx, has_conflict)) button.button.danger type="submit" name="delete" value="yes" data-sure=(format!("Tokens with the policy {name} lose its permissions. {effects} Delete the policy?")) { "Delete this policy" } }
        }
    };
    let way = ("Policies", "/ui/policies/");
    Ok(Screen::new(NavSection::Policies, name, body).breadcrumb(way.0, way.1).call(ApiCall::read(path)).into())
}

/// Renders a link to a policy.
pub fn link(name: &str) -> maud::Html {
    html! { a href=(at(&format!("policies/{name}"))) { (name) } }
}
