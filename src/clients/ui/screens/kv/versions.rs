//! Versions of a secret, the differences between two of them, and the secret's metadata.

use std::collections::BTreeSet;

use maud::{Html, html};
use serde_json::{Map, Value};

use super::secret::{read, text_of};
use super::{Kv, remove};
use crate::action_form::ActionForm;
use crate::call::ApiCall;
use crate::input::{Input, InputKind};
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};
use coffer_types::Timestamp;

/// Lists all versions, newest first.
///
/// # Errors
/// If the secret does not exist, or the API returns an error.
pub async fn show(ctx: &PageContext<'_>, kv: &Kv, path: &str) -> Result<ScreenOutcome, ScreenError> {
    const ACTIONS: [(&str, &str); 3] = [("undelete", "Undelete"), ("delete", "Delete"), ("destroy", "Destroy")];
    if ctx.is_sent() {
        let Some((what, version)) = ACTIONS.iter().find_map(|(what, _)| Some((*what, ctx.form.get(what)?.parse().ok()?))) else {
            return Err(ScreenError::NotFound);
        };
        ctx.call_api(&remove::versions(kv, what, path, version)).await?;
        let message = match what {
            "undelete" => format!("Version {version} is restored."),
            "delete" => format!("Version {version} is deleted. You can restore it."),
            _ => format!("Version {version} is destroyed."),
        };
        return Ok(ScreenOutcome::Redirect { to: kv.at(path, "versions"), message, cookies: Vec::new() });
    }
    let call = ApiCall::read(kv.api("metadata", path));
    let metadata = ctx.data(&call.path).await?;
    let paths = ACTIONS.map(|(what, _)| kv.api(what, path));
    let rights = ctx.rights(&paths.each_ref().map(String::as_str)).await;
    let mut versions: Vec<(u64, &Value)> = metadata
        .get("versions")
        .and_then(Value::as_object)
        .into_iter()
        .flatten()
        .filter_map(|(number, version)| Some((number.parse().ok()?, version)))
        .collect();
    versions.sort_by_key(|(number, _)| std::cmp::Reverse(*number));
    let newest = metadata.get("current_version").and_then(Value::as_u64).unwrap_or(0);
    let rows: Vec<Vec<Html>> = versions
        .iter()
        .map(|(number, version)| {
            let is_destroyed = version["destroyed"] == true;
            let deletion = version["deletion_time"].as_str().unwrap_or_default();
            let is_scheduled = Timestamp::parse_rfc3339(deletion).is_some_and(|time| time > ctx.node.now());
            let is_deleted = !is_destroyed && !deletion.is_empty() && !is_scheduled;
            let (tone, word) = match (is_destroyed, is_deleted) {
                (true, _) => (StatusStyle::Bad, "destroyed"),
                (_, true) => (StatusStyle::Busy, "deleted"),
                _ if *number == newest => (StatusStyle::Good, "newest"),
                _ => (StatusStyle::Plain, "kept"),
            };
            let fits = [is_deleted, !is_deleted && !is_destroyed, !is_destroyed];
            vec![
                html! { a href=(kv.at(path, &format!("version={number}"))) { "Version " (number) } },
                parts::moment(version["created_time"].as_str().unwrap_or_default()),
                html! { (parts::badge(tone, word)) @if is_scheduled && !is_destroyed { " until " (parts::moment(deletion)) } },
                html! { form.row-actions method="post" action=(kv.at(path, "versions")) {
                    @if *number > 1 && word != "destroyed" { a href=(kv.at(path, &format!("compare&from={}&to={number}", number - 1))) aria-label=(format!("Compare version {number} with the one before")) { "Compare" } }
                    @for (((what, text), fits), needed) in ACTIONS.iter().zip(fits).zip(&paths) {
                        @if fits && rights.may_write(needed) { button.quiet.danger[*what == "destroy"] type="submit" name=(what) value=(number) aria-label=(format!("{text} version {number}")) data-sure=[(*what == "destroy").then_some("This deletes the version's data permanently. Destroy the version?")] { (text) } }
                    }
                } },
            ]
        })
        .collect();
    let all: Vec<u64> = versions.iter().map(|(number, _)| *number).collect();
    let body = html! { (kv.tabs(path, "Versions", true)) @if all.len() > 1 { (chooser(&all, all[1], all[0])) } (parts::table("Versions", &["Version", "Written", "State", "Actions"], &rows)) };
    Ok(kv.screen(path, body).call(call).into())
}

/// Renders the form that chooses two versions to compare.
fn chooser(all: &[u64], from: u64, to: u64) -> Html {
    html! {
        form.find method="get" {
            input type="hidden" name="compare" value="";
            @for (name, text, chosen) in [("from", "Compare version", from), ("to", "with version", to)] {
                label { (text) " " select name=(name) { @for number in all { option value=(number) selected[*number == chosen] { (number) } } } }
            }
            button.button type="submit" { "Compare" }
        }
    }
}

/// Difference of one field between two versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Same,
    Added,
    Removed,
    Changed,
}

fn change(from: Option<&Value>, to: Option<&Value>) -> Change {
    match (from, to) {
        (None, Some(_)) => Change::Added,
        (Some(_), None) => Change::Removed,
        (from, to) if from == to => Change::Same,
        _ => Change::Changed,
    }
}

/// Compares two versions, the older one first. Values stay masked.
///
/// # Errors
/// If a version does not exist, or the API returns an error.
pub async fn compare(ctx: &PageContext<'_>, kv: &Kv, path: &str) -> Result<ScreenOutcome, ScreenError> {
    let (from, to) = (ctx.query.text("from"), ctx.query.text("to"));
    let (older, newer) = (read(ctx, kv, path, from).await?, read(ctx, kv, path, to).await?);
    let empty = Map::new();
    let (before, after) = (older.data.as_ref().unwrap_or(&empty), newer.data.as_ref().unwrap_or(&empty));
    let names: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    let shown = |name: &String, value: Option<&Value>| html! { @if let Some(value) = value { (parts::masked(name, &text_of(value))) } @else { span.faint { "–" } } };
    let rows: Vec<Vec<Html>> = names
        .into_iter()
        .map(|name| {
            let (old, new) = (before.get(name), after.get(name));
            let (tone, word) = match change(old, new) {
                Change::Same => (StatusStyle::Plain, "same"),
                Change::Added => (StatusStyle::Good, "added"),
                Change::Removed => (StatusStyle::Bad, "removed"),
                Change::Changed => (StatusStyle::Busy, "changed"),
            };
            vec![html! { (name) }, parts::badge(tone, word), shown(name, old), shown(name, new)]
        })
        .collect();
    let metadata = ctx.data(&kv.api("metadata", path)).await.unwrap_or_default();
    let known = metadata.get("versions").and_then(Value::as_object).into_iter().flatten().filter_map(|(number, _)| number.parse().ok());
    // The metadata may be hidden: then only these two versions are known.
    let numbers: BTreeSet<u64> = known.chain([older.number(), newer.number()]).collect();
    let numbers: Vec<u64> = numbers.into_iter().rev().collect();
    let headings = [format!("Version {}", older.number()), format!("Version {}", newer.number())];
    let body = html! {
        (kv.tabs(path, "Versions", true))
        (chooser(&numbers, older.number(), newer.number()))
        @if let Some(unreadable) = [&older, &newer].into_iter().find(|version| version.data.is_none()) {
            (parts::notice(StatusStyle::Busy, html! { "Version " (unreadable.number()) " is deleted or destroyed, so it can't be compared." }))
        } @else {
            @if before == after { (parts::notice(StatusStyle::Good, html! { "The versions are identical." })) }
            (parts::table("Differences", &["Name", "Change", &headings[0], &headings[1]], &rows))
        }
    };
    Ok(kv
        .screen(path, body)
        .call(ApiCall::read(kv.api("data", path)).with("version", from))
        .call(ApiCall::read(kv.api("data", path)).with("version", to))
        .into())
}

/// Shows and changes the settings and the custom metadata of a secret.
///
/// # Errors
/// If the secret does not exist, or the API returns an error.
pub async fn metadata(ctx: &PageContext<'_>, kv: &Kv, path: &str) -> Result<ScreenOutcome, ScreenError> {
    let call = kv.api("metadata", path);
    let present = ctx.tagged(&ApiCall::read(&call)).await;
    let stored = present.data.clone()?;
    let rights = ctx.rights(&[&call]).await;
    if !rights.may_write(&call) {
        let body = html! { (kv.tabs(path, "Metadata", true)) section.card { dl.facts { @for (name, value) in stored.iter().filter(|(name, _)| *name != "versions") { div { dt { (crate::input::label(name)) } dd { (parts::value(name, value)) } } } } } };
        return Ok(kv.screen(path, body).call(ApiCall::read(call)).into());
    }
    let input = |name: &'static str, label: &'static str, kind: InputKind, help: &'static str| {
        let text = Input::text_of(&kind, stored.get(name).unwrap_or(&Value::Null));
        Input::new(name, label, kind).stored(text).help(help)
    };
    let act = ActionForm {
        outcome: String::new(),
        objection: String::new(),
        done: "The metadata is saved.".to_owned(),
        title: "Metadata".to_owned(),
        about: String::new(),
        next: String::new(),
        area: NavSection::Secrets,
        method: "POST",
        base: call,
        pattern: "".into(),
        inputs: vec![
            present.input(),
            input("custom_metadata", "Custom metadata", InputKind::Map, "Visible to everyone who may list the secret."),
            input("max_versions", "Versions kept", InputKind::Number, "0 for the engine's default."),
            input("cas_required", "Writes must specify the current version", InputKind::Flag, ""),
            input("delete_version_after", "Versions are deleted after", InputKind::Duration, "0s: never."),
        ],
        button: "Save".to_owned(),
        is_quiet: false,
        is_danger: false,
        has_preview: false,
        confirm: None,
        then: "",
        way: vec![(String::new(), kv.mount.at(path))],
    };
    Ok(match act.show(ctx).await? {
        ScreenOutcome::Screen(form) => {
            let screen = kv.screen(path, html! { (kv.tabs(path, "Metadata", true)) (form.body) });
            Screen { status: form.status, calls: form.calls, ..screen }.into()
        }
        done => done,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_number_differs_from_its_string_form() {
        let (one, text) = (json!(1), json!("1"));
        assert_eq!(change(Some(&one), Some(&text)), Change::Changed);
        assert_eq!(change(Some(&one), Some(&one)), Change::Same);
        assert_eq!((change(None, Some(&one)), change(Some(&one), None)), (Change::Added, Change::Removed));
    }
}
