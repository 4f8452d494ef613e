//! Generic screens for engines without their own: lists, objects and a form for each endpoint, generated from the endpoint table. New
//! engines need no code here.

mod plugin;
mod table;

use maud::{Html, html};
use serde_json::Map;

use self::table::{Captures, EndpointAction, EndpointIndex, example, matched, names};
use super::mounts::Mount;
use super::tasks;
use crate::action_form::{ActionForm, fill, imperative};
use crate::browser::url;
use crate::call::{ApiCall, ApiError};
use crate::conflict::{self, Tagged};
use crate::input::{self, Input, InputKind};
use crate::page_context::{NavSection, PageContext, PathCapabilities, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, Icon, StatusStyle, icon};
use crate::policy_paths::PolicyPaths;
use coffer_sdk::Operation;

/// Maximum number of names shown in one folder.
const NAMES_MAX: usize = 200;
/// Maximum number of fields in a form that are not collapsed.
const FIELDS_MAX: usize = 6;

/// Path below a mount.
struct EnginePath<'p> {
    mount: &'p Mount,
    table: EndpointIndex,
    path: &'p str,
    /// Values of the path's placeholders.
    captures: Captures,
}

/// Shows the object at `path` below `mount`, or a form for one of its endpoints.
///
/// # Errors
/// If the object does not exist, or the API returns an error.
pub async fn show(ctx: &PageContext<'_>, mount: Mount, path: &str) -> Result<ScreenOutcome, ScreenError> {
    if let Some(outcome) = tasks::show(ctx, &mount, path).await? {
        return Ok(outcome);
    }
    let path = path.trim_end_matches('/');
    let table = EndpointIndex(ctx.node.lines(&mount.kind, mount.is_auth, &mount.version));
    if table.0.is_empty() && !mount.is_built_in() {
        return Ok(plugin::help(ctx, &mount).await.into());
    }
    let captures = table.0.iter().find_map(|(route, _)| matched(route.pattern, path)).unwrap_or_default();
    let engine_path = EnginePath { mount: &mount, table, path, captures };
    match ctx.query.get("do") {
        Some(pattern) => engine_path.form(ctx, pattern).await,
        None if path.is_empty() || engine_path.table.has(path) => Ok(engine_path.screen(ctx).await?.into()),
        None => Err(ScreenError::NotFound),
    }
}

impl EnginePath<'_> {
    /// Returns the API path for a path below the mount.
    fn api(&self, below: &str) -> String {
        format!("{}{below}", self.mount.path)
    }

    /// Renders the data at the path.
    async fn stored(&self, ctx: &PageContext<'_>) -> Result<Html, ApiError> {
        let data = match ctx.data(&self.api(self.path)).await {
            // A policy can allow writing but not reading.
            Err(error) if error.status == 403 => return Ok(html! {}),
            // Settings don't exist until they are written, and this page has the form for that. Some engines return 400 with a reason.
            Err(error) if self.captures.is_empty() && [400, 404].contains(&error.status) => {
                let text = if error.status == 404 { "Nothing is configured here yet.".to_owned() } else { error.text() };
                return Ok(parts::notice(StatusStyle::Plain, html! { (text) }));
            }
            data => data?,
        };
        Ok(html! {
            section.card { dl.facts { @for (name, value) in &data { div { dt { (input::label(name)) } dd { (parts::value(name, value)) } } } } }
        })
    }

    async fn screen(&self, ctx: &PageContext<'_>) -> Result<Screen, ApiError> {
        let reads = self.table.0.iter().any(|(route, _)| matched(route.pattern, self.path).is_some() && self.table.reads(route.pattern));
        let stored = if reads {
            self.stored(ctx).await?
        } else {
            html! {}
        };
        let is_shown =
            |action: &EndpointAction| reads && action.operation == Operation::Read && matched(action.pattern, self.path).is_some();
        let (mut actions, mut makes) = (self.table.actions(self.path, &self.captures), self.table.makes());
        actions.retain(|action| !is_shown(action));
        let path_of = |action: &EndpointAction| self.api(&example(action.pattern, &self.captures));
        let paths: Vec<String> = actions.iter().chain(&makes).map(path_of).collect();
        let rights = ctx.rights(&paths.iter().map(String::as_str).collect::<Vec<_>>()).await;
        actions.retain(|action| may(&rights, action.operation, &path_of(action)));
        makes.retain(|action| may(&rights, action.operation, &path_of(action)));

        let mut folders = Vec::new();
        for (pattern, at) in self.table.folders(self.path, &self.captures) {
            // A policy can allow the use of an engine but not listing.
            if let Ok(names) = ctx.names(&ApiCall::list(self.api(&at))).await {
                folders.push(self.folder(pattern, &at, &names, &makes));
            }
        }
        let named = if self.path.is_empty() { self.named_in_policies(ctx).await } else { Vec::new() };
        let body = html! {
            (stored)
            @if parts::is_empty(&stored) && folders.is_empty() && actions.is_empty() && named.is_empty() { (parts::denied("list or change anything here")) }
            @if !named.is_empty() {
                (parts::card("Paths in your policies", html! { ul.names { @for path in &named { li { a href=(self.mount.at(path)) { (icon(Icon::Key)) (path) } } } } }))
            }
            @for folder in &folders { (folder) }
            (self.list_of(&actions))
        };
        let name = self.path.rsplit('/').next().filter(|name| !name.is_empty());
        let title = name.map_or_else(|| format!("{}/", self.mount.name()), str::to_owned);
        let table = if self.mount.is_auth { "auth" } else { "mounts" };
        let call = if reads { self.api(self.path) } else { format!("sys/{table}/{}", self.mount.name()) };
        Ok(Screen { way: self.way(self.path), ..Screen::new(self.area(), title, body) }.call(ApiCall::read(call)))
    }

    /// Returns the paths below the mount that the user's policies name and allow to read or write.
    async fn named_in_policies(&self, ctx: &PageContext<'_>) -> Vec<String> {
        let exact = PolicyPaths::read(ctx).await.unwrap_or_default().exact;
        let below = |path: &str| path.strip_prefix(&self.mount.path).filter(|below| self.table.has(below)).map(str::to_owned);
        let paths: Vec<&str> = exact.iter().map(String::as_str).filter(|path| below(path).is_some()).take(NAMES_MAX).collect();
        let rights = ctx.rights(&paths).await;
        paths.into_iter().filter(|path| rights.may("read", path) || rights.may_write(path)).filter_map(below).collect()
    }

    fn area(&self) -> NavSection {
        if self.mount.is_auth { NavSection::Access } else { NavSection::Secrets }
    }

    /// Returns the breadcrumbs to `path`: each parent that has a page.
    fn way(&self, path: &str) -> Vec<(String, String)> {
        let top = if self.mount.is_auth { ("Access", "/ui/access/") } else { ("Secrets engines", "/ui/secrets/") };
        let mut way = vec![(top.0.to_owned(), top.1.to_owned())];
        if !path.is_empty() {
            way.push((self.mount.name().to_owned(), self.mount.at("")));
        }
        let pages = path.match_indices('/').map(|(end, _)| &path[..end]).filter(|part| self.table.has(part));
        way.extend(pages.map(|part| (part.rsplit('/').next().unwrap_or_default().to_owned(), self.mount.at(part))));
        way
    }

    fn folder(&self, pattern: &str, at: &str, names: &[String], makes: &[EndpointAction]) -> Html {
        let item = self.table.0.iter().filter(|(route, _)| route.pattern == pattern).find_map(|(route, _)| self.table.items(route));
        let new = makes.iter().find(|action| Some(action.pattern) == item);
        html! {
            section.card {
                div.heading {
                    h2 { (input::label(&at.replace('/', " "))) }
                    @if let Some(new) = new { div.actions { (parts::main_button(&format!("{}&new", self.link(new, &Vec::new(), at)), "New")) } }
                }
                @if names.is_empty() { p.faint { "No entries yet." } }
                ul.names {
                    @for name in names.iter().take(NAMES_MAX) {
                        li { @if item.is_some() { a href=(self.mount.at(&format!("{at}/{name}"))) { (icon(Icon::Key)) (name) } } @else { (name) } }
                    }
                }
                @if names.len() > NAMES_MAX { p.faint { "The first " (NAMES_MAX) " of " (names.len()) "." } }
            }
        }
    }

    /// Returns the address of the form for an action.
    fn link(&self, action: &EndpointAction, captures: &Captures, from: &str) -> String {
        let mut query = vec![("do", action.pattern), ("op", action.operation.name()), ("from", from)];
        query.extend(captures.iter().map(|(name, value)| (name.as_str(), value.as_str())));
        url(&format!("/ui/{}/{}/", if self.mount.is_auth { "access" } else { "secrets" }, self.mount.name()), &query)
    }

    fn list_of(&self, actions: &[EndpointAction]) -> Html {
        // Read endpoints have a page. Those outside of the object, such as `backup/:name`, are requests that the object may not support.
        let page = |action: &EndpointAction| {
            let path =
                fill(action.pattern, &self.captures).filter(|_| action.operation == Operation::Read && self.table.reads(action.pattern));
            let path = path.filter(|path| path.starts_with(self.path));
            path.map_or_else(|| self.link(action, &self.captures, self.path), |path| self.mount.at(&path))
        };
        // Collapse actions with the same help text, such as one endpoint for each setting.
        let is_rare = |action: &&EndpointAction| actions.iter().filter(|other| other.help == action.help).count() > 2;
        let (rarely_used, usual): (Vec<&EndpointAction>, Vec<&EndpointAction>) = actions.iter().partition(is_rare);
        let list = |actions: &[&EndpointAction]| {
            html! {
                ul.deeds {
                    @for action in actions {
                        li { a.danger[action.operation == Operation::Delete] href=(page(action)) { (imperative(action.help)) } code { (action.operation.name()) " " (action.pattern) } }
                    }
                }
            }
        };
        html! {
            @if !actions.is_empty() {
                section.card {
                    h2 { @if self.captures.is_empty() { "Actions of this engine" } @else { "Actions" } }
                    (list(&usual))
                    @if !rarely_used.is_empty() { details.more { summary { "More" } (list(&rarely_used)) } }
                }
            }
        }
    }

    /// Renders the form of one endpoint.
    async fn form(&self, ctx: &PageContext<'_>, pattern: &str) -> Result<ScreenOutcome, ScreenError> {
        let operation_name = ctx.query.text("op");
        let line = self.table.0.iter().find_map(|(route, fields)| {
            let operation = route.operations.iter().find(|operation| route.pattern == pattern && operation.name() == operation_name)?;
            Some((*route, *fields, *operation))
        });
        let (route, fields, operation) = line.ok_or(ScreenError::NotFound)?;
        let captures: Captures = names(pattern).filter_map(|name| Some((name.to_owned(), ctx.query.get(name)?.to_owned()))).collect();
        let is_delete = operation == Operation::Delete;
        let has_object = matches!(operation, Operation::Update | Operation::Patch) && self.table.reads(pattern);
        let (stored, tag) = match fill(pattern, &captures) {
            _ if has_object && ctx.query.has("new") => (Map::new(), conflict::ABSENT.to_owned()),
            Some(path) if has_object => {
                let Tagged { data, tag } = ctx.tagged(&ApiCall::read(self.api(&path))).await;
                (data.unwrap_or_default(), tag)
            }
            _ => Default::default(),
        };
        let captured = names(pattern).map(|name| {
            let input = Input::new(name.to_owned(), input::label(name), InputKind::Line).value(ctx.query.text(name)).in_path();
            if (is_delete || !stored.is_empty()) && !input.value.is_empty() { input.fixed() } else { input }
        });
        let with_stored = |input: Input| match stored.get(input.name.as_ref()) {
            Some(value) if !value.is_null() => {
                let text = Input::text_of(&input.kind, value);
                input.stored(text)
            }
            _ => input,
        };
        let mut taken = if is_delete { Vec::new() } else { input::of_fields(fields) };
        // Schemas start with the most important fields.
        if taken.len() > FIELDS_MAX {
            taken.iter_mut().skip(FIELDS_MAX).for_each(|input| input.is_rare = true);
        }
        let from = ctx.query.text("from");
        let back = if is_delete { from.rsplit_once('/').map_or("", |(folder, _)| folder) } else { from };
        let title = imperative(route.help);
        let act = ActionForm {
            outcome: String::new(),
            objection: String::new(),
            title: title.clone(),
            about: captures.last().map(|(_, name)| format!("This applies to {name}.")).unwrap_or_default(),
            done: String::new(),
            next: String::new(),
            area: self.area(),
            method: match operation {
                Operation::Read => "GET",
                Operation::Patch => "PATCH",
                Operation::Delete => "DELETE",
                _ => "POST",
            },
            base: self.mount.path.clone(),
            pattern: route.pattern.into(),
            inputs: captured.chain(taken.into_iter().map(with_stored)).chain([conflict::input(&tag)]).collect(),
            button: match operation {
                Operation::Read => "Read".to_owned(),
                Operation::Delete => "Delete".to_owned(),
                _ if changes_existing(&title) => "Save".to_owned(),
                _ => title.split(' ').next().unwrap_or_default().to_owned(),
            },
            is_quiet: false,
            is_danger: is_delete,
            has_preview: false,
            confirm: is_delete.then(|| captures.last().map(|(_, value)| value.clone())).flatten(),
            then: "",
            way: self.way(&format!("{back}/")),
        };
        act.show(ctx).await
    }
}

/// Reports whether a form with this title may change an object that exists.
fn changes_existing(title: &str) -> bool {
    let starts = ["Change ", "Update ", "Configure ", "Set "];
    let alternatives = [" or change ", " or update ", " or replace "];
    starts.iter().any(|start| title.starts_with(start)) || alternatives.iter().any(|verb| title.contains(verb))
}

/// Reports whether the user may run `operation` on `path`.
pub fn may(rights: &PathCapabilities, operation: Operation, path: &str) -> bool {
    match operation {
        Operation::Create | Operation::Update => rights.may_write(path),
        other => rights.may(other.name(), path),
    }
}
