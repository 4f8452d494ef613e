//! Lists of objects with the facts that people look for, and the page of one object.

use futures::future::join_all;
use maud::{Markup, html};
use serde_json::Value;

use super::{ALL_CALLS, TaskScreen, Values, facts, template};
use crate::call::ApiCall;
use crate::input;
use crate::page_context::{Screen, ScreenError, ScreenOutcome, data_of, texts};
use crate::parts;
use crate::record_table::{Cell, Record, Window};
use crate::screens::permissions;
use coffer_sdk::task_page::{Block, List};
use coffer_types::Timestamp;

/// Maximum number of names to list.
const NAMES_MAX: usize = 5000;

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

impl TaskScreen<'_> {
    fn item_path(&self, list: &List, name: &str) -> Option<String> {
        template::path(list.item, "", &Values::from_iter([("name".to_owned(), name.into())]))
    }

    /// Reads an object with its derived fields. Returns an empty object if the user may not read it.
    async fn object(&self, list: &List, name: &str, info: Option<&Value>) -> Values {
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
    pub(super) async fn list(&self, list: &List) -> Result<Markup, ScreenError> {
        let call = ApiCall::list(format!("{}{}", self.mount.path, list.path)).with("limit", NAMES_MAX.to_string());
        let data = match self.ctx.call_api(&call).await {
            Ok(response) => data_of(response),
            Err(error) if error.status == 404 => Values::new(),
            Err(error) if error.status == 403 => {
                return Ok(parts::notice(parts::StatusStyle::Plain, html! { "You don't have permission to list them." }));
            }
            Err(error) => return Err(error.into()),
        };
        let names = texts(data.get("keys").unwrap_or(&Value::Null));
        if names.is_empty() {
            return Ok(html! { section.card { h2 { (list.title) } p.faint { (list.empty) } } });
        }
        let is_cut = names.len() == NAMES_MAX;
        let window = Window::new(names, &self.ctx.query);
        let names = &window.names;
        let infos = data.get("key_info").cloned().unwrap_or_default();
        let objects = join_all(names.iter().map(|name| self.object(list, name, infos.get(name)))).await;
        let main_task = &list.tasks[..list.tasks.len().min(1)];
        let rights = self.rights(main_task, &names.iter().map(String::as_str).collect::<Vec<_>>()).await;
        let records = names.iter().zip(&objects).map(|(name, object)| {
            let label = object.get(list.name).map(text).filter(|text| !text.is_empty()).unwrap_or_else(|| name.clone());
            let link = match self.item_path(list, name) {
                Some(path) => html! { a.name href=(self.mount.at(&path)) { (label) } },
                None => html! { (label) },
            };
            let first = Cell { text: label, content: link };
            let rest = list.columns.iter().map(|(field, _)| cell(field, object.get(*field).unwrap_or(&Value::Null)));
            Record { cells: [first].into_iter().chain(rest).collect(), actions: self.buttons(main_task, name, &rights, true) }
        });
        let headings: Vec<&str> = [list.title].into_iter().chain(list.columns.iter().map(|(_, label)| *label)).collect();
        Ok(html! {
            (window.show(&self.base(), &self.ctx.query, list.title, &headings, records.collect()))
            @if is_cut { p.help { "Only the first " (NAMES_MAX) " entries are listed." } }
        })
    }

    /// Shows the object at `path`. Returns `None` if no list has objects there.
    ///
    /// # Errors
    /// If the object does not exist.
    pub(super) async fn item(&self, path: &str) -> Result<Option<ScreenOutcome>, ScreenError> {
        let path = path.trim_end_matches('/');
        let lists = self.page.tabs.iter().flat_map(|tab| tab.blocks.iter().map(move |block| (tab, block)));
        let found = lists.filter_map(|(tab, block)| if let Block::List(list) = block { Some((tab, list)) } else { None }).find_map(
            |(tab, list)| {
                let (before, after) = list.item.split_once("{name}")?;
                let name = path.strip_prefix(before)?.strip_suffix(after)?;
                (!name.is_empty() && !name.contains('/')).then_some((tab, list, name))
            },
        );
        let Some((tab, list, name)) = found else { return Ok(None) };
        let call = ApiCall::read(format!("{}{path}", self.mount.path));
        let mut object = match self.ctx.call_api(&call).await {
            // A policy can allow the use of an object but not reading it.
            Err(error) if error.status == 403 => Values::new(),
            response => data_of(response?),
        };
        (list.derive)(&mut object);
        let rights = self.rights(list.tasks, &[name]).await;
        let is_shown = |field: &str| field == list.name || list.columns.iter().any(|(column, _)| *column == field);
        let rest: Vec<_> = object.iter().filter(|(field, value)| !is_shown(field) && !value.is_null()).collect();
        let body = html! {
            section.card {
                (facts(list.columns, &object, parts::value))
                @if !rest.is_empty() {
                    details.more open[list.columns.is_empty()] {
                        summary { "All settings" }
                        dl.facts { @for (field, value) in rest { div { dt { (input::label(field)) } dd { (parts::value(field, value)) } } } }
                    }
                }
            }
            div.actions {
                @if self.mount.is_auth && ["token_policies", "policies"].iter().any(|field| object.contains_key(*field)) {
                    (permissions::button(&format!("{}{}", self.mount.path, path.strip_suffix(name).unwrap_or_default().trim_end_matches('/')), name))
                }
                a href=(format!("{}?{ALL_CALLS}", self.mount.at(path))) { "All API calls" }
            }
        };
        let title = object.get(list.name).map(text).filter(|text| !text.is_empty()).unwrap_or_else(|| name.to_owned());
        let screen = Screen::new(self.area(), title, body).actions(self.buttons(list.tasks, name, &rights, false)).call(call);
        let screen = self.breadcrumbs(screen).breadcrumb(self.mount.name(), self.mount.at("")).breadcrumb(tab.title, self.tab_address(tab));
        Ok(Some(screen.into()))
    }
}
