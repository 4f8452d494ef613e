//! The timeline: the newest changes first, grouped by caller.

use coffer_types::Timestamp;
use maud::{Markup, html};
use serde_json::Value;

use super::{CALLS_MAX, Page, Selection, read_page, text};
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

/// Returns the criterion that selects the caller of a change. An application may log in again for each write, so its entity comes first.
fn caller(change: &Value) -> Option<(&'static str, &str)> {
    ["entity_id", "accessor"].into_iter().map(|field| (field, text(change, field))).find(|(_, value)| !value.is_empty())
}

/// Renders `changes`, which begin with the newest.
pub(super) fn draw(changes: &[Value], selection: &Selection) -> Markup {
    let mut groups: Vec<(_, Vec<&Value>)> = Vec::new();
    for change in changes {
        let key = (text(change, "display_name"), caller(change));
        match groups.iter_mut().find(|(other, _)| *other == key) {
            Some((_, group)) => group.push(change),
            None => groups.push((key, vec![change])),
        }
    }
    html! {
        @for ((name, criterion), changes) in groups {
            @let name = if name.is_empty() { "(server)" } else { name };
            @let (open, folded) = changes.split_at(changes.len().min(ROWS_OPEN));
            section.caller {
                h2 {
                    @if let Some((field, value)) = criterion { a href=(selection.link(field, value)) title="Select this caller" { (name) } } @else { (name) }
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

fn table(caption: &str, changes: &[&Value], selection: &Selection) -> Markup {
    let row = |change: &&Value| {
        let time = text(change, "time");
        vec![
            html! { a href=(selection.link("from", time)) title="Begin at this change" { (parts::moment(time)) } },
            html! { (text(change, "operation")) @if change["undo"] == true { " (undo)" } },
            html! { (super::path_of(change)) },
        ]
    };
    parts::table(caption, &["Time", "Operation", "Path"], &changes.iter().map(row).collect::<Vec<_>>())
}
