//! Auth methods. The screens for their users and roles are generated from the field schema.

use maud::{Html, html};

use super::{engine, mounts, secrets};
use crate::call::ApiCall;
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome};
use crate::parts;

/// Renders the tabs of this section.
pub fn tabs(current: &str) -> Html {
    let items = [
        ("Auth methods", "/ui/access/"),
        ("Entities", "/ui/entities/"),
        ("Groups", "/ui/groups/"),
        ("Second factors", "/ui/factors/"),
        ("OIDC provider", "/ui/secrets/identity/"),
        ("Tokens", "/ui/tokens/"),
        ("Leases", "/ui/leases/"),
        ("Jobs", "/ui/jobs/"),
        ("Approvals", "/ui/approvals/"),
        ("Namespaces", "/ui/namespaces/"),
    ];
    parts::tabs("Access", &items.map(|(text, to)| (text, to.to_owned(), text == current)))
}

/// Shows the list of auth methods, or the screen for `rest`.
///
/// # Errors
/// If the object does not exist, or the API returns an error.
pub async fn show(ctx: &PageContext<'_>, rest: &str) -> Result<ScreenOutcome, ScreenError> {
    let mounts = mounts::all(ctx, true).await?;
    if !rest.is_empty() {
        let (mount, below) = mounts::find(&mounts, rest).ok_or(ScreenError::NotFound)?;
        return if mount.kind == "token" { Ok(super::go("/ui/tokens/")) } else { engine::show(ctx, mount, &below).await };
    }
    let rights = ctx.rights(&["sys/auth/new"]).await;
    let body = html! { (tabs("Auth methods")) @if mounts.is_empty() { (parts::denied("use any auth method")) } @else { (secrets::rows(ctx, &mounts, "Auth methods").await) } };
    let actions = html! { @if rights.may_write("sys/auth/new") { (parts::main_button("/ui/do/enable-auth", "Enable an auth method")) } };
    Ok(Screen::new(NavSection::Access, "Access", body).actions(actions).call(ApiCall::read("sys/auth")).into())
}
