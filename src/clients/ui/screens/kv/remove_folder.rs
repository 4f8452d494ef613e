//! Deletion of a folder: exactly the secrets that its preview has listed.

use futures::future::join_all;
use maud::html;

use super::Kv;
use crate::call::{ApiCall, ApiError};
use crate::input::{self, Input, InputKind};
use crate::page_context::{PageContext, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};

/// Most names in a folder and below it. Each is a request, and the browser waits for all of them.
const NAMES_MAX: usize = 5000;
const NAMES_SHOWN_MAX: usize = 100;
const CONCURRENT_DELETIONS: usize = 16;

/// Shows the secrets below `folder`, or deletes them.
///
/// # Errors
/// If a folder can't be listed.
pub async fn show(ctx: &PageContext<'_>, kv: &Kv, folder: &str) -> Result<ScreenOutcome, ScreenError> {
    let mut paths = secrets_below(ctx, kv, folder).await?;
    let name = folder.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    let digest = |paths: &[String]| blake3::hash(paths.join("\n").as_bytes()).to_hex().to_string();
    let mut error = None;
    if ctx.is_sent() && ctx.form.text("~confirm") != name {
        error = Some("Nothing was deleted: the confirmation text doesn't match.".to_owned());
    } else if ctx.is_sent() && ctx.form.text("listed") != digest(&paths) {
        error =
            Some("Nothing was deleted: somebody has changed the folder since you opened this page. It now has these secrets.".to_owned());
    } else if ctx.is_sent() {
        let (total, left) = (paths.len(), delete(ctx, kv, &paths).await);
        let Some((_, reason)) = left.first() else {
            let message = format!("{folder} is deleted, with {}.", parts::count(total, "secret"));
            return Ok(ScreenOutcome::Redirect { to: kv.mount.at(folder), message, cookies: Vec::new() });
        };
        error = Some(format!("Deleted {} of {total}. These are left: {}", total - left.len(), reason.text_with_path()));
        paths = left.into_iter().map(|(path, _)| path).collect();
    }
    let Some(first) = paths.first() else { return Err(ScreenError::NotFound) };
    let preview = ctx.removal_preview(&kv.api("metadata", first)).await;
    let body = html! {
        section.card.form {
            @if let Some(error) = &error { (parts::notice(StatusStyle::Bad, html! { (error) })) }
            p.lead { "Deletes " (parts::count(paths.len(), "secret")) @if kv.is_versioned { ", with all versions" } ":" }
            ul { @for path in paths.iter().take(NAMES_SHOWN_MAX) { li { code { (path) } } } }
            @if paths.len() > NAMES_SHOWN_MAX { p { "And " (paths.len() - NAMES_SHOWN_MAX) " more." } }
            (preview)
            form method="post" {
                input type="hidden" name="listed" value=(digest(&paths));
                (input::show(&Input::new("~confirm", format!("Type “{name}” to confirm"), InputKind::Line).required(), None))
                div.actions { button.button.danger type="submit" { "Delete" } a.button href=(kv.mount.at(folder)) { "Cancel" } }
            }
        }
    };
    let mut screen = kv.step(folder, format!("Delete {name}/"), body);
    screen.status = if error.is_some() { 422 } else { 200 };
    Ok(screen.into())
}

async fn secrets_below(ctx: &PageContext<'_>, kv: &Kv, folder: &str) -> Result<Vec<String>, ApiError> {
    let (mut folders, mut paths, mut count) = (vec![folder.to_owned()], Vec::new(), 0);
    while let Some(folder) = folders.pop() {
        let call = ApiCall::list(kv.api("metadata", &folder).trim_end_matches('/')).with("limit", (NAMES_MAX + 1).to_string());
        for name in ctx.names(&call).await? {
            count += 1;
            if name.ends_with('/') { &mut folders } else { &mut paths }.push(format!("{folder}{name}"));
        }
        if count > NAMES_MAX {
            return Err(ApiError::because(format!("the folder has more than {NAMES_MAX} names: delete its subfolders first")));
        }
    }
    paths.sort();
    Ok(paths)
}

/// Returns the secrets that are left, each with its error.
async fn delete(ctx: &PageContext<'_>, kv: &Kv, paths: &[String]) -> Vec<(String, ApiError)> {
    let mut left = Vec::new();
    for paths in paths.chunks(CONCURRENT_DELETIONS) {
        let calls = Vec::from_iter(paths.iter().map(|path| ApiCall::delete(kv.api("metadata", path))));
        let results = join_all(calls.iter().map(|call| ctx.call_api(call))).await;
        left.extend(paths.iter().zip(results).filter_map(|(path, result)| Some((path.clone(), result.err()?))));
    }
    left
}
