//! Task pages: tabs, lists and forms that engines declare ([`TaskPage`]). Everything else stays in the generic screens of `engine`.

mod form;
mod list;
mod offers;
mod outcome;
mod template;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use maud::{Html, html};
use serde_json::{Map, Value};

use super::identity::oidc;
use super::mounts::Mount;
use crate::browser::url;
use crate::call::ApiCall;
use crate::namespace;
use crate::page_context::{NavSection, PageContext, PathCapabilities, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};
use crate::policy_paths::PolicyPaths;
use coffer_sdk::task_page::{Block, Column, Tab, Task, TaskPage};

/// Query parameter of the generic list of API calls.
pub const ALL_CALLS: &str = "api";

/// Values for placeholders.
type Values = Map<String, Value>;

/// Task page of a mount.
struct TaskScreen<'s> {
    ctx: &'s PageContext<'s>,
    mount: &'s Mount,
    page: &'static TaskPage,
    policy_paths: PolicyPaths,
}

/// Returns the task page of a mount's kind.
pub fn page_of(ctx: &PageContext<'_>, mount: &Mount) -> Option<&'static TaskPage> {
    if mount.kind == "identity" {
        return Some(&oidc::PAGE);
    }
    ctx.node.kinds().into_iter().find(|kind| kind.name == mount.kind && kind.is_auth == mount.is_auth)?.page
}

/// Shows the screen at `path` below the mount. Returns `None` if the page declares none: then the generic screen is shown.
///
/// # Errors
/// If the object does not exist, or the API returns an error.
pub async fn show(ctx: &PageContext<'_>, mount: &Mount, path: &str) -> Result<Option<ScreenOutcome>, ScreenError> {
    let Some(page) = page_of(ctx, mount).filter(|_| !ctx.query.has("do") && !ctx.query.has(ALL_CALLS)) else { return Ok(None) };
    let screen = TaskScreen { ctx, mount, page, policy_paths: PolicyPaths::read(ctx).await.unwrap_or_default() };
    if let Some(id) = ctx.query.get("task") {
        let task = screen.task(id).ok_or(ScreenError::NotFound)?;
        return Ok(Some(screen.form(task).await));
    }
    if path.is_empty() {
        return Ok(Some(screen.tab().await?.into()));
    }
    let path = path.trim_end_matches('/');
    Ok(screen.item(path).await?.or_else(|| screen.task_at(path)))
}

/// Returns the value of `{name}` if `path` matches `template`.
fn name_in<'p>(template: &str, path: &'p str) -> Option<&'p str> {
    let (before, after) = template.split_once("{name}")?;
    path.strip_prefix(before)?.strip_suffix(after).filter(|name| !name.is_empty() && !name.contains('/'))
}

/// Returns the address of a tab: its title in lower case.
fn slug(title: &str) -> String {
    title.to_lowercase().replace(' ', "-")
}

/// Returns the ids of all tasks that a tab offers.
fn tasks_of(tab: &Tab) -> impl Iterator<Item = &'static str> {
    let of_block = |block: &Block| match block {
        Block::List(list) => list.tasks.to_vec(),
        Block::Settings { task, .. } => vec![*task],
        Block::Address { .. } | Block::Excerpt { .. } => Vec::new(),
    };
    tab.tasks.iter().copied().chain(tab.blocks.iter().flat_map(of_block))
}

impl TaskScreen<'_> {
    fn task(&self, id: &str) -> Option<&'static Task> {
        self.page.tasks.iter().find(|task| task.id == id)
    }

    fn area(&self) -> NavSection {
        if self.mount.is_auth { NavSection::Access } else { NavSection::Secrets }
    }

    /// Returns values for placeholders: the mount, and the parameters of the page's address.
    fn known(&self) -> Values {
        let mut values: Values = self.ctx.query.iter().map(|(name, value)| (name.to_owned(), value.into())).collect();
        values.insert("mount".to_owned(), self.mount.path.trim_end_matches('/').into());
        values.insert("mount_name".to_owned(), self.mount.name().into());
        values.insert("namespace".to_owned(), self.ctx.namespace.as_str().into());
        let name = if self.ctx.namespace.is_empty() { "" } else { namespace::name(&self.ctx.namespace) };
        let sign_in = url("/ui/sign-in", &[("with", &self.mount.kind), ("mount", self.mount.name()), (namespace::PARAMETER, name)]);
        values.insert("sign_in".to_owned(), sign_in.into());
        values.insert("origin".to_owned(), self.ctx.request.header("origin").unwrap_or_default().into());
        values
    }

    fn tab_address(&self, tab: &Tab) -> String {
        let is_first = self.page.tabs.first().is_some_and(|first| first.title == tab.title);
        let slug = if is_first { String::new() } else { slug(tab.title) };
        url(&self.base(), &[("tab", &slug)])
    }

    /// Returns the address of the page, not encoded.
    fn base(&self) -> String {
        format!("/ui/{}/{}/", if self.mount.is_auth { "access" } else { "secrets" }, self.mount.name())
    }

    /// Returns the address to return to after a task: the tab that offers it.
    fn home_of(&self, task: &Task) -> String {
        if self.page.start.as_ref().is_some_and(|start| start.task == task.id || start.others.contains(&task.id)) {
            return self.mount.at("");
        }
        let tab = self.page.tabs.iter().find(|tab| tasks_of(tab).any(|id| id == task.id));
        tab.map_or_else(|| self.mount.at(""), |tab| self.tab_address(tab))
    }

    /// Redirects from an API path, such as `creds/ro`, to the task that calls it.
    fn task_at(&self, path: &str) -> Option<ScreenOutcome> {
        let mut tasks = self.page.tasks.iter().filter(|task| !task.results.is_empty());
        let (task, name) = tasks.find_map(|task| Some((task, name_in(task.calls.last()?.path, path)?)))?;
        Some(super::go(&url(&self.base(), &[("task", task.id), ("name", name)])))
    }

    /// Renders buttons for the tasks that the user may run. Tasks without input run at once.
    fn buttons(&self, ids: &[&str], name: &str, rights: &PathCapabilities, is_in_row: bool) -> Html {
        let tasks = self.allowed(ids, name, rights).into_iter();
        html! {
            @for (at, task) in tasks.enumerate() {
                @let to = url(&self.base(), &[("task", task.id), ("name", name)]);
                @let label = if name.is_empty() { task.title.to_owned() } else { format!("{} {name}", task.title) };
                @if task.inputs.is_empty() && task.choices.is_empty() && !task.is_danger {
                    form method="post" action=(to) { button.button.main[!is_in_row && at == 0].quiet[is_in_row] type="submit" aria-label=[is_in_row.then_some(&label)] { (task.title) } }
                } @else {
                    a.button[!is_in_row].main[!is_in_row && at == 0 && !task.is_danger].danger[task.is_danger] href=(to) aria-label=[is_in_row.then_some(&label)] { (task.title) }
                }
            }
        }
    }

    /// Renders the links to the tabs and to the generic list of API calls.
    fn tabs(&self, usable: &[&Tab], current: &str) -> Html {
        let tabs = usable.iter().map(|tab| (tab.title, self.tab_address(tab), tab.title == current));
        let all = ("All API calls", format!("{}?{ALL_CALLS}", self.mount.at("")), false);
        parts::tabs(self.page.title, &tabs.chain([all]).collect::<Vec<_>>())
    }

    fn breadcrumbs(&self, screen: Screen) -> Screen {
        let top = if self.mount.is_auth { ("Access", "/ui/access/") } else { ("Secrets engines", "/ui/secrets/") };
        screen.breadcrumb(top.0, top.1)
    }

    /// Reports whether the engine is not set up yet.
    async fn is_new(&self) -> bool {
        let Some(start) = &self.page.start else { return false };
        let path = format!("{}{}", self.mount.path, start.path);
        match self.ctx.names(&ApiCall::list(&path)).await {
            // Settings cannot be listed.
            Err(error) if error.status == 405 => match self.ctx.data(&path).await {
                Ok(settings) => settings.is_empty() || settings.get(start.field).is_some_and(|value| value == ""),
                Err(error) => [400, 404].contains(&error.status),
            },
            names => names.is_ok_and(|names| names.is_empty()),
        }
    }

    async fn tab(&self) -> Result<Screen, ScreenError> {
        let title = if self.mount.is_built_in() { self.page.title.to_owned() } else { format!("{}/", self.mount.name()) };
        let slug_given = self.ctx.query.text("tab");
        if slug_given.is_empty() && self.is_new().await {
            let body = self.start().await;
            return Ok(self.breadcrumbs(Screen::new(self.area(), title, body)));
        }
        let rights = self.page_rights().await;
        let usable = self.usable_tabs(&rights);
        let tab = match (slug_given, usable.first()) {
            ("", Some(first)) => first,
            ("", None) => {
                let body = html! { (self.tabs(&usable, "")) (parts::denied("see or change anything on this page")) };
                return Ok(self.breadcrumbs(Screen::new(self.area(), title, body)));
            }
            (given, _) => self.page.tabs.iter().find(|tab| slug(tab.title) == given).ok_or(ScreenError::NotFound)?,
        };
        let mut blocks = Vec::new();
        for block in tab.blocks {
            blocks.push(self.block(block, &rights).await?);
        }
        let body = html! {
            (self.tabs(&usable, tab.title))
            @if !tab.about.is_empty() { p.lead.faint { (tab.about) } }
            @for block in &blocks { (block) }
        };
        let screen = Screen::new(self.area(), title, body).actions(self.buttons(tab.tasks, "", &rights, false));
        Ok(self.breadcrumbs(screen))
    }

    async fn block(&self, block: &Block, rights: &PathCapabilities) -> Result<Html, ScreenError> {
        match block {
            Block::List(list) => self.list(list).await,
            Block::Excerpt { title, list, rank } => self.excerpt(title, list, *rank).await,
            Block::Settings { title, path, fields, task } => {
                let data = self.ctx.data(&format!("{}{path}", self.mount.path)).await;
                Ok(html! {
                    section.card {
                        div.heading { h2 { (title) } div.actions { (self.buttons(&[task], "", rights, false)) } }
                        @if data.as_ref().is_err_and(|error| error.status == 403) { (parts::denied("read these settings")) }
                        (facts(fields, &data.unwrap_or_default(), parts::value))
                    }
                })
            }
            Block::Address { title, about, url } => {
                let mut values = self.known();
                values.insert("address".to_owned(), "".into());
                let below = template::value(url, &values).unwrap_or_default();
                let host = self.ctx.request.header("host").unwrap_or_default();
                let scheme = if self.ctx.request.is_encrypted() { "https" } else { "http" };
                Ok(html! {
                    section.card {
                        h2 { (title) }
                        p.help { (about) }
                        // A script replaces the origin: behind a reverse proxy only the browser has it.
                        div.address data-value { code data-text { span data-origin { (scheme) "://" (host) } (below.as_str().unwrap_or_default()) } (parts::copy_button(&format!("Copy {title}"))) }
                    }
                })
            }
        }
    }

    /// Renders the first task of a new mount.
    async fn start(&self) -> Html {
        let Some((start, task)) = self.page.start.as_ref().and_then(|start| Some((start, self.task(start.task)?))) else { return html! {} };
        let rights = self.rights(&[&[start.task], start.others].concat(), &[""]).await;
        let mut blocks = Vec::new();
        for block in start.blocks {
            blocks.push(self.block(block, &rights).await.unwrap_or_default());
        }
        html! {
            @for block in &blocks { (block) }
            @if self.is_allowed(task, "", &rights) { (self.first_form(task).await) }
            @else { (parts::notice(StatusStyle::Plain, html! { "This engine is not set up yet, and you don't have permission to do it." })) }
            div.actions.below { (self.buttons(start.others, "", &rights, true)) a href=(format!("{}?{ALL_CALLS}", self.mount.at(""))) { "All API calls" } }
        }
    }
}

/// Renders fields of an object with their labels.
fn facts(columns: &[Column], data: &Values, render: fn(&str, &Value) -> Html) -> Html {
    let shown = |field: &str| match field.strip_prefix("base64:") {
        Some(field) => {
            let text = data.get(field).and_then(Value::as_str).and_then(|text| STANDARD.decode(text).ok());
            // Binary data stays encoded.
            let text = text.and_then(|bytes| String::from_utf8(bytes).ok()).map(Value::from);
            Some(render(field, text.as_ref().or(data.get(field))?))
        }
        None => Some(render(field, data.get(field)?)),
    };
    let rows = columns.iter().filter_map(|(field, label)| Some((*label, shown(field)?)));
    parts::facts(&rows.collect::<Vec<_>>())
}
