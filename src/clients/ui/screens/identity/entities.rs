//! Entity screen: aliases, policies, and whether the entity is enabled.

use maud::html;
use serde_json::{Value, json};

use super::{ENTITIES, GROUPS, aliases, facts, form, text};
use crate::call::ApiCall;
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome, texts};
use crate::parts::{self, StatusStyle};
use crate::screens::permissions;

const ALIAS: &str = "identity/entity-alias";
const NO_KEY: &str = "identity/mfa/method/totp/admin-destroy";

/// Shows an entity, or enables or disables it.
///
/// # Errors
/// If the entity does not exist, or the API returns an error.
pub async fn show(ctx: &PageContext<'_>, id: &str) -> Result<ScreenOutcome, ScreenError> {
    let path = ENTITIES.api(id);
    if let Some(disabled) = ctx.form.get("disabled") {
        ctx.call_api(&ApiCall::write(&path, json!({ "disabled": disabled == "yes" }))).await?;
        let message = if disabled == "yes" {
            "The entity is disabled: its tokens are rejected, and it cannot log in."
        } else {
            "The entity is enabled and can log in again."
        };
        return Ok(ScreenOutcome::Redirect { to: ENTITIES.at(id), message: message.to_owned(), cookies: Vec::new() });
    }
    let call = ApiCall::read(&path);
    let data = ctx.data(&path).await?;
    // A merged entity is shown as the entity that it was merged into.
    let (id, name) = (text(&data, "id"), text(&data, "name"));
    let rights = ctx.rights(&[&path, ALIAS, NO_KEY]).await;
    let is_disabled = data.get("disabled") == Some(&Value::Bool(true));
    let groups = GROUPS.named(ctx, &texts(data.get("group_ids").unwrap_or(&Value::Null))).await;
    let all_aliases = data.get("aliases").and_then(Value::as_array).cloned().unwrap_or_default();
    let body = html! {
        p { @if is_disabled { (parts::badge(StatusStyle::Bad, "Disabled")) } @else { (parts::badge(StatusStyle::Good, "May log in")) } }
        (facts(&data, &["id", "policies", "metadata", "merged_entity_ids", "creation_time", "last_update_time"]))
        (parts::card("Aliases", html! {
            (aliases(&all_aliases, "alias", id, rights.may_write(ALIAS)))
            @if rights.may_write(ALIAS) { div.actions { (parts::button(&form("create-alias", &[("canonical_id", id)]), "Add an alias")) } }
        }))
        (parts::card("Groups", html! {
            @if groups.is_empty() { p.faint { "Not in any group." } }
            ul.links { @for (_, group) in &groups { li { (group) } } }
        }))
        div.actions {
            @if rights.may_write(&path) {
                form method="post" { button.button.danger[!is_disabled] type="submit" name="disabled" value=(if is_disabled { "no" } else { "yes" }) { (if is_disabled { "Enable" } else { "Disable" }) } }
            }
            @if rights.may_write(NO_KEY) { (parts::button(&form("reset-factor", &[("entity_id", id)]), "Remove the second factor")) }
            @if rights.may("delete", &path) { (parts::danger_button(&form("delete-entity", &[("id", id), ("called", name)]), "Delete")) }
        }
    };
    let actions = html! { (permissions::button(permissions::ENTITY, name)) @if rights.may_write(&path) { (parts::main_button(&form("change-entity", &[("id", id)]), "Change")) } };
    Ok(Screen::new(NavSection::Access, name, body)
        .breadcrumb("Access", "/ui/access/")
        .breadcrumb("Entities", "/ui/entities/")
        .actions(actions)
        .call(call)
        .into())
}
