//! Group screen: members and policies.

use maud::{Html, html};
use serde_json::{Map, Value, json};

use super::{ENTITIES, GROUPS, IdentityList, aliases, facts, form, text};
use crate::call::{ApiCall, ApiError};
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome, texts};
use crate::parts::{self, StatusStyle};

const ALIAS: &str = "identity/group-alias";

/// API fields with a group's members, and the list that each refers to.
const MEMBERS: [(&str, &IdentityList); 2] = [("member_entity_ids", &ENTITIES), ("member_group_ids", &GROUPS)];

/// Adds or removes a member. The API expects the complete list.
async fn change(ctx: &PageContext<'_>, path: &str, data: &Map<String, Value>) -> Result<(), ApiError> {
    let member_kind = ctx.form.text("what");
    let (field, kind_info) =
        MEMBERS.iter().find(|(field, _)| *field == member_kind).ok_or_else(|| ApiError::because("unknown member type"))?;
    let mut ids = texts(data.get(*field).unwrap_or(&Value::Null));
    match ctx.form.get("remove") {
        Some(gone) => ids.retain(|id| id != gone),
        None => ids.push(kind_info.called(ctx, ctx.form.text("name")).await?),
    }
    ctx.call_api(&ApiCall::write(path, json!({ *field: ids }))).await.map(drop)
}

/// Shows a group, or changes its members.
///
/// # Errors
/// If the group does not exist, or the API returns an error.
pub async fn show(ctx: &PageContext<'_>, id: &str) -> Result<ScreenOutcome, ScreenError> {
    let path = GROUPS.api(id);
    let data = ctx.data(&path).await?;
    let mut error_text = None;
    if ctx.is_sent() {
        match change(ctx, &path, &data).await {
            Ok(()) => return Ok(super::go(&GROUPS.at(id))),
            Err(error) => error_text = Some(error.text()),
        }
    }
    let name = text(&data, "name");
    let is_external = text(&data, "type") == "external";
    let rights = ctx.rights(&[&path, ALIAS]).await;
    let may_change = rights.may_write(&path) && !is_external;
    let ids = |field: &str| texts(data.get(field).unwrap_or(&Value::Null));
    let mut members: Vec<Vec<Html>> = Vec::new();
    for (field, kind_info) in MEMBERS {
        for (id, link) in kind_info.named(ctx, &ids(field)).await {
            let remove = html! {
                @if may_change { form method="post" { input type="hidden" name="what" value=(field); button.quiet type="submit" name="remove" value=(id) aria-label=(format!("Remove {id}")) { "Remove" } } }
            };
            members.push(vec![link, html! { (kind_info.kind) }, remove]);
        }
    }
    let parents = GROUPS.named(ctx, &ids("parent_group_ids")).await;
    let alias: Vec<Value> = data.get("alias").filter(|alias| alias["id"].is_string()).cloned().into_iter().collect();
    let may_alias = rights.may_write(ALIAS);
    let body = html! {
        @if let Some(error_text) = error_text { (parts::notice(StatusStyle::Bad, html! { (error_text) })) }
        (facts(&data, &["id", "type", "policies", "metadata", "creation_time", "last_update_time"]))
        (parts::card("Members", html! {
            @if members.is_empty() { p.faint { "The group has no members." } } @else { (parts::table("Members", &["Name", "Type", "Actions"], &members)) }
            @if may_change {
                form.find method="post" {
                    label.unseen for="name" { "Name of the new member" }
                    input type="text" id="name" name="name" placeholder="Name" required autocomplete="off" spellcheck="false";
                    label.unseen for="what" { "Type of the member" }
                    select id="what" name="what" { @for (field, kind_info) in MEMBERS { option value=(field) { (kind_info.kind) } } }
                    button.button type="submit" { "Add" }
                }
            }
        }))
        @if is_external {
            (parts::card("Group alias", html! {
                (aliases(&alias, "groupalias", id, may_alias))
                @if alias.is_empty() && may_alias { div.actions { (parts::button(&form("create-groupalias", &[("canonical_id", id)]), "Map an external group")) } }
            }))
        }
        @if !parents.is_empty() { (parts::card("Parent groups", html! { ul.links { @for (_, group) in &parents { li { (group) } } } })) }
        @if rights.may("delete", &path) { div.actions { (parts::danger_button(&form("delete-group", &[("id", id), ("called", name)]), "Delete")) } }
    };
    let actions = html! { @if rights.may_write(&path) { (parts::main_button(&form("change-group", &[("id", id)]), "Change")) } };
    let screen = Screen::new(NavSection::Access, name, body).breadcrumb("Access", "/ui/access/").breadcrumb("Groups", "/ui/groups/");
    Ok(screen.actions(actions).call(ApiCall::read(path)).into())
}
