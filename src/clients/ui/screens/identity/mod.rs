//! Identity: entities, groups and second factors. This module contains the lists; the forms are generated from the fields that `identity/`
//! declares (`actions::identity`).

mod entities;
mod factors;
mod groups;
pub mod oidc;

use std::collections::BTreeSet;

use futures::future::join_all;
use maud::{Html, html};
use serde_json::{Map, Value, json};

pub use self::factors::show as factors;
use super::{access, go};
use crate::action_form::at;
use crate::browser::url;
use crate::call::{ApiCall, ApiError};
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, Icon, StatusStyle, icon};

/// Maximum number of rows in a list.
const ROWS_MAX: usize = 200;
/// Maximum number of ids for which one screen looks up names.
const LOOKUPS_MAX: usize = 50;

/// List of entities or groups.
pub struct IdentityList {
    /// Name in the API path.
    pub kind: &'static str,
    /// Title of the list, and its address.
    title: &'static str,
    page: &'static str,
    about: &'static str,
}

pub const ENTITIES: IdentityList = IdentityList {
    kind: "entity",
    title: "Entities",
    page: "entities",
    about: "An entity represents a user across all auth methods. Its policies apply to all of its logins.",
};
pub const GROUPS: IdentityList = IdentityList {
    kind: "group",
    title: "Groups",
    page: "groups",
    about: "A group's policies apply to all of its members. An auth method manages the members of external groups.",
};

impl IdentityList {
    /// Returns the address of an object's screen.
    pub fn at(&self, id: &str) -> String {
        at(&format!("{}/{id}", self.page))
    }
    /// Returns the API path of an object.
    fn api(&self, id: &str) -> String {
        format!("identity/{}/id/{id}", self.kind)
    }

    /// Looks up the id of an object by its name. An entity is also found by the name with which its user signs in.
    async fn called(&self, ctx: &PageContext<'_>, name: &str) -> Result<String, ApiError> {
        let name = name.trim();
        match ctx.data(&format!("identity/{}/name/{name}", self.kind)).await {
            Ok(object) => Ok(text(&object, "id").to_owned()),
            Err(error) if error.status == 404 && self.kind == ENTITIES.kind => entity_of_alias(ctx, name).await,
            Err(error) if error.status == 404 => Err(ApiError::because(format!("no {} has the name {name}", self.kind))),
            Err(error) => Err(error),
        }
    }

    /// Returns links to the objects with these `ids`. Labels are names, as far as the user may read them.
    async fn named(&self, ctx: &PageContext<'_>, ids: &[String]) -> Vec<(String, Html)> {
        let read = join_all(ids.iter().take(LOOKUPS_MAX).map(|id| async { ctx.data(&self.api(id)).await.unwrap_or_default() })).await;
        let names = read.iter().map(|data| text(data, "name")).chain(std::iter::repeat(""));
        let links = ids.iter().zip(names).map(|(id, name)| {
            let name = if name.is_empty() { id } else { name };
            (id.clone(), html! { a href=(self.at(id)) { (name) } })
        });
        links.collect()
    }
}

fn text<'d>(data: &'d Map<String, Value>, name: &str) -> &'d str {
    data.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// Lists ids with their details, sorted by name. Returns an empty list if there are none.
async fn all(ctx: &PageContext<'_>, path: &str) -> Result<Vec<(String, Map<String, Value>)>, ApiError> {
    entries(ctx, &ApiCall::list(path)).await
}

async fn entries(ctx: &PageContext<'_>, call: &ApiCall) -> Result<Vec<(String, Map<String, Value>)>, ApiError> {
    let response = match ctx.call_api(call).await {
        Err(error) if error.status == 404 && error.errors.is_empty() => Value::Null,
        response => response?,
    };
    let about = response["data"]["key_info"].as_object().into_iter().flatten();
    let mut entries: Vec<_> = about.map(|(id, about)| (id.clone(), about.as_object().cloned().unwrap_or_default())).collect();
    entries.sort_by(|a, b| text(&a.1, "name").cmp(text(&b.1, "name")));
    Ok(entries)
}

/// Returns the address of a form in `actions::identity`.
fn form(id: &str, query: &[(&str, &str)]) -> String {
    url(&format!("/ui/do/{id}"), query)
}

/// Shows the list, or the object that `id` names.
///
/// # Errors
/// If the object does not exist, or the API returns an error.
pub async fn show(ctx: &PageContext<'_>, objects: &IdentityList, id: &str) -> Result<ScreenOutcome, ScreenError> {
    match (id, objects.kind) {
        ("", _) => {}
        (id, "entity") => return entities::show(ctx, id).await,
        (id, _) => return groups::show(ctx, id).await,
    }
    let mut error_text = None;
    if let Some(name) = ctx.query.get("name") {
        match objects.called(ctx, name).await {
            Ok(id) => return Ok(go(&objects.at(&id))),
            Err(error) => error_text = Some(error.text()),
        }
    }
    let (folder, makes) = (format!("identity/{}/id/", objects.kind), format!("identity/{}", objects.kind));
    let rights = ctx.rights(&[&folder, &makes]).await;
    let may_list = rights.may("list", &folder);
    let call = ApiCall::list(folder.trim_end_matches('/'));
    let entries = if may_list { entries(ctx, &ctx.paged(&call, ROWS_MAX)).await? } else { Vec::new() };
    let body = html! {
        (access::tabs(objects.title))
        @if let Some(error_text) = error_text { (parts::notice(StatusStyle::Bad, html! { (error_text) })) }
        form.find method="get" role="search" {
            label.unseen for="name" { "Name" }
            input type="search" id="name" name="name" placeholder="Name" autocomplete="off" spellcheck="false";
            button.button type="submit" { "Open" }
        }
        p.faint { @if may_list { (objects.about) } @else { "You don't have permission to list them. Enter a name to open one." } }
        ul.names.rows {
            @for (id, about) in &entries {
                li { a href=(objects.at(id)) { (icon(Icon::Person)) span { (text(about, "name")) " " span.faint { (summary(about)) } } } }
            }
        }
        (parts::next_page(&objects.at(""), entries.iter().map(|(id, _)| id), ROWS_MAX))
    };
    let new = if objects.kind == "entity" { "Create an entity" } else { "Create a group" };
    let actions = html! { @if rights.may_write(&makes) { (parts::main_button(&form(&format!("create-{}", objects.kind), &[]), new)) } };
    Ok(Screen::new(NavSection::Access, "Access", body).actions(actions).call(call).into())
}

/// Returns details that distinguish objects with similar names.
fn summary(about: &Map<String, Value>) -> String {
    let alias =
        |alias: &Value| format!("{} at {}", alias["name"].as_str().unwrap_or_default(), alias["mount_path"].as_str().unwrap_or_default());
    let mut message: Vec<String> = about.get("aliases").and_then(Value::as_array).into_iter().flatten().map(alias).collect();
    message.extend(about.get("alias").filter(|one| one.is_object()).map(alias));
    if let Some(members) = about.get("num_member_entities").and_then(Value::as_u64) {
        message.push(parts::count(usize::try_from(members).unwrap_or(usize::MAX), "member"));
    }
    message.join(", ")
}

/// Renders aliases as rows, with their actions.
fn aliases(aliases: &[Value], kind: &str, of: &str, may_change: bool) -> Html {
    let rows: Vec<Vec<Html>> = aliases
        .iter()
        .map(|alias| {
            let [id, name, path] = ["id", "name", "mount_path"].map(|field| alias[field].as_str().unwrap_or_default());
            let to = |what: &str| form(&format!("{what}-{kind}"), &[("id", id), ("canonical_id", of), ("called", name)]);
            vec![
                html! { (name) },
                html! { (path) },
                html! { span.row-actions { @if may_change {
                    a href=(to("change")) aria-label=(format!("Change {name}")) { "Change" }
                    a.danger href=(to("delete")) aria-label=(format!("Delete {name}")) { "Delete" }
                } } },
            ]
        })
        .collect();
    html! { @if !rows.is_empty() { (parts::table("Aliases", &["Login name", "Auth method", "Actions"], &rows)) } @else { p.faint { "None: no login maps to this object." } } }
}

/// Renders the response fields that the screen does not show elsewhere.
fn facts(data: &Map<String, Value>, links: &[&str]) -> Html {
    html! {
        section.card { dl.facts {
            @for name in links { @if let Some(value) = data.get(*name) { div { dt { (crate::input::label(name)) } dd { (parts::value(name, value)) } } } }
        } }
    }
}

async fn entity_of_alias(ctx: &PageContext<'_>, name: &str) -> Result<String, ApiError> {
    let methods = Value::Object(ctx.data("sys/internal/ui/mounts").await?);
    let mut ids = BTreeSet::new();
    for accessor in methods["auth"].as_object().into_iter().flatten().filter_map(|(_, method)| method["accessor"].as_str()) {
        let lookup = ApiCall::write("identity/lookup/entity", json!({ "alias_name": name, "alias_mount_accessor": accessor }));
        ids.extend(ctx.call_api(&lookup).await?["data"]["id"].as_str().map(str::to_owned));
    }
    match (ids.pop_first(), ids.is_empty()) {
        (Some(id), true) => Ok(id),
        (Some(_), false) => Err(ApiError::because(format!("several users sign in as {name}: enter the name of the entity"))),
        (None, _) => Err(ApiError::because(format!("no entity or user has the name {name}. A user gets an entity at the first sign-in"))),
    }
}
