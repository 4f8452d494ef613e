//! List of secrets engines, and routing to their screens.

use maud::html;

use super::mounts::{self, Mount};
use super::{engine, kv};
use crate::action_form::at;
use crate::call::ApiCall;
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, Icon, StatusStyle, icon};

/// Shows the list, or the screen for `rest`.
///
/// # Errors
/// If the object does not exist, or the API returns an error.
pub async fn show(ctx: &PageContext<'_>, rest: &str) -> Result<ScreenOutcome, ScreenError> {
    if let Some(path) = ctx.query.get("path") {
        return Ok(super::go(&at(&format!("secrets/{}", path.trim().trim_start_matches('/')))));
    }
    let mut mounts = mounts::all(ctx, false).await?;
    // The system engine has its own screens.
    mounts.retain(|mount| mount.kind != "system");
    if rest.is_empty() {
        return Ok(list(ctx, &mounts).await.into());
    }
    let (mount, below) = mounts::find(&mounts, rest).ok_or(ScreenError::NotFound)?;
    let is_kv = ["kv", "generic", "cubbyhole"].contains(&mount.kind.as_str());
    if is_kv && !ctx.query.has("do") { kv::show(ctx, mount, &below).await } else { engine::show(ctx, mount, &below).await }
}

/// Renders secrets engines or auth methods as rows.
pub async fn rows(ctx: &PageContext<'_>, mounts: &[Mount], caption: &str) -> maud::Html {
    let table = if mounts.first().is_some_and(|mount| mount.is_auth) { "auth" } else { "mounts" };
    let paths: Vec<String> = mounts.iter().map(|mount| format!("sys/{table}/{}", mount.name())).collect();
    let tunes: Vec<String> = paths.iter().map(|path| format!("{path}/tune")).collect();
    let rights = ctx.rights(&paths.iter().chain(&tunes).map(String::as_str).collect::<Vec<_>>()).await;
    let rows: Vec<_> = mounts
        .iter()
        .zip(&paths)
        .map(|(mount, path)| {
            let query = format!("path={}", crate::browser::in_query(mount.name()));
            vec![
                html! { a.name href=(mount.at("")) { (icon(Icon::Engine)) (mount.name()) "/" } },
                html! { (mount.kind_shown()) @if mount.is_local { " " (parts::badge(StatusStyle::Plain, "local")) } },
                html! { @if !mount.description.is_empty() { span.faint { (mount.description) } } },
                html! { span.row-actions {
                    @if mount.kind != "cubbyhole" && rights.may_write(&format!("{path}/tune")) { a href=(format!("/ui/do/tune-{table}?{query}")) aria-label=(format!("Configure {}", mount.name())) { "Configure" } }
                    @if !mount.is_built_in() && rights.may("delete", path) { a.danger href=(format!("/ui/do/disable-{table}?{query}")) aria-label=(format!("Disable {}", mount.name())) { "Disable" } }
                } },
            ]
        })
        .collect();
    parts::table(caption, &["Path", "Type", "Description", "Actions"], &rows)
}

async fn list(ctx: &PageContext<'_>, mounts: &[Mount]) -> Screen {
    let rights = ctx.rights(&["sys/mounts/new"]).await;
    let body = html! {
        form.find method="get" action="/ui/secrets/" role="search" {
            label.unseen for="path" { "Path of a secret" }
            input type="search" id="path" name="path" placeholder="Go to a path, for example secret/team/app" autocomplete="off" spellcheck="false";
            button.button type="submit" { "Open" }
        }
        (rows(ctx, mounts, "Secrets engines").await)
    };
    let actions = html! { @if rights.may_write("sys/mounts/new") { (parts::main_button("/ui/do/enable-mounts", "Enable an engine")) } };
    Screen::new(NavSection::Secrets, "Secrets engines", body).actions(actions).call(ApiCall::read("sys/mounts"))
}
