//! What the page adds to a request: the server's preview of a removal, mistyped policies, and errors in the words of the form.

use maud::{Html, html};
use serde_json::Value;

use crate::call::{ApiCall, ApiError};
use crate::input::{Input, InputKind};
use crate::page_context::{PageContext, texts};
use crate::parts::{self, StatusStyle};

impl PageContext<'_> {
    /// Returns the sentences in which the server describes the removal of `path`.
    pub async fn removal_effects(&self, path: &str) -> Vec<String> {
        let call =
            ApiCall { namespace: Some(self.namespace_of(path).to_owned()), ..ApiCall::read(format!("sys/internal/ui/removal/{path}")) };
        match self.call_api(&call).await {
            Ok(response) => texts(&response["data"]["effects"]),
            Err(error) => vec![format!("There is no preview: {}.", error.text())],
        }
    }

    /// Renders the preview of the removal of `path`.
    pub async fn removal_preview(&self, path: &str) -> Html {
        let effects = self.removal_effects(path).await;
        parts::notice(StatusStyle::Busy, html! { strong { "What this does" } ul { @for effect in &effects { li { (effect) } } } })
    }

    /// Sends the request of a form. The response has a warning for each policy that the request names, and that doesn't exist.
    ///
    /// # Errors
    /// If the API returns an error.
    pub async fn submit(&self, call: &ApiCall) -> Result<Value, ApiError> {
        let mut response = self.call_api(call).await?;
        let named = ["policies", "token_policies"].iter().filter_map(|field| call.data.get(*field)).flat_map(texts).collect::<Vec<_>>();
        // The engines of other systems have policies of their own, and the token store warns by itself.
        let takes_policies =
            call.path.starts_with("identity/") || call.path.starts_with("auth/") && !call.path.starts_with("auth/token/create");
        if takes_policies
            && !named.is_empty()
            && let Ok(existing) = self.names(&ApiCall::list("sys/policies/acl")).await
        {
            let missing = named.iter().filter(|name| !name.is_empty() && !existing.contains(&name.to_lowercase()));
            let missing = missing.map(|name| format!("The policy {name} doesn't exist, so it allows nothing."));
            response["warnings"] = texts(&response["warnings"]).into_iter().chain(missing).collect();
        }
        Ok(response)
    }
}

/// Replaces the API's names of the switches in `text` with their labels.
pub fn in_form_words(text: &str, inputs: &[Input]) -> String {
    inputs.iter().filter(|input| input.kind == InputKind::Flag).fold(text.to_owned(), |text, Input { name, label, .. }| {
        let choice = format!("“{label}” to yes");
        text.replace(&format!("et {name}=true"), &format!("et {choice}"))
            .replace(&format!("provide the \"{name}\" argument"), &format!("set {choice}"))
            .replace(&format!("with the \"{name}\" argument"), &format!("and set {choice}"))
            .replace(&format!("{name}=true"), &format!("“{label}”"))
    })
}

/// Returns the message of a redirect: the result, and a line for each warning.
pub fn message(result: String, warnings: impl IntoIterator<Item = String>) -> String {
    [result].into_iter().chain(warnings).collect::<Vec<_>>().join("\n")
}
