//! Editor for secrets: one row for each field, or the complete secret as JSON. Values keep their types: text stays text, even if it is
//! valid JSON.
//!
//! Writes have a condition. With KV version 2 they also contain the expected version, which a mount may require.

use maud::{Html, html};
use serde_json::{Map, Value, json};

use super::Kv;
use super::secret::{self, Version, text_of};
use crate::browser::FormData;
use crate::call::{ApiCall, ApiError};
use crate::conflict;
use crate::page_context::{PageContext, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};
use coffer_sdk::ExactNumbers;
use coffer_types::condition::Condition;

const INEXACT: &str = "a number would not keep its digits. Put it in quotes, or shorten it";

/// Row of the form.
#[derive(Clone, Debug, Default, PartialEq)]
struct Row {
    name: String,
    value: String,
    /// Whether the value is JSON instead of text.
    is_json: bool,
}

impl Row {
    fn of((name, value): (&String, &Value)) -> Self {
        Self { name: name.clone(), value: text_of(value), is_json: !value.is_string() }
    }
}

fn sent_rows(form: &FormData) -> Vec<Row> {
    let rows = form.all("name").zip(form.all("value")).zip(form.all("type"));
    rows.map(|((name, value), of)| Row { name: name.to_owned(), value: value.to_owned(), is_json: of == "json" }).collect()
}

/// Parses the submitted form.
fn read(form: &FormData) -> Result<Map<String, Value>, String> {
    if form.has("json") {
        return match serde_json::from_str(form.text("json")) {
            Ok(Value::Object(data)) if ExactNumbers::find(form.text("json").as_bytes(), &data).is_some() => Err(INEXACT.to_owned()),
            Ok(Value::Object(data)) => Ok(data),
            Ok(_) => Err("a secret is a JSON object: {\"name\": \"value\"}".to_owned()),
            Err(error) => Err(format!("invalid JSON at line {}, column {}", error.line(), error.column())),
        };
    }
    let mut data = Map::new();
    for row in sent_rows(form).into_iter().filter(|row| !row.name.is_empty() || !row.value.is_empty()) {
        if row.name.is_empty() {
            return Err("a value is missing its name".to_owned());
        }
        let value: Value = if row.is_json {
            serde_json::from_str(&row.value)
                .map_err(|error| format!("{}: invalid JSON at line {}, column {}", row.name, error.line(), error.column()))?
        } else {
            row.value.as_str().into()
        };
        let wrapped = format!("{{\"v\":{}}}", row.value);
        if row.is_json && ExactNumbers::find(wrapped.as_bytes(), &coffer_types::object(json!({ "v": &value }))).is_some() {
            return Err(format!("{}: {INEXACT}", row.name));
        }
        if data.insert(row.name.clone(), value).is_some() {
            return Err(format!("duplicate name {}", row.name));
        }
    }
    Ok(data)
}

/// Restores the original bytes of values that the user has not changed: browsers convert all line ends in text fields.
fn with_original_values(data: &mut Map<String, Value>, before: &Map<String, Value>) {
    let plain = |value: &Value| text_of(value).replace("\r\n", "\n").replace('\r', "\n");
    for (name, value) in data.iter_mut() {
        let is_same = |old: &&Value| old.is_string() == value.is_string() && plain(old) == plain(value);
        // A value that was renamed has another name in the stored secret.
        if let Some(old) = before.get(name).into_iter().chain(before.values()).find(is_same) {
            *value = old.clone();
        }
    }
}

/// Shows the form for a new secret in `folder`.
///
/// # Errors
/// Never; the form shows errors.
pub async fn new(ctx: &PageContext<'_>, kv: &Kv, folder: &str) -> Result<ScreenOutcome, ScreenError> {
    let name = ctx.form.text("path").trim().trim_matches('/');
    let path = format!("{folder}{name}");
    let mut error = None;
    if ctx.is_sent() && !ctx.form.has("~more") && !ctx.form.has("~switch") {
        match (name.is_empty(), read(&ctx.form)) {
            (true, _) => error = Some("the secret needs a path".to_owned()),
            (_, Err(text)) => error = Some(text),
            (_, Ok(data)) => match write(ctx, kv, &path, call(kv, &path, data.into(), Some(0)).only_if(Some(Condition::Absent))).await {
                Ok(shown) => return Ok(shown),
                Err(api_error) if api_error.is_conflict() => {
                    error = Some("a secret already exists at this path: open it to change it".to_owned());
                }
                Err(api_error) => error = Some(api_error.text()),
            },
        }
    }
    let above = html! {
        div.field {
            label for="path" { "Path of this secret" }
            div.joined { span.before { (kv.mount.path) (folder) } input type="text" id="path" name="path" value=(name) required autocomplete="off" spellcheck="false" autocapitalize="off"; }
        }
    };
    let body = form(ctx, &[Row::default()], above, error, &kv.mount.at(folder));
    Ok(kv.step(folder, "Create a secret", body).call(call(kv, &format!("{folder}NAME"), json!({ "name": "…" }), Some(0))).into())
}

/// Shows the form with the secret's current data, or an empty form if the user may not read it.
///
/// # Errors
/// If the secret does not exist, or the API returns an error.
pub async fn change(ctx: &PageContext<'_>, kv: &Kv, path: &str) -> Result<ScreenOutcome, ScreenError> {
    let number = ctx.query.text("version");
    let (mut error, mut has_conflict) = (None, false);
    let cas = ctx.form.text("cas").parse().ok();
    if ctx.is_sent() && !ctx.form.has("~more") && !ctx.form.has("~switch") {
        match read(&ctx.form) {
            Err(text) => error = Some(text),
            Ok(mut data) => {
                let loaded = if number.is_empty() { ctx.form.text("cas") } else { number };
                let mut original: Option<u64> = None;
                if let Ok(Version { data: Some(before), .. }) = secret::read(ctx, kv, path, loaded).await {
                    with_original_values(&mut data, &before);
                    original = loaded.parse().ok().filter(|_| ExactNumbers::may_be_in(&before));
                }
                let mut call = call(kv, path, data.into(), cas).only_if(conflict::condition(&ctx.form));
                // Unchanged numbers keep their digits.
                if let Some(version) = original.filter(|_| kv.is_versioned) {
                    call.data.entry("options").or_insert(Value::Null)["digits_of_version"] = version.into();
                }
                match write(ctx, kv, path, call).await {
                    Ok(shown) => return Ok(shown),
                    Err(api_error) if api_error.is_conflict() => has_conflict = true,
                    Err(api_error) => error = Some(api_error.text()),
                }
            }
        }
    }
    let present = ctx.tagged(&ApiCall::read(kv.api("data", path))).await;
    let is_blind = present.data.as_ref().is_err_and(|api_error| api_error.status == 403);
    let newest = match Version::of(kv, present.data.clone()) {
        // The input of a submitted form stays, also without a secret.
        Err(_) if is_blind || ctx.is_sent() => Version::default(),
        read => read?,
    };
    // Saving an older version creates a new one after the newest.
    let older = if number.is_empty() || is_blind || ctx.is_sent() { None } else { Some(secret::read(ctx, kv, path, number).await?) };
    let (version, cas) = (older.as_ref().unwrap_or(&newest), cas.filter(|_| !has_conflict).unwrap_or(newest.number()));
    let rows: Vec<Row> = version.data.iter().flatten().map(Row::of).chain([Row::default()]).collect();
    let above = html! {
        @if is_blind { (parts::notice(StatusStyle::Busy, html! { "You don't have permission to read this secret, so this form is empty. Saving replaces all of its data." })) }
        @if !number.is_empty() { (parts::notice(StatusStyle::Busy, html! { "This is version " (number) ". Saving it creates a new version with the same data." })) }
        @if has_conflict { (present.notice(newest.facts())) }
        @if kv.is_versioned && !is_blind { input type="hidden" name="cas" value=(cas); }
        (present.field(ctx, has_conflict))
    };
    let body = form(ctx, &rows, above, error, &kv.mount.at(path));
    Ok(kv.step(path, "Edit", body).call(call(kv, path, json!({ "name": "…" }), (!is_blind).then_some(cas))).into())
}

fn call(kv: &Kv, path: &str, data: Value, cas: Option<u64>) -> ApiCall {
    match cas.filter(|_| kv.is_versioned) {
        Some(cas) => ApiCall::write(kv.api("data", path), json!({ "data": data, "options": { "cas": cas } })),
        None if kv.is_versioned => ApiCall::write(kv.api("data", path), json!({ "data": data })),
        None => ApiCall::write(kv.api("data", path), data),
    }
}

async fn write(ctx: &PageContext<'_>, kv: &Kv, path: &str, call: ApiCall) -> Result<ScreenOutcome, ApiError> {
    let message = match ctx.call_api(&call).await?["data"]["version"].as_u64() {
        Some(version) => format!("Saved as version {version}."),
        None => "Saved.".to_owned(),
    };
    Ok(ScreenOutcome::Redirect { to: kv.mount.at(path), message, cookies: Vec::new() })
}

fn form(ctx: &PageContext<'_>, stored: &[Row], above: Html, error: Option<String>, back: &str) -> Html {
    let sent = if ctx.is_sent() && !ctx.form.has("json") { Some(sent_rows(&ctx.form)) } else { None };
    let mut rows = sent.unwrap_or_else(|| stored.to_vec());
    let was_json = ctx.form.has("json");
    let is_json = was_json != ctx.form.has("~switch");
    let mut text = ctx.form.text("json").to_owned();
    // Stay in the current form if the other one cannot represent the data.
    let mut error = error;
    let is_json = match (ctx.form.has("~switch"), read(&ctx.form)) {
        (true, Ok(data)) => {
            text = serde_json::to_string_pretty(&data).unwrap_or_default();
            rows = data.iter().map(Row::of).collect();
            is_json
        }
        (true, Err(text)) => {
            error = Some(text);
            was_json
        }
        _ => is_json,
    };
    if ctx.form.has("~more") || rows.is_empty() {
        rows.push(Row::default());
    }
    html! {
        section.card.form.wide {
            @if let Some(error) = &error { (parts::notice(StatusStyle::Bad, html! { strong { "Nothing was saved: " } (error) })) }
            form method="post" {
                // Browsers press the first button on Enter: make that the one that saves.
                button.unseen type="submit" tabindex="-1" aria-hidden="true" {}
                (above)
                @if is_json {
                    div.field { label for="json" { "Secret" } textarea.code id="json" name="json" rows="12" spellcheck="false" { "\n" (text) } p.help { "JSON object with values of any type." } }
                } @else {
                    fieldset.pairs data-pairs=(rows.len()) {
                        legend { "Names and values" }
                        @for (at, row) in rows.iter().enumerate() { (pair(row, at + 1)) }
                    }
                }
                div.actions.below {
                    @if !is_json { button.button type="submit" name="~more" value="yes" formnovalidate data-more { "Add a row" } }
                    button.button type="submit" name="~switch" value="yes" formnovalidate { (if is_json { "Edit as rows" } else { "Edit as JSON" }) }
                }
                div.actions { button.button.main type="submit" { "Save" } a.button href=(back) { "Cancel" } }
            }
        }
    }
}

fn pair(row: &Row, at: usize) -> Html {
    html! {
        div.pair {
            input type="text" name="name" value=(row.name) placeholder="name" aria-label=(format!("Name {at}")) autocomplete="off" spellcheck="false" autocapitalize="off";
            textarea.hushed name="value" rows=(row.value.lines().count().clamp(1, 8)) placeholder="value" aria-label=(format!("Value {at}")) spellcheck="false" autocapitalize="off" { "\n" (row.value) }
            select name="type" aria-label=(format!("Type of value {at}")) { option value="text" selected[!row.is_json] { "text" } option value="json" selected[row.is_json] { "JSON" } }
            // Without scripts, a row without name and value is omitted too.
            button.quiet type="button" data-remove-row hidden aria-label=(format!("Remove row {at}")) title="Remove" { "×" }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(sent: &str, expected: Result<Value, &str>) {
        assert_eq!(read(&FormData::parse(sent)).map(Value::Object), expected.map_err(str::to_owned), "{sent}");
    }

    #[test]
    fn unchanged_values_keep_their_line_ends() {
        let before = json!({ "cert": "a\r\nb\r", "old": "x\r\n", "n": 1 });
        let mut data = json!({ "cert": "a\nb\n", "renamed": "x\n", "n": "1", "new": "a\nc" });
        with_original_values(data.as_object_mut().unwrap(), before.as_object().unwrap());
        assert_eq!(data, json!({ "cert": "a\r\nb\r", "renamed": "x\r\n", "n": "1", "new": "a\nc" }));
    }

    #[test]
    fn values_keep_their_type() {
        check("name=a&value=12&type=text&name=b&value=12&type=json&name=&value=&type=text", Ok(json!({ "a": "12", "b": 12 })));
        check("name=a&value=+x%0D%0Ay&type=text", Ok(json!({ "a": " x\ny" })));
        check("name=a&value=&type=text", Ok(json!({ "a": "" })));
        check("name=&value=x&type=text", Err("a value is missing its name"));
        check("name=a&value=1&type=text&name=a&value=2&type=text", Err("duplicate name a"));
        check("name=a&value={&type=json", Err("a: invalid JSON at line 1, column 1"));
        check("json=[1]", Err("a secret is a JSON object: {\"name\": \"value\"}"));
        check("json=%7B%22n%22:1.5%7D", Ok(json!({ "n": 1.5 })));
        check("json=%7B%22n%22:12345678901234567890123%7D", Err(INEXACT));
        check("name=a&value=1.50&type=json", Err(&format!("a: {INEXACT}")));
    }
}
