//! Deletion of secrets: soft delete, destroy, or delete with all versions.

use maud::html;
use serde_json::json;

use super::Kv;
use crate::call::ApiCall;
use crate::conflict;
use crate::page_context::{PageContext, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};
use coffer_types::condition::Condition;

const METADATA_TAG: &str = "~metadata-tag";

/// Shows the options, and deletes the secret.
///
/// # Errors
/// If the API is unavailable.
pub async fn show(ctx: &PageContext<'_>, kv: &Kv, path: &str) -> Result<ScreenOutcome, ScreenError> {
    let (data, metadata) = (kv.api("data", path), kv.api("metadata", path));
    let folder = path.rsplit_once('/').map(|(folder, _)| format!("{folder}/")).unwrap_or_default();
    let mut error = None;
    if ctx.is_sent() {
        let is_all = ctx.form.text("what") == "all" || !kv.is_versioned;
        let (call, to, message) = if is_all {
            (ApiCall::delete(&metadata), kv.mount.at(&folder), format!("{path} is deleted."))
        } else {
            (ApiCall::delete(&data), kv.mount.at(path), "The newest version is deleted. You can restore it.".to_owned())
        };
        let condition = if call.path == data { conflict::condition(&ctx.form) } else { Condition::of_match(ctx.form.text(METADATA_TAG)) };
        match ctx.call_api(&call.only_if(condition)).await {
            Ok(_) => return Ok(ScreenOutcome::Redirect { to, message, cookies: Vec::new() }),
            Err(api_error) if api_error.is_conflict() => {
                error = Some("Nothing was deleted: somebody has changed the secret since you opened this page.".to_owned());
            }
            Err(api_error) => error = Some(api_error.text()),
        }
    }
    let (rights, present) = (ctx.rights(&[&data, &metadata]).await, ctx.tagged(&ApiCall::read(&data)).await);
    let metadata_tag =
        Some(ctx.tagged(&ApiCall::read(&metadata)).await).filter(|read| kv.is_versioned && read.data.is_ok()).map(|read| read.tag);
    let number = present.data.as_ref().ok().and_then(|data| data.get("metadata")?["version"].as_u64());
    let newest = number.map_or_else(|| "The newest version".to_owned(), |number| format!("The newest version, {number}"));
    let effects = ctx.removal_effects(&metadata).await.join(" ");
    let choices = [
        ("newest", newest.as_str(), "You can restore it.", rights.may("delete", &data)),
        ("all", "The secret with all its versions", effects.as_str(), rights.may("delete", &metadata)),
    ];
    let first = choices.iter().position(|choice| choice.3);
    let body = html! {
        section.card.form {
            @if let Some(error) = &error { (parts::notice(StatusStyle::Bad, html! { (error) })) }
            form method="post" {
                (present.field(ctx, true))
                @if let Some(tag) = &metadata_tag { input type="hidden" name=(METADATA_TAG) value=(tag); }
                @if kv.is_versioned {
                    fieldset.choices {
                        legend { "What do you want to delete?" }
                        @for (at, (value, text, help, may)) in choices.iter().enumerate() {
                            @if *may { label { input type="radio" name="what" value=(value) checked[Some(at) == first]; span { strong { (text) } " " span.faint { (help) } } } }
                        }
                    }
                } @else { p.lead { "The engine stores no older versions. " (effects) } }
                div.actions { button.button.danger type="submit" { "Delete" } a.button href=(kv.mount.at(path)) { "Cancel" } }
            }
        }
    };
    Ok(kv
        .step(path, format!("Delete {}", path.rsplit('/').next().unwrap_or(path)), body)
        .call(ApiCall::delete(if kv.is_versioned { data } else { metadata }))
        .into())
}

/// Creates a call that deletes, undeletes or destroys a version.
pub fn versions(kv: &Kv, what: &str, path: &str, version: u64) -> ApiCall {
    ApiCall::write(kv.api(what, path), json!({ "versions": [version] }))
}
