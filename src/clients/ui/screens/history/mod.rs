//! History: a timeline of changes, the difference between two times, and undo. No page shows a value.

mod timeline;
mod undo;

use std::collections::BTreeMap;

use coffer_types::Timestamp;
use coffer_types::limits::PAGE_NAMES_MAX;
use maud::{Html, html};
use serde_json::{Value, json};

use crate::browser::{FormData, url};
use crate::call::{ApiCall, ApiError};
use crate::page_context::{NavSection, PageContext, PathCapabilities, Screen, ScreenError, ScreenOutcome, texts};
use crate::parts::{self, StatusStyle};

pub const ADDRESS: &str = "/ui/history/";
pub const HISTORY: &str = "sys/history";
const CONFIG: &str = "sys/config/history";
const UNDO: &str = coffer_types::undo::SHARED_PATH;
/// Most API calls for one page.
const CALLS_MAX: usize = 200;

/// Fields that select changes, with their labels and examples.
const CRITERIA: [(&str, &str, &str); 5] = [
    ("from", "From", "-1h, or 14:06 in UTC"),
    ("to", "To", "now"),
    ("path", "Path", "secret/app"),
    ("accessor", "Token accessor", ""),
    ("entity_id", "Entity ID", ""),
];

#[derive(Clone)]
struct Selection(BTreeMap<&'static str, String>);

impl Selection {
    fn read(form: &FormData) -> Self {
        let fields = CRITERIA.iter().map(|(name, ..)| (*name, form.text(name).trim().to_owned()));
        Self(fields.filter(|(_, value)| !value.is_empty()).collect())
    }

    fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// Takes the exact times of a response, because an age would move.
    fn fix_times(&mut self, page: &Value) {
        self.0.extend(["from", "to"].map(|name| (name, text(page, name).to_owned())));
    }

    fn with(&self, name: &'static str, value: &str) -> Self {
        let mut selection = self.clone();
        selection.0.insert(name, value.to_owned());
        selection
    }

    fn without(&self, name: &str) -> Self {
        let mut selection = self.clone();
        selection.0.remove(name);
        selection
    }

    fn address(&self) -> String {
        url(ADDRESS, &self.0.iter().map(|(name, value)| (*name, value.as_str())).collect::<Vec<_>>())
    }

    fn hidden_fields(&self) -> Html {
        html! { @for (name, value) in &self.0 { input type="hidden" name=(name) value=(value); } }
    }
}

/// Author of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Caller<'c> {
    name: &'c str,
    /// Field and value that select the caller; `None` for the server, and for a token without entity and accessor.
    criterion: Option<(&'static str, &'c str)>,
}

impl<'c> Caller<'c> {
    const SERVER: Self = Self { name: "the server", criterion: None };

    /// An application may log in again for each write, so its entity comes first.
    fn of(change: &'c Value) -> Self {
        let criterion = ["entity_id", "accessor"].into_iter().map(|field| (field, text(change, field))).find(|(_, id)| !id.is_empty());
        match text(change, "display_name") {
            "" => Self { criterion, name: criterion.map_or(Self::SERVER.name, |(_, id)| id) },
            name => Self { name, criterion },
        }
    }

    /// Reports whether both have one entity or token, which may have several names.
    fn is(self, other: Self) -> bool {
        self == other || self.criterion.is_some() && self.criterion == other.criterion
    }

    /// Returns the name, with the start of the id if another one of `callers` has that name too.
    fn label(self, callers: &[Self]) -> String {
        match self.criterion.filter(|_| callers.iter().any(|other| other.name == self.name && !other.is(self))) {
            Some((_, id)) => format!("{} ({})", self.name, id.chars().take(8).collect::<String>()),
            None => self.name.to_owned(),
        }
    }

    /// Narrows `selection` to this caller; `None` if no criterion selects the caller.
    fn select(self, selection: &Selection) -> Option<Selection> {
        self.criterion.map(|(field, id)| selection.with(field, id))
    }
}

/// Returns the path of a change or an object, by name if it has one.
fn path_of(object: &Value) -> &str {
    object["name_path"].as_str().unwrap_or_else(|| text(object, "path"))
}

fn text<'v>(value: &'v Value, field: &str) -> &'v str {
    value[field].as_str().unwrap_or_default()
}

fn failure(error: &ApiError) -> Html {
    parts::notice(StatusStyle::Bad, html! { (error.text_with_path()) })
}

/// Shows the history, or turns it on, or undoes changes.
///
/// # Errors
/// If the history can't be turned on.
pub async fn show(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    if ctx.is_sent() && ctx.form.has("enable") {
        ctx.call_api(&ApiCall::write(CONFIG, json!({"retention": "72h"}))).await?;
        return Ok(ScreenOutcome::Redirect { to: ADDRESS.to_owned(), message: "The history is on.".to_owned(), cookies: Vec::new() });
    }
    if ctx.is_sent() {
        return Ok(undo::show(ctx).await.into());
    }
    let rights = ctx.rights(&[HISTORY, CONFIG, UNDO]).await;
    let content = if !rights.may("read", HISTORY) {
        parts::denied("read the history")
    } else if rights.may("read", CONFIG) && ctx.data(CONFIG).await.is_ok_and(|config| config.get("retention") == Some(&json!(0))) {
        let offer = html! { form method="post" { button.button type="submit" name="enable" value="yes" { "Keep 72 hours" } } };
        parts::empty(
            "The history is off",
            "With a history, overwritten and deleted data remains for a time, and an accident can be undone.",
            rights.may_write(CONFIG).then_some(offer),
        )
    } else {
        let selection = Selection::read(&ctx.query);
        html! { (filter(&selection)) (changes(ctx, selection, rights.may_write(UNDO)).await.unwrap_or_else(|error| failure(&error))) }
    };
    Ok(Screen::new(NavSection::History, "History", content).into())
}

/// Renders the link to the changes at and below `path`, if the user may read them.
pub fn button(rights: &PathCapabilities, path: &str) -> Html {
    html! { @if rights.may("read", HISTORY) { a.button href=(url(ADDRESS, &[("path", path)])) aria-label=(format!("History of {path}")) { "History" } } }
}

fn filter(selection: &Selection) -> Html {
    html! {
        section.card {
            form method="get" action=(ADDRESS) {
                div.criteria {
                    @for (name, label, example) in CRITERIA {
                        div.field { label for=(name) { (label) } input type="text" id=(name) name=(name) value=(selection.get(name)) placeholder=(example); }
                    }
                }
                div.actions {
                    button.button type="submit" { "Show the timeline" }
                    button.button type="submit" name="difference" value="yes" { "Show the difference" }
                }
            }
        }
    }
}

/// One response of the API: changes, the oldest first.
struct Page {
    changes: Vec<Value>,
    gaps: Vec<String>,
    next: Option<String>,
}

async fn read_page(ctx: &PageContext<'_>, selection: &mut Selection, after: Option<String>) -> Result<Page, ApiError> {
    let fields = selection.0.clone().into_iter().chain(after.map(|after| ("after", after)));
    let call = fields.fold(ApiCall::read(HISTORY), |call, (name, value)| call.with(name, value));
    let page = ctx.call_api(&call.with("limit", PAGE_NAMES_MAX.to_string())).await?["data"].take();
    selection.fix_times(&page);
    let changes = page["changes"].as_array().cloned().unwrap_or_default();
    Ok(Page { changes, gaps: texts(&page["gaps"]), next: page["next"].as_str().map(str::to_owned) })
}

/// Reads the pages that follow `first`, and returns all changes as one page.
async fn read_rest(ctx: &PageContext<'_>, selection: &mut Selection, mut first: Page) -> Result<Page, ApiError> {
    for _ in 0..CALLS_MAX {
        let Some(after) = first.next.take() else { break };
        let page = read_page(ctx, selection, Some(after)).await?;
        first.changes.extend(page.changes);
        first.next = page.next;
    }
    Ok(first)
}

async fn changes(ctx: &PageContext<'_>, mut selection: Selection, may_undo: bool) -> Result<Html, ApiError> {
    let is_difference = ctx.query.has("difference");
    let [has_start, has_end] = ["from", "to"].map(|name| !selection.get(name).is_empty());
    let mut first = read_page(ctx, &mut selection, None).await?;
    let mut gaps = std::mem::take(&mut first.gaps);
    let (changes, earlier) = if is_difference {
        let all = read_rest(ctx, &mut selection, first).await?;
        gaps.extend(all.next.map(|_| "The difference lacks the newest changes. Choose a shorter period.".to_owned()));
        (all.changes, None)
    } else {
        timeline::newest(ctx, &selection, first, Timestamp::parse_rfc3339(ctx.query.text("before"))).await?
    };
    // A caller may still be writing, so links end only at a time that the user has chosen.
    let linked = if has_end { selection.clone() } else { selection.without("to") };
    Ok(html! {
        @for gap in gaps { (parts::notice(StatusStyle::Busy, html! { (gap) })) }
        p.faint { "From " (parts::moment(selection.get("from"))) " to " (parts::moment(selection.get("to"))) "." }
        @if changes.is_empty() && earlier.is_none() { (parts::empty("No changes", "No change that you may read matches.", None)) }
        @else if is_difference { (difference(&changes)) }
        @else { (timeline::draw(&changes, &linked)) }
        form.actions method="post" action=(ADDRESS) {
            (selection.hidden_fields())
            @if let Some(end) = earlier { (parts::button(&selection.with("before", &end.rfc3339()).address(), "Earlier changes")) }
            @if may_undo && has_start && !changes.is_empty() { button.button type="submit" { "Preview an undo" } }
        }
    })
}

/// Shows the net effect of the changes on each object.
fn difference(changes: &[Value]) -> Html {
    let mut operations: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for change in changes {
        operations.entry(path_of(change)).or_default().push(text(change, "operation"));
    }
    let row = |(path, operations): (&str, Vec<&str>)| {
        let effect = match operations[..] {
            ["create", .., "delete"] => return None,
            ["create", ..] => parts::badge(StatusStyle::Good, "added"),
            [.., "delete"] => parts::badge(StatusStyle::Bad, "removed"),
            _ => parts::badge(StatusStyle::Busy, "written"),
        };
        Some(vec![html! { (path) }, effect, html! { (operations.len()) }])
    };
    parts::table("Difference", &["Path", "Effect", "Changes"], &operations.into_iter().filter_map(row).collect::<Vec<_>>())
}
