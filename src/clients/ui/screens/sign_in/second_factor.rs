//! Second factor of a login. The form contains the state of the login, so that neither the address nor a node has to store it.

use maud::html;
use serde_json::{Map, Value, json};

use super::{failed, go, go_on, title};
use crate::browser::url;
use crate::call::{ApiCall, ApiError};
use crate::page_context::{NavSection, PageContext, Screen, ScreenOutcome};

/// Prefix of fields with codes; the rest is the id of the MFA method.
const CODE: &str = "code~";

/// MFA method.
#[derive(Debug, PartialEq, Eq)]
struct MfaMethod {
    id: String,
    name: String,
    /// Whether this method is required, without an alternative.
    is_needed: bool,
    /// Whether the method sends a push notification if the user enters no passcode.
    has_push: bool,
}

fn has_push(method: &Value) -> bool {
    method["uses_passcode"] == false
}

/// Returns the methods of each enforcement, any of which is sufficient.
fn alternatives(requirement: &Value) -> impl Iterator<Item = &[Value]> {
    let rules = requirement["mfa_constraints"].as_object().into_iter().flat_map(Map::values);
    rules.map(|rule| rule["any"].as_array().map(Vec::as_slice).unwrap_or_default())
}

/// Requests a push notification for each enforcement that no passcode in `payload` is for.
fn add_pushes(requirement: &Value, payload: &mut Map<String, Value>) {
    let id = |method: &Value| method["id"].as_str().unwrap_or_default().to_owned();
    for any in alternatives(requirement) {
        if !any.iter().any(|method| payload.contains_key(&id(method))) {
            payload.extend(any.iter().find(|method| has_push(method)).map(|method| (id(method), json!([]))));
        }
    }
}

/// Returns the MFA methods that a login requires, without duplicates from multiple enforcements.
fn factors(requirement: &Value) -> Vec<MfaMethod> {
    let mut factors_found: Vec<MfaMethod> = Vec::new();
    for any in alternatives(requirement) {
        for method in any {
            let Some(id) = method["id"].as_str() else { continue };
            let name = method["name"].as_str().filter(|name| !name.is_empty()).unwrap_or("your telephone");
            match factors_found.iter_mut().find(|factor| factor.id == id) {
                Some(existing) => existing.is_needed |= any.len() == 1,
                None => factors_found.push(MfaMethod {
                    id: id.to_owned(),
                    name: name.to_owned(),
                    is_needed: any.len() == 1,
                    has_push: has_push(method),
                }),
            }
        }
    }
    factors_found
}

/// Renders the form for the codes. Returns `None` if the login requires none.
pub fn ask(ctx: &PageContext<'_>, requirement: &Value, to: &str, error: Option<&ApiError>) -> Option<Screen> {
    requirement["mfa_request_id"].as_str()?;
    let factors = factors(requirement);
    let body = html! {
        section.card.form.sign-in {
            @if let Some(error) = error { (failed(error)) }
            form method="post" action="/ui/sign-in/code" data-leaves {
                input type="hidden" name="wanted" value=(requirement.to_string());
                input type="hidden" name="to" value=(to);
                @if factors.len() > 1 && !factors.iter().any(|factor| factor.is_needed) { p { "Use one of these." } }
                @for (at, factor) in factors.iter().enumerate() {
                    @let id = format!("code-{at}");
                    div.field {
                        label for=(id) { "Passcode of " (factor.name) }
                        input type="text" inputmode="numeric" autocomplete="one-time-code" id=(id) name=(format!("{CODE}{}", factor.id)) required[factor.is_needed && !factor.has_push] autofocus[at == 0];
                        @if factor.has_push { p.help { "Leave it empty to get a push notification, and approve that on your phone." } }
                    }
                }
                div.actions { button.button.main type="submit" { "Verify" } a.button href=(url("/ui/sign-in", &[("to", to)])) { "Start over" } }
            }
        }
    };
    let mut screen = Screen::new(NavSection::External, title(ctx), body);
    if error.is_some() {
        screen.status = 403;
    }
    Some(screen)
}

/// Completes the login with the submitted codes, or shows the form again. Without a login in progress, redirects to the sign-in screen.
pub async fn show(ctx: &PageContext<'_>) -> ScreenOutcome {
    let (to, requirement_json) = (ctx.form.text("to"), serde_json::from_str::<Value>(ctx.form.text("wanted")).unwrap_or_default());
    let again = |error| ask(ctx, &requirement_json, to, Some(&error)).map_or_else(|| go("/ui/sign-in"), ScreenOutcome::from);
    let codes = ctx.form.iter().filter_map(|(name, typed)| {
        let code: String = typed.split_whitespace().collect();
        (!code.is_empty()).then_some((name.strip_prefix(CODE)?.to_owned(), json!([code])))
    });
    let mut codes: Map<String, Value> = codes.collect();
    add_pushes(&requirement_json, &mut codes);
    if codes.is_empty() {
        return again(ApiError::because("the passcode is missing"));
    }
    let call = ApiCall::write("sys/mfa/validate", json!({ "mfa_request_id": requirement_json["mfa_request_id"], "mfa_payload": codes }));
    let shown = match ctx.call_with_token(&call, None).await {
        Ok(response) => go_on(ctx, &response, to).await,
        Err(error) => Err(error),
    };
    shown.unwrap_or_else(again)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_mfa_method_is_requested_once() {
        let [phone, key] = ["phone", "key"].map(|id| json!({ "id": id, "name": id }));
        let requirement_json = json!({ "mfa_constraints": { "a": { "any": [phone, key] }, "b": { "any": [phone] } } });
        let factors_found: Vec<_> = factors(&requirement_json).into_iter().map(|factor| (factor.id, factor.is_needed)).collect();
        assert_eq!(factors_found, [("phone".to_owned(), true), ("key".to_owned(), false)]);
        assert_eq!(factors(&Value::Null), []);
    }

    #[test]
    fn a_push_notification_replaces_a_missing_passcode() {
        let any = json!([{ "id": "phone", "uses_passcode": true }, { "id": "duo", "uses_passcode": false }]);
        let requirement = json!({ "mfa_constraints": { "a": { "any": any } } });
        for (entered, expected) in [(json!({}), json!({ "duo": [] })), (json!({ "phone": ["1"] }), json!({ "phone": ["1"] }))] {
            let mut payload = coffer_types::object(entered);
            add_pushes(&requirement, &mut payload);
            assert_eq!(Value::Object(payload), expected);
        }
    }
}
