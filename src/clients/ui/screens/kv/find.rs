//! Recursive search for secrets by a part of their path. Lists each folder with the user's permissions.

use std::collections::VecDeque;

use maud::html;

use super::{Kv, list};
use crate::call::ApiCall;
use crate::page_context::{PageContext, ScreenError, ScreenOutcome};
use crate::parts::{self, Icon, StatusStyle, count, icon};

/// Maximum number of folders to list: each is one request.
const FOLDERS_MAX: usize = 200;
/// Maximum number of names to read from one folder.
const NAMES_MAX: &str = "5000";
/// Maximum number of results.
const RESULTS_MAX: usize = 200;

/// Shows the matches below `folder`.
///
/// # Errors
/// If the API is unavailable.
pub async fn show(ctx: &PageContext<'_>, kv: &Kv, folder: &str) -> Result<ScreenOutcome, ScreenError> {
    let text = ctx.query.text("prefix");
    let needle = text.to_lowercase();
    let (mut left, mut results) = (VecDeque::from([folder.to_owned()]), Vec::new());
    let (mut looked, mut closed) = (0, 0);
    while results.len() < RESULTS_MAX && looked < FOLDERS_MAX {
        let Some(at) = left.pop_front() else { break };
        looked += 1;
        match ctx.names(&ApiCall::list(kv.api("metadata", &at).trim_end_matches('/')).with("limit", NAMES_MAX)).await {
            Err(error) if error.status == 403 => closed += 1,
            names => {
                for path in names?.into_iter().map(|name| format!("{at}{name}")) {
                    if path.ends_with('/') {
                        left.push_back(path);
                    } else if path[folder.len()..].to_lowercase().contains(&needle) {
                        results.push(path);
                    }
                }
            }
        }
    }
    results.truncate(RESULTS_MAX);
    let body = html! {
        (list::search(text))
        @if closed > 0 { (parts::notice(StatusStyle::Busy, html! { "You don't have permission to list " (count(closed, "folder")) " of those below." })) }
        @if !left.is_empty() { (parts::notice(StatusStyle::Busy, html! { "There are too many folders to search at once. Open a folder and search there." })) }
        @if results.is_empty() { p.faint { "No path has " code { (text) } " in it." } }
        ul.names.rows { @for path in &results { li { a href=(kv.mount.at(path)) { (icon(Icon::Key)) (path) } } } }
    };
    Ok(kv.step(folder, "Found", body).into())
}
