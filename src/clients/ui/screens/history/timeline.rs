//! The timeline: the newest changes first, grouped by caller.

use coffer_types::Timestamp;
use maud::{Html, html};
use serde_json::Value;

use super::{CALLS_MAX, Caller, Page, Selection, read_page, text};
use crate::call::ApiError;
use crate::page_context::PageContext;
use crate::parts;

/// The search for earlier changes stops at this number.
const ROWS_MIN: usize = 500;
/// Changes of a caller that are visible without a click.
const ROWS_OPEN: usize = 5;

/// Reads the newest changes of the selection up to the time `before`. `first` is the first page of the complete selection. Returns the
/// changes, the newest first, and the end of the period that remains unread.
///
/// The API lists the oldest change first. So this reads periods backwards, and shortens a period that doesn't fit on one page.
pub(super) async fn newest(
    ctx: &PageContext<'_>,
    selection: &Selection,
    first: Page,
    before: Option<Timestamp>,
) -> Result<(Vec<Value>, Option<Timestamp>), ApiError> {
    if first.next.is_none() && before.is_none() {
        return Ok((first.changes.into_iter().rev().collect(), None));
    }
    let [Some(Timestamp(from)), Some(Timestamp(to))] = ["from", "to"].map(|name| Timestamp::parse_rfc3339(selection.get(name))) else {
        return Err(ApiError::because("the history has returned no period"));
    };
    let mut end = before.map_or(to, |before| before.0.clamp(from, to.max(from)));
    let mut length = end.saturating_sub(from) / 4;
    let (mut changes, mut period_changes, mut after) = (Vec::new(), Vec::new(), None);
    for _ in 0..CALLS_MAX {
        let start = end.saturating_sub(length).max(from);
        let mut period = selection.with("from", &Timestamp(start).rfc3339()).with("to", &Timestamp(end).rfc3339());
        let page = read_page(ctx, &mut period, after.take()).await?;
        if page.next.is_some() && start < end {
            length = (end - start) / 4;
            continue;
        }
        period_changes.extend(page.changes);
        after = page.next;
        if after.is_some() {
            continue;
        }
        changes.extend(period_changes.drain(..).rev());
        if start == from {
            return Ok((changes, None));
        }
        (end, length) = (start - 1, length.saturating_mul(2).max(1));
        if changes.len() >= ROWS_MIN {
            break;
        }
    }
    Ok((changes, Some(Timestamp(end))))
}

/// Renders `changes`, which begin with the newest.
pub(super) fn draw(changes: &[Value], selection: &Selection) -> Html {
    let mut groups: Vec<(_, Vec<&Value>)> = Vec::new();
    for change in changes {
        let caller = Caller::of(change);
        match groups.iter_mut().find(|(other, _)| caller.is(*other)) {
            Some((_, group)) => group.push(change),
            None => groups.push((caller, vec![change])),
        }
    }
    let callers: Vec<_> = groups.iter().map(|(caller, _)| *caller).collect();
    html! {
        @for (caller, changes) in groups {
            @let name = caller.label(&callers);
            @let (open, folded) = changes.split_at(changes.len().min(ROWS_OPEN));
            section.caller {
                h2 {
                    @if let Some(selection) = caller.select(selection) { a href=(selection.address()) title="Select this caller" { (name) } } @else { (name) }
                    " " span.faint { (parts::count(changes.len(), "change")) }
                }
                (table(&format!("Newest changes of {name}"), open, selection))
                @if !folded.is_empty() {
                    details.more { summary { (folded.len()) " earlier" } (table(&format!("Earlier changes of {name}"), folded, selection)) }
                }
            }
        }
    }
}

fn table(caption: &str, changes: &[&Value], selection: &Selection) -> Html {
    let row = |change: &&Value| {
        let time = text(change, "time");
        // An undo takes back a change of the server only at a path.
        let (narrowed, title) = match Caller::of(change).select(selection) {
            Some(narrowed) => (narrowed, "Select this caller's changes from this time on"),
            None => (selection.with("path", text(change, "path")), "Select the changes of this path from this time on"),
        };
        vec![
            html! { a href=(narrowed.with("from", time).address()) title=(title) { (parts::moment(time)) } },
            html! { (text(change, "operation")) @if change["undo"] == true { " (undo)" } },
            html! { (super::path_of(change)) },
        ]
    };
    parts::table(caption, &["Time", "Operation", "Path"], &changes.iter().map(row).collect::<Vec<_>>())
}
