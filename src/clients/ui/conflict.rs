//! Conditional writes of forms. A form carries the tag of the object that it shows, so it overwrites no later change of another user.

use maud::{Html, html};
use serde_json::{Map, Value};

use super::browser::FormData;
use super::call::{ApiCall, ApiError};
use super::input::{Input, InputKind};
use super::page_context::{PageContext, data_of};
use super::parts::{self, StatusStyle};
use coffer_types::condition::{Condition, ETAG, WANTS_ETAG};

/// Name of the hidden field. It is not a field of the API.
pub const TAG: &str = "~tag";
/// In place of a tag: the form creates its object.
pub const ABSENT: &str = "absent";

pub const EXISTS: &str = "This name already exists. Choose another one, or open the existing object to change it.";
const CHANGED: &str = "Somebody has changed this since you opened the form. Your input is below: submit it again to apply it.";
const DELETED: &str = "Somebody has deleted this since you opened the form. Your input is below: submit it again to apply it.";

/// The result of a read, with the tag of the object.
pub struct Tagged {
    /// The `data` of the response.
    pub data: Result<Map<String, Value>, ApiError>,
    /// Empty if writes of the path take no condition.
    pub tag: String,
}

impl Tagged {
    /// Returns the hidden field of a form that shows this state.
    pub fn input(&self) -> Input {
        input(&self.tag)
    }

    /// Renders the hidden field. A form that is shown again keeps its tag, unless it reports the conflict.
    pub fn field(&self, ctx: &PageContext<'_>, has_conflict: bool) -> Html {
        let tag = if ctx.is_sent() && !has_conflict { ctx.form.text(TAG) } else { &self.tag };
        html! { input type="hidden" name=(TAG) value=(tag); }
    }

    /// Renders the conflict with this state, whose contents are `present`.
    pub fn notice(&self, present: Html) -> Html {
        let content = html! {
            p { strong { "Nothing was saved. " } (explain(&self.tag)) }
            @if self.tag != ABSENT { p { "This is stored now:" } (present) }
        };
        parts::notice(StatusStyle::Bad, content)
    }
}

/// Returns the hidden field with `tag`, or with [`ABSENT`].
pub fn input(tag: &str) -> Input {
    Input::new(TAG, "", InputKind::Hidden).value(tag)
}

/// Returns the condition of a submitted form.
pub fn condition(form: &FormData) -> Option<Condition> {
    form.get(TAG).and_then(|tag| if tag == ABSENT { Some(Condition::Absent) } else { Condition::of_match(tag) })
}

fn explain(present_tag: &str) -> &'static str {
    if present_tag == ABSENT { DELETED } else { CHANGED }
}

/// Returns the messages about a conflict, and the form to show with them. `inputs` have the present state.
pub fn resolve(inputs: &[Input], sent: &FormData) -> (Vec<String>, FormData) {
    let present_tag = inputs.iter().find(|input| input.name == TAG).map_or(ABSENT, |input| &input.value);
    if sent.text(TAG) == ABSENT && present_tag == ABSENT {
        return (vec![EXISTS.to_owned()], sent.clone());
    }
    let is_changed = |input: &&Input| input.is_stored && !input.is_in_path && input.value != sent.text(&format!("was~{}", input.name));
    let changes = inputs.iter().filter(|input| input.kind != InputKind::Secret).filter(is_changed).map(|input| {
        let value = if input.value.is_empty() { "empty" } else { &input.value };
        format!("{} is now: {}", input.label, value.replace('\n', ", "))
    });
    ([explain(present_tag).to_owned()].into_iter().chain(changes).collect(), sent.with(TAG, present_tag))
}

impl PageContext<'_> {
    /// Reads an object for a form that changes it. With a version in `call`, the tag is still that of the newest one.
    pub async fn tagged(&self, call: &ApiCall) -> Tagged {
        let mut request = self.request_of(call);
        request.headers.push((WANTS_ETAG.to_owned(), b"true".to_vec()));
        let response = self.node.call(request).await;
        let data = self.body_of(call, &response).map(data_of);
        let etag = response.headers.iter().find(|(name, _)| name == ETAG).map(|(_, tag)| String::from_utf8_lossy(tag).replace('"', ""));
        let is_absent = data.as_ref().is_err_and(|error| error.status == 404 && error.body["data"].is_null());
        Tagged { data, tag: etag.map(|tag| if is_absent { ABSENT.to_owned() } else { tag }).unwrap_or_default() }
    }
}
