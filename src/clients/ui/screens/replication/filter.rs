//! Paths filter of a secondary: which mounts and namespaces it gets.

use std::collections::BTreeSet;

use maud::{Html, html};
use serde_json::{Value, json};

use super::ReplicationStatus;
use crate::browser::url;
use crate::call::{ApiCall, ApiError};
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome, texts};
use crate::parts::{self, StatusStyle};
use crate::screens::mounts;

/// Address of the form.
pub const ADDRESS: &str = "/ui/replication/filter";
const API: &str = "sys/replication/performance/primary/paths-filter/";

/// Modes of the API, with their labels. Empty: no filter.
const MODES: [(&str, &str); 3] = [("", "Everything"), ("allow", "Only these"), ("deny", "Everything except these")];

/// Describes the mode of a filter for a table.
pub fn summary(mode: Option<&str>) -> &'static str {
    match mode {
        None => "everything",
        Some("deny") => "everything except some paths",
        Some(_) => "only some paths",
    }
}

/// Returns the paths that a filter can name: replicated mounts of the root namespace, and the namespaces directly below it.
async fn known_paths(ctx: &PageContext<'_>) -> Result<BTreeSet<String>, ApiError> {
    let in_root = |call: ApiCall| ApiCall { namespace: Some(String::new()), ..call };
    let response = ctx.call_api(&in_root(ApiCall::read("sys/internal/ui/mounts"))).await?;
    let all = [false, true].into_iter().flat_map(|is_auth| mounts::of_class(&response, is_auth));
    let replicated = all.filter(|mount| !mount.is_local && !mount.is_built_in()).map(|mount| mount.path);
    // The user may not be allowed to list namespaces.
    let namespaces = ctx.names(&in_root(ApiCall::list("sys/namespaces"))).await.unwrap_or_default();
    Ok(replicated.chain(namespaces).collect())
}

/// Shows the form, or changes the filter.
///
/// # Errors
/// If the secondary does not exist, or the API returns an error.
pub async fn show(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    let (replication, id) = (ReplicationStatus::read(ctx).await, ctx.query.text("id"));
    if !replication.known_secondaries().iter().any(|known| known == id) {
        return Err(ScreenError::NotFound);
    }
    let path = format!("{API}{id}");
    let stored = match replication.filter_of(id) {
        Some(_) if !ctx.is_sent() => ctx.call_api(&ApiCall::read(path.clone())).await?["data"].clone(),
        _ => Value::Null,
    };
    let (mode, paths) = match ctx.is_sent() {
        true => (ctx.form.text("mode").to_owned(), selected(ctx)),
        false => (stored["mode"].as_str().unwrap_or_default().to_owned(), texts(&stored["paths"]).into_iter().collect()),
    };
    let call = if mode.is_empty() { ApiCall::delete(path) } else { ApiCall::write(path, json!({ "mode": mode, "paths": paths })) };
    let mut error = String::new();
    if ctx.is_sent() {
        // An empty selection removes all data from the secondary, or changes nothing.
        if !mode.is_empty() && paths.is_empty() {
            "Select at least one mount or namespace.".clone_into(&mut error);
        } else if mode.is_empty() && replication.filter_of(id).is_none() {
            "Nothing was changed: the secondary gets everything already. To filter, choose another mode.".clone_into(&mut error);
        } else {
            match ctx.call_api(&call).await {
                Ok(response) => {
                    let message = [format!("The paths filter of {id} is changed.")].into_iter().chain(texts(&response["warnings"]));
                    let message = message.collect::<Vec<_>>().join(" ");
                    return Ok(ScreenOutcome::Redirect { to: "/ui/replication".to_owned(), message, cookies: Vec::new() });
                }
                Err(api_error) => error = api_error.text(),
            }
        }
    }
    let known = known_paths(ctx).await?;
    let mut screen = Screen::new(NavSection::Sites, format!("Paths filter: {id}"), form(id, &mode, &paths, &known, &error));
    screen.status = if error.is_empty() { 200 } else { 422 };
    Ok(screen.breadcrumb("Replication", "/ui/replication").call(call).into())
}

/// Returns the submitted paths.
fn selected(ctx: &PageContext<'_>) -> BTreeSet<String> {
    let others = ctx.form.text("others").lines().map(str::trim).filter(|path| !path.is_empty());
    ctx.form.all("path").chain(others).map(str::to_owned).collect()
}

fn form(id: &str, mode: &str, paths: &BTreeSet<String>, known: &BTreeSet<String>, error: &str) -> Html {
    let others: Vec<&str> = paths.difference(known).map(String::as_str).collect();
    html! {
        section.card.form {
            p.lead { "Data that the secondary no longer gets is deleted there. Settings of the site, identities and policies of the root namespace are always replicated." }
            @if !error.is_empty() { (parts::notice(StatusStyle::Bad, html! { (error) })) }
            form method="post" action=(url(ADDRESS, &[("id", id)])) {
                div.field {
                    label for="mode" { "The secondary gets" }
                    select id="mode" name="mode" { @for (value, text) in MODES { option value=(value) selected[value == mode] { (text) } } }
                }
                fieldset.ticks {
                    legend { "Mounts and namespaces" }
                    @for path in known { label.check { input type="checkbox" name="path" value=(path) checked[paths.contains(path)]; " " (path) } }
                    @if known.is_empty() { p.faint { "There are none yet." } }
                }
                details.more open[!others.is_empty()] {
                    summary { "More options" }
                    div.field {
                        label for="others" { "Other paths" }
                        textarea id="others" name="others" rows="2" placeholder="one per line" spellcheck="false" aria-describedby="others-help" { "\n" (others.join("\n")) }
                        p.help id="others-help" { "For example team/dev/ or team/kv/, also before they exist." }
                    }
                }
                div.actions { button.button.main type="submit" { "Save" } a.button href="/ui/replication" { "Cancel" } }
            }
        }
    }
}
