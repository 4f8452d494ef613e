//! Lists of objects with the facts that people look for, and the page of one object.

use std::collections::BTreeSet;

use futures::future::join_all;
use maud::{Html, html};
use serde_json::Value;

use super::offers::lists_of;
use super::{ALL_CALLS, TaskScreen, Values, facts, name_in, template};
use crate::call::ApiCall;
use crate::input;
use crate::page_context::{Screen, ScreenError, ScreenOutcome, data_of, texts};
use crate::parts;
use crate::policy_paths::PolicyNames;
use crate::record_table::{Cell, READS_MAX, Record, Window};
use crate::screens::permissions;
use coffer_sdk::task_page::{Column, List};
use coffer_types::Timestamp;

/// Maximum number of names to list.
const NAMES_MAX: usize = 5000;
const EXCERPT_ROWS: usize = 5;

/// Returns the text of a value for filtering and sorting.
fn text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(", "),
        other => other.to_string(),
    }
}

fn cell(field: &str, value: &Value) -> Cell {
    match value {
        Value::String(text) if Timestamp::parse_rfc3339(text).is_some() => Cell::moment(text),
        value => Cell { text: text(value), content: parts::value(field, value) },
    }
}

fn headings(list: &List, columns: &[Column]) -> Vec<&'static str> {
    [list.title].into_iter().chain(columns.iter().map(|(_, label)| *label)).collect()
}

/// Returns the name of an object for people.
pub(super) fn label_of(list: &List, name: &str, object: &Values) -> String {
    object.get(list.name).map(text).filter(|text| !text.is_empty()).unwrap_or_else(|| name.to_owned())
}

impl TaskScreen<'_> {
    fn item_path(&self, list: &List, name: &str) -> Option<String> {
        template::path(list.item, "", &Values::from_iter([("name".to_owned(), name.into())]))
    }

    /// Reads an object with its derived fields. Returns an empty object if the user may not read it.
    pub(super) async fn object(&self, list: &List, name: &str, info: Option<&Value>) -> Values {
        let mut object = match self.item_path(list, name) {
            Some(path) if !list.columns.is_empty() || !list.name.is_empty() => {
                self.ctx.data(&format!("{}{path}", self.mount.path)).await.unwrap_or_default()
            }
            _ => Values::new(),
        };
        if let Some(Value::Object(info)) = info {
            object.extend(info.clone());
        }
        (list.derive)(&mut object);
        object
    }

    /// Renders a list.
    pub(super) async fn list(&self, list: &List) -> Result<Html, ScreenError> {
        let call = ApiCall::list(format!("{}{}", self.mount.path, list.path)).with("limit", NAMES_MAX.to_string());
        let data = match self.ctx.call_api(&call).await {
            Ok(response) => data_of(response),
            Err(error) if error.status == 404 => Values::new(),
            Err(error) if error.status == 403 => return Ok(self.without_listing(list).await),
            Err(error) => return Err(error.into()),
        };
        let names = texts(data.get("keys").unwrap_or(&Value::Null));
        if names.is_empty() {
            return Ok(html! { section.card { h2 { (list.title) } p.faint { (list.empty) } } });
        }
        let is_cut = names.len() == NAMES_MAX;
        Ok(html! {
            (self.table(list, names, data.get("key_info").unwrap_or(&Value::Null), 1).await)
            @if is_cut { p.help { "Only the first " (NAMES_MAX) " entries are listed." } }
        })
    }

    /// Renders the objects with the lowest `rank`.
    pub(super) async fn excerpt(
        &self,
        title: &str,
        list: &List,
        rank: fn(&Values, Timestamp) -> Option<Timestamp>,
    ) -> Result<Html, ScreenError> {
        let call = ApiCall::list(format!("{}{}", self.mount.path, list.path)).with("limit", (READS_MAX + 1).to_string());
        let response = match self.ctx.call_api(&call).await {
            Ok(response) => response,
            Err(error) if matches!(error.status, 403 | 404) => return Ok(html! {}),
            Err(error) => return Err(error.into()),
        };
        let names = texts(&response["data"]["keys"]);
        // A ranking of some objects would pass for one of all.
        if names.len() > READS_MAX {
            return Ok(parts::card(
                title,
                html! { p.faint { "Not shown for more than " (READS_MAX) " " (list.title.to_lowercase()) "s." } },
            ));
        }
        let objects = join_all(names.iter().map(|name| self.object(list, name, response["data"]["key_info"].get(name)))).await;
        let now = self.ctx.node.now();
        let mut ranked = Vec::from_iter(names.iter().zip(&objects).filter_map(|(name, object)| Some((rank(object, now)?, name, object))));
        ranked.sort_by_key(|(rank, ..)| *rank);
        let row = |(_, name, object): (_, &String, _)| {
            Vec::from_iter(self.cells(list, list.columns, name, object).into_iter().map(|cell| cell.content))
        };
        let rows = Vec::from_iter(ranked.into_iter().take(EXCERPT_ROWS).map(row));
        Ok(html! { @if !rows.is_empty() { h2 { (title) } (parts::table(title, &headings(list, list.columns), &rows)) } })
    }

    fn cells(&self, list: &List, columns: &[Column], name: &str, object: &Values) -> Vec<Cell> {
        let label = label_of(list, name, object);
        let link = match self.item_path(list, name) {
            Some(path) => html! { a.name href=(self.mount.at(&path)) { (label) } },
            None => html! { (label) },
        };
        let rest = columns.iter().map(|(field, _)| cell(field, object.get(*field).unwrap_or(&Value::Null)));
        [Cell { text: label, content: link }].into_iter().chain(rest).collect()
    }

    /// Renders a list for a user who may not list: the objects that their policies name, and a field for names that wildcards allow.
    async fn without_listing(&self, list: &List) -> Html {
        let PolicyNames { complete, examples } = self.policy_names(list.tasks);
        let item = format!("{}{}", self.mount.path, list.item);
        let readable = self.policy_paths.names(std::slice::from_ref(&item)).complete;
        let items: Vec<String> = readable.iter().map(|name| item.replace("{name}", name)).collect();
        let item_rights = self.ctx.rights(&items.iter().map(String::as_str).collect::<Vec<_>>()).await;
        let readable = readable.into_iter().zip(&items).filter(|(_, path)| item_rights.may("read", path)).map(|(name, _)| name).collect();
        let rights = self.rights(list.tasks, &complete.iter().chain(&examples).map(String::as_str).collect::<Vec<_>>()).await;
        let names =
            &complete.into_iter().filter(|name| !self.allowed(list.tasks, name, &rights).is_empty()).collect::<BTreeSet<_>>() | &readable;
        let tasks: Vec<_> = list
            .tasks
            .iter()
            .filter_map(|id| self.task(id))
            .filter(|task| examples.iter().any(|name| self.is_allowed(task, name, &rights)))
            .collect();
        let noun = list.title.to_lowercase();
        html! {
            @if names.is_empty() { (parts::denied(&format!("list {noun}s"))) } @else {
                p.help { "You don't have permission to list all " (noun) "s. Your policies name these:" }
                (self.table(list, names.into_iter().collect(), &Value::Null, list.tasks.len()).await)
            }
            @if !tasks.is_empty() {
                form.find.by-name method="get" action=(self.mount.at("")) {
                    label for="name" { (list.title) }
                    input type="text" id="name" name="name" required autocomplete="off" autocapitalize="off" spellcheck="false";
                    @for task in tasks { button.button.danger[task.is_danger] type="submit" name="task" value=(task.id) { (task.title) } }
                }
            }
        }
    }

    /// Renders the objects `names`. `infos` has fields from the listing. Each row offers the first `tasks_max` tasks that its object
    /// supports, but only the list's main task may be one that deletes.
    async fn table(&self, list: &List, names: Vec<String>, infos: &Value, tasks_max: usize) -> Html {
        let window = Window::new(names, &self.ctx.query);
        let names = &window.names;
        let objects = join_all(names.iter().map(|name| self.object(list, name, infos.get(name)))).await;
        let row_tasks = |name: &str, object: &Values| {
            let fits = |id: &&str| list.tasks.first() == Some(id) || self.task(id).is_some_and(|task| !task.is_danger);
            self.supported(list, name, object).into_iter().filter(fits).take(tasks_max).collect::<Vec<_>>()
        };
        let ids: BTreeSet<&str> = names.iter().zip(&objects).flat_map(|(name, object)| row_tasks(name, object)).collect();
        let rights = self.rights(&Vec::from_iter(ids), &names.iter().map(String::as_str).collect::<Vec<_>>()).await;
        // Without permission to read the objects, all columns would be empty.
        let columns = if objects.iter().all(Values::is_empty) { &[] } else { list.columns };
        let records = names.iter().zip(&objects).map(|(name, object)| Record {
            cells: self.cells(list, columns, name, object),
            actions: self.buttons(&row_tasks(name, object), name, &rights, true),
        });
        window.show(&self.base(), &self.ctx.query, list.title, &headings(list, columns), records.collect())
    }

    /// Shows the object at `path`. Returns `None` if no list has objects there.
    ///
    /// # Errors
    /// If the object does not exist.
    pub(super) async fn item(&self, path: &str) -> Result<Option<ScreenOutcome>, ScreenError> {
        let in_tab = |tab| lists_of(tab).find_map(|list| Some((tab, list, name_in(list.item, path)?)));
        let found = self.page.tabs.iter().find_map(in_tab);
        let Some((tab, list, name)) = found else { return Ok(None) };
        let call = ApiCall::read(format!("{}{path}", self.mount.path));
        let (mut object, may_read) = match self.ctx.call_api(&call).await {
            // A policy can allow the use of an object but not reading it.
            Err(error) if error.status == 403 => (Values::new(), false),
            response => (data_of(response?), true),
        };
        (list.derive)(&mut object);
        let rights = self.rights(list.tasks, &[name]).await;
        let certificate = object.get("certificate");
        let has = |columns: &[Column], field: &str| columns.iter().any(|(column, _)| *column == field);
        let is_in_section = |field: &str| list.sections.iter().any(|(_, columns)| has(columns, field));
        let main_columns = Vec::from_iter(list.columns.iter().copied().filter(|(field, _)| !is_in_section(field)));
        let is_shown = |field: &str| field == list.name || field == "certificate" || has(list.columns, field) || is_in_section(field);
        let rest: Vec<_> = object.iter().filter(|(field, value)| !is_shown(field) && !value.is_null()).collect();
        let body = html! {
            @if let Some(certificate) = certificate { section.card { (parts::value("certificate", certificate)) } }
            section.card {
                @if !may_read { (parts::denied(&format!("read this {}", list.title.to_lowercase()))) }
                (facts(&main_columns, &object, parts::value))
                @if !rest.is_empty() {
                    details.more open[list.columns.is_empty()] {
                        summary { "All settings" }
                        dl.facts { @for (field, value) in rest { div { dt { (input::label(field)) } dd { (parts::value(field, value)) } } } }
                    }
                }
            }
            @for (title, columns) in list.sections.iter().filter(|_| may_read) {
                @let is_set = object.keys().any(|field| has(columns, field));
                (parts::card(title, html! { @if is_set { (facts(columns, &object, parts::value)) } @else { p.faint { "Not set up." } } }))
            }
            div.actions {
                @if self.mount.is_auth && ["token_policies", "policies"].iter().any(|field| object.contains_key(*field)) {
                    (permissions::button(&format!("{}{}", self.mount.path, path.strip_suffix(name).unwrap_or_default().trim_end_matches('/')), name))
                }
                a href=(format!("{}?{ALL_CALLS}", self.mount.at(path))) { "All API calls" }
            }
        };
        let buttons = self.buttons(&self.supported(list, name, &object), name, &rights, false);
        let screen = Screen::new(self.area(), label_of(list, name, &object), body).actions(buttons).call(call);
        let screen = self.breadcrumbs(screen).breadcrumb(self.mount.name(), self.mount.at("")).breadcrumb(tab.title, self.tab_address(tab));
        Ok(Some(screen.into()))
    }
}
