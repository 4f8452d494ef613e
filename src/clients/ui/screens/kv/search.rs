//! Search over all key-value engines. Where the user may not list an engine, the search starts from the folders that their policies name.

use std::collections::BTreeSet;

use futures::future::join_all;
use maud::html;
use serde_json::Value;

use super::Kv;
use crate::call::ApiCall;
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, Icon, StatusStyle, icon};
use crate::policy_paths::PolicyPaths;
use crate::screens::mounts;

/// Maximum number of results that are shown for one engine.
const RESULTS_MAX: usize = 100;
/// Maximum number of folders from policies to search in one engine.
const FOLDERS_MAX: usize = 20;

/// Paths of one engine that policies name.
#[derive(Debug, Default, PartialEq)]
struct NamedPaths {
    folders: BTreeSet<String>,
    secrets: BTreeSet<String>,
}

/// Returns the folders and secrets of the engine `kv` in the ACL paths of a token.
fn named<'p>(paths: impl Iterator<Item = &'p str>, roots: &[String]) -> NamedPaths {
    let mut named = NamedPaths::default();
    for below in paths.flat_map(|path| roots.iter().filter_map(move |root| path.strip_prefix(root.as_str()))) {
        // A wildcard segment has no name to list: start above it.
        let fixed = below.find(['+', '*']).map_or(below, |end| &below[..end]);
        if fixed == below && !fixed.is_empty() && !fixed.ends_with('/') {
            named.secrets.insert(fixed.to_owned());
        } else if let Some(end) = fixed.rfind('/') {
            named.folders.insert(fixed[..=end].to_owned());
        }
    }
    named
}

/// Searches one engine. Returns the paths of secrets.
async fn search(ctx: &PageContext<'_>, kv: &Kv, acl: &PolicyPaths, text: &str) -> Vec<String> {
    let list = |folder: &str| {
        let path = kv.api("metadata", folder);
        let call = ApiCall::list(path.trim_end_matches('/')).with("recursive", "true").with("search", text);
        let call = call.with("limit", (RESULTS_MAX + 1).to_string());
        async move { ctx.call_api(&call).await }
    };
    let keys = |response: &Value| crate::page_context::texts(&response["data"]["keys"]);
    match list("").await {
        Ok(response) => keys(&response),
        Err(error) if error.status == 403 => {
            let roots: Vec<String> = if kv.is_versioned {
                ["data/", "metadata/"].map(|part| format!("{}{part}", kv.mount.path)).into()
            } else {
                vec![kv.mount.path.clone()]
            };
            let NamedPaths { folders, secrets } = named(acl.all(), &roots);
            let needle = text.to_lowercase();
            let mut results: BTreeSet<String> = secrets.into_iter().filter(|path| path.to_lowercase().contains(&needle)).collect();
            let found = join_all(folders.iter().take(FOLDERS_MAX).map(|folder| async move { (folder, list(folder).await) })).await;
            for (folder, response) in found {
                results.extend(response.iter().flat_map(keys).map(|path| format!("{folder}{path}")));
            }
            results.into_iter().collect()
        }
        Err(_) => Vec::new(),
    }
}

/// Shows the secrets whose path, field names or custom metadata have the text of the search.
///
/// # Errors
/// If the API is unavailable.
pub async fn show(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    let text = ctx.query.text("q").trim();
    let mut engines = mounts::all(ctx, false).await?;
    engines.retain(|mount| mount.kind == "kv" || mount.kind == "generic");
    let acl = PolicyPaths::read(ctx).await.unwrap_or_default();
    let engines: Vec<Kv> =
        engines.into_iter().map(|mount| Kv { is_versioned: mount.kind == "kv" && mount.version == "2", mount }).collect();
    let found = if text.is_empty() { Vec::new() } else { join_all(engines.iter().map(|kv| search(ctx, kv, &acl, text))).await };
    let is_empty = found.iter().all(Vec::is_empty);
    let body = html! {
        @if text.is_empty() { p.faint { "Enter a part of a path, a field name or custom metadata in the search field above." } }
        @else if is_empty { (parts::notice(StatusStyle::Plain, html! { "No secret that you may list matches " code { (text) } "." })) }
        @for (kv, paths) in engines.iter().zip(&found) {
            @if !paths.is_empty() {
                section.card {
                    h2 { (kv.mount.name()) "/" }
                    ul.names { @for path in paths.iter().take(RESULTS_MAX) { li { a href=(kv.mount.at(path)) { (icon(Icon::Key)) (path) } } } }
                    @if paths.len() > RESULTS_MAX { p.faint { "These are the first " (RESULTS_MAX) " matches. Enter a longer text to find the others." } }
                }
            }
        }
    };
    Ok(Screen::new(NavSection::Secrets, "Search", body).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policies_name_the_folders_to_search() {
        let paths = ["s/metadata/team/", "s/data/team/app", "s/data/a/+/b", "s/data/+/b", "s/data/pre*", "s/data/", "other/data/x/"];
        let named = named(paths.into_iter(), &["s/data/".to_owned(), "s/metadata/".to_owned()]);
        assert_eq!(named.folders, BTreeSet::from(["a/", "team/"].map(str::to_owned)));
        assert_eq!(named.secrets, BTreeSet::from(["team/app".to_owned()]));
    }
}
