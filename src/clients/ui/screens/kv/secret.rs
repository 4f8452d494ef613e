//! Secret screen: field names with masked values, which can be copied without being shown.

use maud::html;
use serde_json::{Map, Value, json};

use super::{Kv, remove};
use crate::call::{ApiCall, ApiError};
use crate::conflict;
use crate::page_context::{PageContext, ScreenError, ScreenOutcome, data_of};
use crate::parts::{self, StatusStyle};
use crate::screens::history::HISTORY;
use crate::screens::permissions;

/// Version of a secret.
#[derive(Default)]
pub struct Version {
    /// Data of the secret; `None` if the version is deleted.
    pub data: Option<Map<String, Value>>,
    /// Metadata from KV version 2.
    pub metadata: Value,
}

impl Version {
    /// Returns the version number; 0 without versioning.
    pub fn number(&self) -> u64 {
        self.metadata["version"].as_u64().unwrap_or(0)
    }

    /// Returns the version that a read has returned.
    ///
    /// # Errors
    /// If the version does not exist, or the API has returned an error.
    pub fn of(kv: &Kv, read: Result<Map<String, Value>, ApiError>) -> Result<Self, ApiError> {
        let mut data = match read {
            // For a deleted version, the API returns a 404 with the deletion time.
            Err(error) if error.status == 404 && error.body["data"]["metadata"].is_object() => data_of(error.body),
            read => read?,
        };
        if !kv.is_versioned {
            return Ok(Self { data: Some(data), metadata: Value::Null });
        }
        let metadata = data.remove("metadata").unwrap_or_default();
        Ok(Self { data: data.remove("data").and_then(|data| if let Value::Object(data) = data { Some(data) } else { None }), metadata })
    }

    /// Renders the names with their masked values.
    pub fn facts(&self) -> maud::Html {
        html! { dl.facts.secret { @for (name, value) in self.data.iter().flatten() { div { dt { (name) } dd { (parts::masked(name, &text_of(value))) } } } } }
    }
}

/// Formats a value for display and editing: text as it is, other values as JSON.
pub fn text_of(value: &Value) -> String {
    value.as_str().map_or_else(|| serde_json::to_string_pretty(value).unwrap_or_default(), str::to_owned)
}

/// Reads a version of a secret; the newest if `number` is empty.
///
/// # Errors
/// If the version does not exist, or the API returns an error.
pub async fn read(ctx: &PageContext<'_>, kv: &Kv, path: &str, number: &str) -> Result<Version, ScreenError> {
    Ok(Version::of(kv, ctx.call_api(&ApiCall::read(kv.api("data", path)).with("version", number)).await.map(data_of))?)
}

/// Shows a secret, or wraps it if the form requests that.
///
/// # Errors
/// If the secret does not exist, or the API returns an error.
pub async fn show(ctx: &PageContext<'_>, kv: &Kv, path: &str) -> Result<ScreenOutcome, ScreenError> {
    let number = ctx.query.text("version");
    let call = ApiCall::read(kv.api("data", path)).with("version", number);
    if let Some(version) = ctx.form.get("undelete").and_then(|version| version.parse().ok()) {
        ctx.call_api(&remove::versions(kv, "undelete", path, version)).await?;
        let message = format!("Version {version} is restored.");
        return Ok(ScreenOutcome::Redirect { to: ctx.request.uri.clone(), message, cookies: Vec::new() });
    }
    if ctx.is_sent() {
        return if ctx.form.has("restore") { restore(ctx, kv, path, number).await } else { wrap(ctx, kv, path, call).await };
    }
    let [data_path, delete_path, metadata_path, undelete_path] =
        ["data", "delete", "metadata", "undelete"].map(|section| kv.api(section, path));
    let rights = ctx.rights(&[&data_path, &delete_path, &metadata_path, &undelete_path, HISTORY, permissions::WHO_CAN]).await;
    let present = ctx.tagged(&call).await;
    let version = match Version::of(kv, present.data.clone()) {
        // A policy can allow writing but not reading.
        Err(error) if error.status == 403 && rights.may_write(&data_path) && !rights.may("read", &data_path) => {
            let body = parts::empty(
                "You have permission to write this secret, but not to read it",
                "Saving replaces all of its data.",
                Some(parts::main_button(&kv.at(path, "edit"), "Write the secret")),
            );
            return Ok(kv.screen(path, body).into());
        }
        read => read?,
    };
    let is_old = !number.is_empty();
    let body = html! {
        (kv.tabs(path, "Secret", rights.may("read", &metadata_path)))
        @if kv.is_versioned {
            p.facts-line {
                "Version " strong { (version.number()) } ", written " (parts::moment(version.metadata["created_time"].as_str().unwrap_or_default()))
                @if is_old { " · " a href=(kv.mount.at(path)) { "Show the newest" } }
            }
        }
        @match &version.data {
            None => (gone(&version, rights.may_write(&undelete_path))),
            Some(data) => {
                section.card {
                    @if data.is_empty() { p.faint { "The secret is empty." } }
                    (version.facts())
                }
                @if !data.is_empty() {
                    div.actions.below {
                        @if data.len() > 1 { button.button type="button" data-show-all aria-pressed="false" hidden { "Show all" } }
                        span.copy-all data-value { span data-text hidden { (serde_json::to_string_pretty(data).unwrap_or_default()) } button.button type="button" data-copy hidden { "Copy all as JSON" } }
                        form method="post" { button.button type="submit" { "Share with a wrapping token" } }
                    }
                }
            }
        }
    };
    let actions = html! {
        (kv.history(&rights, path))
        @if rights.may_write(permissions::WHO_CAN) { (permissions::readers_button(&data_path)) }
        @if rights.may_write(&data_path) {
            @if is_old && version.data.is_some() {
                form method="post" { (present.field(ctx, false)) button.button.main type="submit" name="restore" value="yes" { "Restore this version" } }
                (parts::button(&kv.at(path, &format!("edit&version={}", version.number())), "Edit"))
            } @else if !is_old { (parts::main_button(&kv.at(path, "edit"), "Edit")) }
        }
        @if rights.may("delete", &data_path) || rights.may_write(&delete_path) || rights.may("delete", &metadata_path) { (parts::danger_button(&kv.at(path, "delete"), "Delete")) }
    };
    Ok(kv.screen(path, body).actions(actions).call(call).into())
}

fn gone(version: &Version, may_undelete: bool) -> maud::Html {
    let is_destroyed = version.metadata["destroyed"] == true;
    let when = version.metadata["deletion_time"].as_str().unwrap_or_default();
    let title = if is_destroyed { "This version was destroyed" } else { "This version was deleted" };
    let text = if is_destroyed { "The data was deleted permanently." } else { "You can restore it." };
    let undelete =
        html! { form method="post" { button.button.main type="submit" name="undelete" value=(version.number()) { "Undelete" } } };
    html! {
        (parts::empty(title, text, (may_undelete && !is_destroyed).then_some(undelete)))
        @if !is_destroyed { p.faint { "Deleted " (parts::moment(when)) } }
    }
}

/// Saves the data of an older version as the newest one, unless the secret has changed since the page showed it.
async fn restore(ctx: &PageContext<'_>, kv: &Kv, path: &str, number: &str) -> Result<ScreenOutcome, ScreenError> {
    let (old, newest) = (read(ctx, kv, path, number).await?, read(ctx, kv, path, "").await?);
    let data = old.data.ok_or(ScreenError::NotFound)?;
    let call = ApiCall::write(kv.api("data", path), json!({ "data": data, "options": { "cas": newest.number() } }));
    let response = ctx.call_api(&call.only_if(conflict::condition(&ctx.form))).await?;
    let message = format!("Version {number} is restored as version {}.", response["data"]["version"]);
    Ok(ScreenOutcome::Redirect { to: kv.mount.at(path), message, cookies: Vec::new() })
}

/// Response wrapping: creates a one-time token for the secret.
async fn wrap(ctx: &PageContext<'_>, kv: &Kv, path: &str, call: ApiCall) -> Result<ScreenOutcome, ScreenError> {
    let call = ApiCall { wrap: Some("30m".to_owned()), ..call };
    let response = ctx.call_api(&call).await?;
    let token = response["wrap_info"]["token"].as_str().unwrap_or_default();
    let body = html! {
        (parts::notice(StatusStyle::Good, html! { "Anyone with this token can read the secret once, within 30 minutes, without other permissions." }))
        section.card data-once { dl.facts { div { dt { "Wrapping token" } dd { (parts::masked("Wrapping token", token)) } } div { dt { "To open it" } dd { code { "coffer unwrap TOKEN" } " or Tools, Unwrap" } } } }
        div.actions { (parts::done(&kv.mount.at(path))) }
    };
    Ok(kv.screen(path, body).call(call).into())
}
