//! Folder of secrets. The API returns names in pages, so folders can have a million entries; a script loads the next page on scrolling.

use std::collections::BTreeSet;

use maud::{Html, html};

use super::Kv;
use crate::browser::in_query;
use crate::call::{ApiCall, ApiError};
use crate::page_context::{PageContext, ScreenError, ScreenOutcome};
use crate::parts::{self, Icon, icon};
use crate::policy_paths::PolicyPaths;
use crate::screens::history::HISTORY;

/// Number of names in one page.
const NAMES: usize = 200;

/// Returns a text that sorts directly before `prefix`: listings start after it.
fn before(prefix: &str) -> String {
    let mut text = prefix.to_owned();
    let Some(last) = text.pop() else { return text };
    let less = u32::from(last).checked_sub(1).and_then(char::from_u32).unwrap_or('\u{d7ff}');
    format!("{text}{less}\u{10ffff}")
}

/// Shows the folder `path`.
///
/// # Errors
/// If the API returns an error other than a missing permission to list.
pub async fn show(ctx: &PageContext<'_>, kv: &Kv, path: &str) -> Result<ScreenOutcome, ScreenError> {
    let (prefix, after) = (ctx.query.text("prefix"), ctx.query.text("after"));
    let after = if after.is_empty() { before(prefix) } else { after.to_owned() };
    let folder = kv.api("metadata", path);
    let call = ApiCall::list(folder.trim_end_matches('/'));
    let listed = ctx.names(&call.clone().with("after", after).with("limit", (NAMES + 1).to_string())).await;
    let (mut names, is_guessed) = match listed {
        Ok(names) => (names, false),
        Err(error) if error.status == 403 => (reachable(ctx, kv, path).await?, true),
        Err(error) => return Err(error.into()),
    };
    // One additional name shows whether there is another page. Names from policies are not paged.
    let has_more = !is_guessed && names.get(NAMES).is_some_and(|name| name.starts_with(prefix));
    if has_more {
        names.truncate(NAMES);
    }
    let names: Vec<&String> = names.iter().filter(|name| name.starts_with(prefix)).collect();
    let next = names.last().filter(|_| has_more).map(|last| format!("?after={}&prefix={}", in_query(last), in_query(prefix)));
    let rows = rows(kv, path, &names, next.as_deref());
    if ctx.query.has("part") {
        return Ok(ScreenOutcome::Part(rows));
    }
    let new = kv.api("data", &format!("{path}x"));
    let any_secret = kv.api("metadata", &format!("{path}x"));
    let rights = ctx.rights(&[&new, &any_secret, HISTORY]).await;
    let may_create = rights.may_write(&new) || may_create_some(ctx, &kv.api("data", path)).await;
    let is_empty = names.is_empty();
    let body = html! {
        (search(prefix))
        @if is_guessed {
            (parts::notice(parts::StatusStyle::Busy, html! { "You don't have permission to list this folder. It shows paths from your policies. To open another path, enter it on the page of all engines." }))
        }
        @if is_empty && prefix.is_empty() && !is_guessed {
            (parts::empty("No secrets here yet", "A secret is a set of names with values, at a path.", may_create.then(|| parts::main_button(&kv.at(path, "new"), "Create the first one"))))
        } @else if is_empty {
            p.faint { @if prefix.is_empty() { "You don't have permission to open any of them." } @else { "No name begins with " code { (prefix) } "." } }
        } @else {
            ul.names.rows data-rows { (rows) }
        }
    };
    let actions = html! {
        (kv.history(&rights, path))
        @if !path.is_empty() && !is_empty && !is_guessed && rights.may("delete", &any_secret) { (parts::danger_button(&kv.at(path, "delete"), "Delete the folder")) }
        @if may_create { (parts::main_button(&kv.at(path, "new"), "Create a secret")) }
    };
    Ok(kv.screen(path, body).actions(actions).call(call).into())
}

/// Reports whether a rule for only some names, such as `team/app-*`, allows a write below `folder`.
async fn may_create_some(ctx: &PageContext<'_>, folder: &str) -> bool {
    let Ok(rules) = PolicyPaths::read(ctx).await else { return false };
    let examples =
        Vec::from_iter(rules.all().filter(|rule| rule.starts_with(folder)).take(NAMES).map(|rule| rule.replace(['*', '+'], "x")));
    let rights = ctx.rights(&Vec::from_iter(examples.iter().map(String::as_str))).await;
    examples.iter().any(|example| rights.may("create", example))
}

/// Renders the search field: filters this folder by prefix, or searches all folders below.
pub fn search(text: &str) -> Html {
    html! {
        form.find method="get" role="search" {
            label.unseen for="prefix" { "Find names" }
            input type="search" id="prefix" name="prefix" value=(text) placeholder="Name" autocomplete="off" spellcheck="false";
            button.button type="submit" { "Find here" }
            button.button type="submit" name="below" value="yes" { "In all folders" }
        }
    }
}

fn rows(kv: &Kv, folder: &str, names: &[&String], next: Option<&str>) -> Html {
    html! {
        @for name in names {
            li { a href=(kv.mount.at(&format!("{folder}{name}"))) { (icon(if name.ends_with('/') { Icon::Folder } else { Icon::Key })) (name) } }
        }
        @if let Some(next) = next { li.next { a.button href=(next) data-next { "Show more" } } }
    }
}

/// Returns the names in the folder `path` that appear in the user's policies: a policy can allow reading a secret but not listing its
/// parent folders.
async fn reachable(ctx: &PageContext<'_>, kv: &Kv, path: &str) -> Result<Vec<String>, ApiError> {
    let paths = PolicyPaths::read(ctx).await?;
    let sections = if kv.is_versioned { &["data/", "metadata/"][..] } else { &[""] };
    Ok(steps(paths.all(), sections.iter().map(|section| format!("{}{section}{path}", kv.mount.path)).collect()))
}

/// Returns the next path segment of each path that begins with one of `folders`.
fn steps<'p>(paths: impl Iterator<Item = &'p str>, folders: Vec<String>) -> Vec<String> {
    let mut results = BTreeSet::new();
    for path in paths {
        for rest in folders.iter().filter_map(|folder| path.strip_prefix(folder.as_str())) {
            let step = rest.split_inclusive('/').next().unwrap_or_default();
            if !step.is_empty() && !step.contains(['+', '*']) {
                results.insert(step.to_owned());
            }
        }
    }
    results.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_starts_directly_before_the_prefix() {
        for (prefix, earlier, first) in [("ap", "ao\u{ffff}z", "ap"), ("b", "azzz", "b"), ("ä", "ãz", "ä")] {
            let at = before(prefix);
            assert!(earlier < at.as_str() && at.as_str() < first, "{prefix}");
        }
        assert_eq!(before(""), "");
    }

    #[test]
    fn policies_reveal_readable_paths() {
        let paths = ["secret/data/team/app", "secret/metadata/team/", "secret/data/own", "secret/data/+/x", "other/data/a"];
        let steps =
            |folder: &str| super::steps(paths.into_iter(), vec![format!("secret/data/{folder}"), format!("secret/metadata/{folder}")]);
        assert_eq!(steps(""), ["own", "team/"]);
        assert_eq!(steps("team/"), ["app"]);
    }
}
