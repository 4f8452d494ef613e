//! HTML of form fields.

use maud::{Html, html};

use super::{Input, InputKind};
use crate::browser::FormData;

/// Renders a field with its label and help text. `sent` contains the submitted values if the form is shown again.
pub fn show(input: &Input, sent: Option<&FormData>) -> Html {
    field(input, sent, false)
}

fn field(input: &Input, sent: Option<&FormData>, is_marked: bool) -> Html {
    let name = input.name.as_ref();
    let id = format!("field-{}", name.replace(['.', ' ', '~'], "-"));
    let help = format!("{id}-help");
    let described = (!input.help.is_empty()).then_some(help.as_str());
    let text = sent.map_or(input.value.as_str(), |sent| sent.text(name));
    if input.kind == InputKind::Hidden {
        return html! { input type="hidden" name=(name) value=(text); };
    }
    let required = input.is_required;
    let before = sent.map_or_else(|| input.is_stored.then_some(input.value.as_str()), |sent| sent.get(&format!("was~{name}")));
    let before = before.filter(|before| !before.is_empty());
    html! {
        div.field {
            label for=(id) { (input.label) @if required && is_marked { span.faint { " (required)" } } }
            @match &input.kind {
                InputKind::Line | InputKind::Duration | InputKind::Bytes => {
                    input type="text" id=(id) name=(name) value=(text) required[required] aria-describedby=[described] autocomplete="off" autocapitalize="off" spellcheck="false"
                        placeholder=[(input.kind == InputKind::Duration).then_some("for example 30m, 12h or 7d")];
                }
                // With `off`, browsers fill in the password of the signed-in user.
                InputKind::Secret => { input type="password" id=(id) name=(name) required[required] aria-describedby=[described] autocomplete=(if input.is_own_password { "current-password" } else { "new-password" }); }
                InputKind::Number => { input type="text" inputmode="numeric" id=(id) name=(name) value=(text) required[required] aria-describedby=[described] autocomplete="off"; }
                InputKind::Flag => {
                    select id=(id) name=(name) aria-describedby=[described] {
                        @for (value, shown) in [("", "default"), ("yes", "yes"), ("no", "no")] {
                            // A stored flag has no default to which it could return.
                            @if before.is_none() || !value.is_empty() { option value=(value) selected[value == text] { (shown) } }
                        }
                    }
                }
                InputKind::Choice(choices) => {
                    select id=(id) name=(name) aria-describedby=[described] { @for (value, shown) in choices.iter() { option value=(value) selected[value == text] { (shown) } } }
                }
                InputKind::Text | InputKind::List | InputKind::Map | InputKind::Json => {
                    textarea.code[input.kind == InputKind::Json] id=(id) name=(name) rows=(if input.kind == InputKind::Json { "4" } else { "2" }) required[required]
                        aria-describedby=[described] spellcheck="false" autocapitalize="off"
                        placeholder=[match input.kind { InputKind::List => Some("one per line"), InputKind::Map => Some("one name=value pair per line"), _ => None }] { "\n" (text) }
                }
                InputKind::Hidden => {}
            }
            @if input.is_encoded {
                label.check { input type="checkbox" name=(format!("encode~{name}")) value="yes" checked[sent.is_none_or(|sent| sent.has(&format!("encode~{name}")))]; " Encode as base64" }
            }
            // Include the stored value, so that unchanged fields are not sent to the API.
            @if let Some(before) = before { input type="hidden" name=(format!("was~{name}")) value=(before); }
            @if !input.help.is_empty() { p.help id=(help) { (input.help) } }
        }
    }
}

/// Renders all fields. Rarely used ones are collapsed.
pub fn show_all(inputs: &[Input], sent: Option<&FormData>) -> Html {
    let (rare, usual): (Vec<_>, Vec<_>) = inputs.iter().partition(|input| input.is_rare);
    html! {
        // Mark required fields only if others are optional.
        @for input in &usual { (field(input, sent, usual.iter().any(|other| !other.is_required && other.kind != InputKind::Hidden))) }
        @if !rare.is_empty() {
            details.more open[sent.is_some_and(|sent| rare.iter().any(|input| sent.text(&input.name) != input.value))] {
                summary { "More options" }
                @for input in rare { (show(input, sent)) }
            }
        }
    }
}
