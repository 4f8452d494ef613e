//! Forms that send one request to the API: rendering, validation, sending and the response. Most forms use this module, whether an engine
//! declares their fields or `screens::actions` lists them.

use std::borrow::Cow;

use maud::{Html, html};
use serde_json::{Map, Value};

use super::browser::{FormData, in_path};
use super::call::ApiCall;
use super::conflict;
use super::input::{self, Input};
use super::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome, data_of, texts};
use super::parts::{self, StatusStyle};
use crate::advice::{self, in_form_words};

/// Form field for the TTL of a wrapped response. It is not a field of the API.
pub const WRAP: &str = "~wrap";

/// Form for one API request.
pub struct ActionForm {
    /// Title of the form.
    pub title: String,
    /// Description or warning above the fields.
    pub about: String,
    /// Sentence of the preview. `{name}` is a member of the response to the dry run.
    pub outcome: String,
    /// Sentence about the result. `{name}` is the value of a field. Empty: a sentence about the API path.
    pub done: String,
    /// Next step, shown with the response.
    pub next: String,
    /// Reason why the submitted form is not sent; empty if there is none.
    pub objection: String,
    /// Navigation section of the form.
    pub area: NavSection,
    /// HTTP method.
    pub method: &'static str,
    /// Start of the API path, without placeholders.
    pub base: String,
    /// Rest of the API path, with placeholders as in routes.
    pub pattern: Cow<'static, str>,
    /// Fields of the form.
    pub inputs: Vec<Input>,
    /// Label of the button.
    pub button: String,
    /// Whether to skip the response, because the next screen contains the same data.
    pub is_quiet: bool,
    /// Whether the request deletes data or cannot be undone.
    pub is_danger: bool,
    /// Whether the API supports `dry_run`, to preview the request's effects.
    pub has_preview: bool,
    /// Text that the user must type to confirm.
    pub confirm: Option<String>,
    /// Address to open after the request, with placeholders as in `pattern`. Empty: the last breadcrumb.
    pub then: &'static str,
    /// Breadcrumbs. The last one is also the destination after the request.
    pub way: Vec<(String, String)>,
}

/// Returns the warnings of a response that apply to Coffer. Clients of the API expect Vault's text about an outage in some responses.
fn warnings(response: &Value) -> Vec<String> {
    let mut warnings = texts(&response["warnings"]);
    warnings.retain(|text| !text.contains("Vault will be unavailable") && !text.starts_with("Nothing was changed"));
    warnings
}

/// Converts an endpoint's help text to the imperative: `Makes a key.` becomes `Make a key`.
pub fn imperative(help: &str) -> String {
    let bare = |verb: &str| {
        let is_longer = ["shes", "ches", "sses", "xes"].iter().any(|end| verb.ends_with(end));
        let stem = if is_longer { verb.strip_suffix("es") } else { verb.strip_suffix('s').filter(|stem| !stem.ends_with('s')) };
        stem.unwrap_or(verb).to_owned()
    };
    let words: Vec<&str> = help.trim_end_matches('.').split(' ').collect();
    // The first word is a verb, and so is a verb after `or`: `Makes or changes`, `Changes a role, or resets it`.
    let is_verb =
        |at: usize| at == 0 || words[at - 1] == "or" && (at == 2 || words.get(at.wrapping_sub(2)).is_some_and(|word| word.ends_with(',')));
    words.iter().enumerate().map(|(at, word)| if is_verb(at) { bare(word) } else { (*word).to_owned() }).collect::<Vec<_>>().join(" ")
}

/// Replaces the placeholders of `pattern`. Returns `None` if a value is missing.
pub fn fill(pattern: &str, values: &[(String, String)]) -> Option<String> {
    let part = |part: &str| match part.strip_prefix([':', '*']) {
        None => Some(part.to_owned()),
        Some(name) => {
            let value = values.iter().find(|(key, _)| key == name).map(|(_, value)| value.trim_matches('/').to_owned());
            value.or_else(|| part.starts_with('*').then(String::new))
        }
    };
    let filled = pattern.split('/').map(part).collect::<Option<Vec<_>>>()?.join("/");
    Some(filled.trim_end_matches('/').to_owned())
}

impl ActionForm {
    fn back(&self) -> &str {
        self.way.last().map_or("/ui/", |(_, to)| to)
    }

    fn call(&self, path: String, data: Map<String, Value>) -> ApiCall {
        let secret = self.inputs.iter().filter(|input| input.kind == input::InputKind::Secret).map(|input| input.name.to_string());
        let mut call = ApiCall { method: self.method, path, ..ApiCall::default() }.hiding(secret);
        if matches!(self.method, "GET" | "LIST") {
            let plain = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            call.query = data.iter().map(|(name, value)| (name.clone(), plain(value))).collect();
        } else {
            call.data = data;
        }
        call.wrap = call.data.remove(WRAP).and_then(|ttl| ttl.as_str().map(str::to_owned));
        call
    }

    async fn screen(&self, ctx: &PageContext<'_>, errors: &[String]) -> Screen {
        self.screen_with(ctx.is_sent().then_some(&ctx.form), errors, self.removal_preview(ctx).await)
    }

    /// Renders what the server would remove, if the form has the complete path.
    async fn removal_preview(&self, ctx: &PageContext<'_>) -> Html {
        let is_removal = self.is_danger && (self.method == "DELETE" || self.base.starts_with("sys/leases/revoke-"));
        let in_path = self.inputs.iter().filter(|input| input.is_in_path && !input.value.is_empty());
        let values = Vec::from_iter(in_path.map(|input| (input.name.to_string(), input.value.clone())));
        match fill(&self.pattern, &values).filter(|_| is_removal) {
            Some(path) => ctx.removal_preview(&format!("{}{path}", self.base)).await,
            None => html! {},
        }
    }

    fn screen_with(&self, sent: Option<&FormData>, errors: &[String], preview: Html) -> Screen {
        let errors = Vec::from_iter(errors.iter().map(|error| in_form_words(error, &self.inputs)));
        let is_named = |input: &Input| errors.iter().any(|error| error.contains(&format!("“{}”", input.label)));
        let inputs = Vec::from_iter(self.inputs.iter().map(|input| Input { is_rare: input.is_rare && !is_named(input), ..input.clone() }));
        let body = html! {
            section.card.form {
                @if !self.about.is_empty() { p.lead { (self.about) } }
                (preview)
                @if !errors.is_empty() {
                    (parts::notice(StatusStyle::Bad, html! { strong { "The request failed" } ul { @for error in &errors { li { (error) } } } }))
                }
                form method="post" {
                    (input::show_all(&inputs, sent))
                    @if let Some(word) = &self.confirm {
                        div.field {
                            label for="confirm" { "Type " code { (word) } " to confirm" }
                            input type="text" id="confirm" name="~confirm" autocomplete="off" spellcheck="false" required;
                        }
                    }
                    div.actions {
                        button.button.(if self.is_danger && !self.has_preview { "danger" } else { "main" }) type="submit" { (if self.has_preview { "Preview changes" } else { &self.button }) }
                        a.button href=(self.back()) { "Cancel" }
                    }
                }
            }
        };
        let mut screen = Screen { way: self.way.clone(), ..Screen::new(self.area, self.title.clone(), body) };
        screen.status = if errors.is_empty() { 200 } else { 422 };
        let fields = self.inputs.iter().filter(|input| input.is_required && !input.is_in_path);
        let fields = fields.map(|input| (input.name.to_string(), Value::from("…"))).collect();
        let values: Vec<_> = self
            .inputs
            .iter()
            .filter(|input| input.is_in_path)
            .map(|input| (input.name.to_string(), if input.value.is_empty() { input.name.to_uppercase() } else { input.value.clone() }))
            .collect();
        match fill(&self.pattern, &values) {
            Some(path) => screen.call(self.call(format!("{}{path}", self.base), fields)),
            None => screen,
        }
    }

    /// Returns the stored fields that the user has changed, each with its label, its former text and its new text.
    fn changes<'f>(&'f self, ctx: &'f PageContext<'_>) -> impl Iterator<Item = (&'f str, &'f str, &'f str)> {
        let stored = self.inputs.iter().filter(|input| input.is_stored && input.kind != input::InputKind::Secret);
        let texts = stored.map(|input| (input.label.as_ref(), ctx.form.text(&format!("was~{}", input.name)), ctx.form.text(&input.name)));
        texts.filter(|(_, before, after)| before != after)
    }

    /// Renders the preview of a request, with a button that confirms it.
    fn preview(&self, ctx: &PageContext<'_>, response: &Value) -> Screen {
        let mut data = data_of(response.clone());
        data.remove("dry_run");
        let checks: Vec<(String, String)> = data
            .iter()
            .filter_map(|(name, value)| Some((input::label(name.strip_prefix("check_")?), value.as_str()?.to_owned())))
            .collect();
        let is_ready = data.get("ready").and_then(Value::as_bool).unwrap_or(true);
        let warnings = warnings(response);
        let fill =
            |text: String, (name, value): (&String, &Value)| text.replace(&format!("{{{name}}}"), value.as_str().unwrap_or_default());
        let outcome = data.iter().fold(self.outcome.clone(), fill);
        let body = html! {
            section.card.form {
                @if !outcome.is_empty() { h2 { (outcome) } }
                @if !self.about.is_empty() { p.lead { (self.about) } }
                (parts::notice(if self.is_danger { StatusStyle::Bad } else { StatusStyle::Busy }, html! {
                    strong { "Preview of the changes" }
                    @for (label, before, after) in self.changes(ctx) { p { (label) ": " (before) " → " strong { (after) } } }
                    @if warnings.is_empty() { p { "There are no warnings." } }
                    @else { ul { @for text in &warnings { li { (in_form_words(text, &self.inputs)) } } } }
                }))
                @if !checks.is_empty() {
                    h2 { "Checks" }
                    ul.checks { @for (name, message) in &checks {
                        @let (tone, text) = match message.split_once(": ") { Some(("ok", text)) => (StatusStyle::Good, text), Some(("failed", text)) => (StatusStyle::Bad, text), Some((_, text)) => (StatusStyle::Busy, text), None => (StatusStyle::Plain, message.as_str()) };
                        li { (parts::badge(tone, name)) " " @match text.strip_prefix("both are ").filter(|_| name == "Version") {
                            Some(api) => { "both clusters serve API version " (api) "; this node runs Coffer " (coffer_types::release()) },
                            None => (text),
                        } }
                    } }
                }
                form method="post" {
                    @for (name, value) in ctx.form.iter() { input type="hidden" name=(name) value=(value); }
                    @if !ctx.is_sent() { (input::show_all(&self.inputs, None)) }
                    input type="hidden" name="~sure" value="yes";
                    div.actions {
                        button.button.(if self.is_danger { "danger" } else { "main" }) type="submit" { (self.button) @if !is_ready { " despite failed checks" } }
                        a.button href=(self.back()) { "Cancel" }
                    }
                }
            }
        };
        Screen { way: self.way.clone(), ..Screen::new(self.area, self.title.clone(), body) }
    }

    /// Renders the form, or sends its request.
    ///
    /// # Errors
    /// If the session has expired.
    pub async fn show(&self, ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
        let starts_with_preview = self.has_preview && self.inputs.iter().all(|input| input.is_rare);
        if !ctx.is_sent() && !starts_with_preview {
            return Ok(self.screen(ctx, &[]).await.into());
        }
        let (values, mut data) = match input::read(&self.inputs, &ctx.form) {
            Ok(read) => read,
            Err(input_errors) => return Ok(self.screen(ctx, &input_errors).await.into()),
        };
        if self.confirm.as_ref().is_some_and(|word| word != ctx.form.text("~confirm")) {
            return Ok(self.screen(ctx, &["Nothing was changed: the confirmation text doesn't match".to_owned()]).await.into());
        }
        if !self.objection.is_empty() {
            return Ok(self.screen(ctx, std::slice::from_ref(&self.objection)).await.into());
        }
        let Some(path) = fill(&self.pattern, &values) else { return Err(ScreenError::NotFound) };
        data.remove(conflict::TAG);
        let mut call = self.call(format!("{}{path}", self.base), data).only_if(conflict::condition(&ctx.form));
        if self.has_preview && !ctx.form.has("~sure") {
            call.data.insert("dry_run".to_owned(), true.into());
            return match ctx.call_api(&call).await {
                Ok(response) => match response["data"]["check_token"].as_str().and_then(|check| check.strip_prefix("failed: ")) {
                    Some(reason) => Ok(self.screen(ctx, &[format!("Activation token: {reason}")]).await.into()),
                    None => Ok(self.preview(ctx, &response).into()),
                },
                Err(api_error) => Ok(self.screen(ctx, &[api_error.text_with_path()]).await.into()),
            };
        }
        let next = fill(self.then, &values).filter(|next| !next.is_empty()).map(|next| in_path(&format!("{next}/")));
        match ctx.submit(&call).await {
            Ok(response) => Ok(self.result(ctx, call, response, next)),
            Err(api_error) if api_error.is_conflict() && call.condition.is_some() => {
                let (errors, form) = conflict::resolve(&self.inputs, &ctx.form);
                Ok(self.screen_with(Some(&form), &errors, self.removal_preview(ctx).await).into())
            }
            Err(api_error) => Ok(self.screen(ctx, &[api_error.text_with_path()]).await.into()),
        }
    }

    /// Returns the sentence about the result of `call`.
    fn sentence(&self, ctx: &PageContext<'_>, call: &ApiCall) -> String {
        match (self.done.as_str(), self.method) {
            ("", "DELETE") => format!("{} is deleted.", call.path),
            ("", _) => format!("The request to {} succeeded.", call.path),
            (done, _) => {
                let fill = |text: String, input: &Input| {
                    text.replace(&format!("{{{}}}", input.name), ctx.form.text(&input.name).trim_matches('/'))
                };
                self.inputs.iter().filter(|input| input.kind != input::InputKind::Secret).fold(done.to_owned(), fill)
            }
        }
    }

    fn result(&self, ctx: &PageContext<'_>, call: ApiCall, response: Value, next: Option<String>) -> ScreenOutcome {
        let warnings = warnings(&response);
        let data = data_of(response.clone());
        let parts_of_answer = ["auth", "wrap_info"].map(|name| (name, response[name].as_object().cloned().unwrap_or_default()));
        let has_more = parts_of_answer.iter().any(|(_, members)| !members.is_empty());
        if (data.is_empty() || self.is_quiet) && !has_more && !matches!(self.method, "GET" | "LIST") {
            let message = advice::message(self.sentence(ctx, &call), warnings);
            return ScreenOutcome::Redirect { to: next.unwrap_or_else(|| self.back().to_owned()), message, cookies: Vec::new() };
        }
        let is_once = has_more || parts::has_secret(&Value::Object(data.clone()));
        let body = html! {
            @if !warnings.is_empty() { (parts::notice(StatusStyle::Busy, html! { @for text in &warnings { p { (text) } } })) }
            @if is_once { (parts::notice(StatusStyle::Plain, html! { "This is shown once. Copy what you need before you leave. " (self.next) })) }
            section.card data-once[is_once] {
                @if data.is_empty() && !has_more { p.faint { "The response is empty." } }
                @for (_, members) in parts_of_answer.iter().chain([&("", data)]) {
                    @if !members.is_empty() {
                        dl.facts { @for (name, value) in members { div { dt { (input::label(name)) } dd { (parts::value(name, value)) } } } }
                    }
                }
            }
            div.actions { (parts::done(self.back())) }
        };
        Screen { way: self.way.clone(), ..Screen::new(self.area, self.title.clone(), body) }.call(call).into()
    }
}

/// Returns the address of a screen below `/ui/`.
pub fn at(path: &str) -> String {
    in_path(&format!("/ui/{path}"))
}

#[cfg(test)]
mod tests {
    use super::{fill, imperative};

    #[test]
    fn help_texts_become_imperative() {
        for (help, expected) in [
            ("Makes or changes a user.", "Make or change a user"),
            ("Changes one setting of a role, or resets it.", "Change one setting of a role, or reset it"),
            ("Checks signatures or HMACs.", "Check signatures or HMACs"),
            ("Hashes an input.", "Hash an input"),
            ("Issues a certificate.", "Issue a certificate"),
        ] {
            assert_eq!(imperative(help), expected);
        }
    }

    #[test]
    fn a_path_is_filled_only_if_all_values_exist() {
        let values = [("name".to_owned(), "a b".to_owned()), ("rest".to_owned(), "x/y/".to_owned())];
        for (pattern, expected) in [
            ("keys/:name/rotate", Some("keys/a b/rotate")),
            ("data/*rest", Some("data/x/y")),
            ("data/*other", Some("data")),
            ("export/:kind/:name", None),
            ("config", Some("config")),
        ] {
            assert_eq!(fill(pattern, &values).as_deref(), expected, "{pattern}");
        }
    }
}
