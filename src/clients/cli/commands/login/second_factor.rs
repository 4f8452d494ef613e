//! Second factor of a login. Prompts for the codes on a terminal, and otherwise prints the next step.

use serde_json::{Map, Value, json};

use crate::call::ApiCall;
use crate::client::Client;
use crate::failure::Failure;
use crate::invocation::Invocation;
use crate::prompt;

/// Method that satisfies a rule.
#[derive(Debug, PartialEq, Eq)]
struct MfaOption {
    rule: String,
    id: String,
    /// Name for people.
    name: String,
    /// Whether the user approves a push notification instead of entering a passcode.
    is_push: bool,
}

/// Second factors that a login requires.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct MfaRequirement {
    request: String,
    choices: Vec<MfaOption>,
}

impl MfaRequirement {
    /// Returns `None` if the login is complete. Selects the first of several accepted methods.
    pub(super) fn by(envelope: &Map<String, Value>) -> Option<Self> {
        let requirement = envelope.get("auth")?.get("mfa_requirement")?;
        let text = |value: &Value, name: &str| value.get(name).and_then(Value::as_str).unwrap_or_default().to_owned();
        let rules = requirement.get("mfa_constraints")?.as_object()?;
        let choices = rules.iter().filter_map(|(rule, any)| {
            let method = any.get("any")?.as_array()?.first()?;
            let (id, name) = (text(method, "id"), text(method, "name"));
            let is_push = method["uses_passcode"] == false;
            Some(MfaOption { rule: rule.clone(), name: if name.is_empty() { id.clone() } else { name }, id, is_push })
        });
        Some(Self { request: text(requirement, "mfa_request_id"), choices: choices.collect() })
    }

    /// Prompts for the codes and completes the login.
    ///
    /// # Errors
    /// If a code is wrong, or prompts are not possible.
    pub(super) fn complete(&self, run: &Invocation, client: &Client) -> Result<Map<String, Value>, Failure> {
        let mut payload = Map::new();
        for choice in &self.choices {
            if payload.contains_key(&choice.id) {
                continue;
            }
            if choice.is_push {
                run.warn(&format!("Approve the push notification of {}.", choice.name));
                payload.insert(choice.id.clone(), json!([]));
            } else {
                let code = prompt::secret(&format!("Passcode of {} (will be hidden): ", choice.name), run.may_ask())?;
                payload.insert(choice.id.clone(), json!([code.expose()]));
            }
        }
        let call = ApiCall::put("sys/mfa/validate", json!({ "mfa_request_id": self.request, "mfa_payload": payload }));
        let response = client.envelope(&call).map_err(|error| error.during("Error validating the second factor"))?;
        response.ok_or_else(|| Failure::remote("Vault returned an empty secret"))
    }

    /// Returns the command that completes the login.
    pub(super) fn next_step(&self, program: &str) -> String {
        let field = |choice: &MfaOption| format!("\"{}\": [{}]", choice.id, if choice.is_push { "" } else { "\"CODE\"" });
        let codes = self.choices.iter().map(field).collect::<Vec<_>>().join(", ");
        let rules = self.choices.iter().map(|choice| format!("{} ({})", choice.name, choice.rule)).collect::<Vec<_>>().join(", ");
        format!(
            "This login needs a second factor: {rules}. It waits for five minutes:\n\n    \
             {program} write sys/mfa/validate mfa_request_id={} mfa_payload='{{{codes}}}'\n",
            self.request
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_step_is_a_complete_command() {
        let waits = json!({ "auth": { "client_token": "", "mfa_requirement": {
            "mfa_request_id": "r-1",
            "mfa_constraints": { "all": { "any": [{ "type": "totp", "id": "m-1", "uses_passcode": true, "name": "phone" }] }, "ops": { "any": [{ "type": "duo", "id": "m-2", "uses_passcode": false }] } },
        } } });
        let requirement = MfaRequirement::by(waits.as_object().unwrap()).unwrap();
        let text = requirement.next_step("coffer");
        assert!(text.contains("second factor: phone (all)"), "{text}");
        assert!(text.contains(r#"coffer write sys/mfa/validate mfa_request_id=r-1 mfa_payload='{"m-1": ["CODE"], "m-2": []}'"#), "{text}");
        let done = json!({ "auth": { "client_token": "t", "mfa_requirement": null } });
        assert_eq!(MfaRequirement::by(done.as_object().unwrap()), None);
    }
}
