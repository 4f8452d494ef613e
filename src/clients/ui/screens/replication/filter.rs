//! Paths filter of a secondary: which mounts and namespaces it gets.

use std::collections::BTreeSet;

use maud::{Html, html};
use serde_json::{Value, json};

use super::ReplicationStatus;
use crate::advice::{self, in_form_words};
use crate::browser::url;
use crate::call::{ApiCall, ApiError};
use crate::conflict;
use crate::input::{self, Input, InputKind};
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome, texts};
use crate::parts::{self, StatusStyle};
use crate::screens::mounts;

/// Address of the form.
pub const ADDRESS: &str = "/ui/replication/filter";
const API: &str = "sys/replication/performance/primary/paths-filter/";

const CONFIRMED: &str = "~sure";
/// Start of the warning about a path that names nothing.
const MISSING_PATH: &str = "there is no mount or namespace";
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
    let present = ctx.tagged(&ApiCall::read(&path)).await;
    let stored = Value::Object(present.data.clone().unwrap_or_default());
    let (mode, paths) = match ctx.is_sent() {
        true => (ctx.form.text("mode").to_owned(), selected(ctx)),
        false => (stored["mode"].as_str().unwrap_or_default().to_owned(), texts(&stored["paths"]).into_iter().collect()),
    };
    let mut call = if mode.is_empty() { ApiCall::delete(path) } else { ApiCall::write(path, json!({ "mode": mode, "paths": paths })) };
    call.data.extend((!mode.is_empty() && ctx.form.text("force") == "yes").then(|| ("force".to_owned(), true.into())));
    let (mut error, mut has_conflict) = (String::new(), false);
    if ctx.is_sent() {
        let sent = match (mode.is_empty(), replication.filter_of(id)) {
            (false, _) if paths.is_empty() => Err(ApiError::because("Select at least one mount or namespace.")),
            (true, None) => {
                Err(ApiError::because("Nothing was changed: the secondary gets everything already. To filter, choose another mode."))
            }
            _ if ctx.form.has(CONFIRMED) => save(ctx, id, call.clone()).await,
            _ => preview(ctx, id, call.clone()).await,
        };
        match sent {
            Ok(outcome) => return Ok(outcome),
            Err(api_error) if api_error.is_conflict() => has_conflict = true,
            Err(api_error) => error = in_form_words(&api_error.text(), &switches()),
        }
    }
    let above = html! {
        @if !error.is_empty() { (parts::notice(StatusStyle::Bad, html! { (error) })) }
        @if has_conflict { (present.notice(parts::value("filter", &stored))) }
        (present.field(ctx, has_conflict))
    };
    let below = html! {
        @for input in switches().iter().filter(|input| error.contains(&*input.label) || ctx.form.text(&input.name) == "yes") {
            (input::show(input, Some(&ctx.form)))
        }
    };
    let mut screen = screen(id, form(id, &mode, &paths, &known_paths(ctx).await?, [above, below]));
    screen.status = if error.is_empty() && !has_conflict { 200 } else { 422 };
    Ok(screen.call(call).into())
}

fn screen(id: &str, body: Html) -> Screen {
    Screen::new(NavSection::Sites, format!("Paths filter: {id}"), body).breadcrumb("Replication", "/ui/replication")
}

/// Returns the switches that an error can ask for.
fn switches() -> [Input; 2] {
    [Input::new("force", "Force", InputKind::Flag), Input::new("later", "These paths will be created later", InputKind::Flag)]
}

async fn preview(ctx: &PageContext<'_>, id: &str, mut call: ApiCall) -> Result<ScreenOutcome, ApiError> {
    call.data.insert("dry_run".to_owned(), true.into());
    let mut effects = texts(&ctx.call_api(&call).await?["warnings"]);
    effects.retain(|text| !text.starts_with("Nothing was changed"));
    if let Some(missing) = effects.iter().find(|text| text.starts_with(MISSING_PATH)).filter(|_| ctx.form.text("later") != "yes") {
        return Err(ApiError::because(format!("Nothing was changed: {missing}. Correct the path, or set later=true.")));
    }
    let body = html! {
        section.card.form {
            (parts::notice(StatusStyle::Busy, html! {
                strong { "Preview of the changes" }
                @if effects.is_empty() { p { "The secondary keeps the data that it has now." } }
                ul { @for effect in &effects { li { (effect) } } }
            }))
            form method="post" action=(url(ADDRESS, &[("id", id)])) {
                @for (name, value) in ctx.form.iter() { input type="hidden" name=(name) value=(value); }
                input type="hidden" name=(CONFIRMED) value="yes";
                div.actions { button.button.danger type="submit" { "Save" } a.button href="/ui/replication" { "Cancel" } }
            }
        }
    };
    Ok(screen(id, body).into())
}

async fn save(ctx: &PageContext<'_>, id: &str, call: ApiCall) -> Result<ScreenOutcome, ApiError> {
    let response = ctx.call_api(&call.only_if(conflict::condition(&ctx.form))).await?;
    let message = advice::message(format!("The paths filter of {id} is changed."), texts(&response["warnings"]));
    Ok(ScreenOutcome::Redirect { to: "/ui/replication".to_owned(), message, cookies: Vec::new() })
}

/// Returns the submitted paths.
fn selected(ctx: &PageContext<'_>) -> BTreeSet<String> {
    let others = ctx.form.text("others").lines().map(str::trim).filter(|path| !path.is_empty());
    ctx.form.all("path").chain(others).map(str::to_owned).collect()
}

fn form(id: &str, mode: &str, paths: &BTreeSet<String>, known: &BTreeSet<String>, [above, below]: [Html; 2]) -> Html {
    let others: Vec<&str> = paths.difference(known).map(String::as_str).collect();
    html! {
        section.card.form {
            p.lead { "Data that the secondary no longer gets is deleted there. Settings of the site, identities and policies of the root namespace are always replicated." }
            form method="post" action=(url(ADDRESS, &[("id", id)])) {
                (above)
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
                (below)
                div.actions { button.button.main type="submit" { "Preview changes" } a.button href="/ui/replication" { "Cancel" } }
            }
        }
    }
}
