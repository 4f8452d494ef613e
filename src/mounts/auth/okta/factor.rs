//! Okta's second factor: a one-time code, or approval with Okta Verify, which may ask the user for a number.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::api::{Api, Step};
use super::{LOGIN, Okta};
use coffer_sdk::external::ExternalError;
use coffer_sdk::{EngineError, FieldData};

/// Maximum time for the user's approval. Clients time out after a minute.
const ANSWER_MAX: Duration = Duration::from_secs(50);
const LOOK_EVERY: Duration = Duration::from_millis(if cfg!(test) { 5 } else { 1000 });
/// Maximum length of a nonce in bytes.
const NONCE_MAX: usize = 64;

/// Second factor in a login request.
pub(super) struct MfaInput {
    code: String,
    provider: String,
    nonce: String,
}

impl MfaInput {
    pub(super) fn read(data: &FieldData) -> Result<Self, EngineError> {
        let text = |field: &str| data.text(field).map(Option::unwrap_or_default);
        let given = Self { code: text("totp")?, provider: text("provider")?.to_uppercase(), nonce: text("nonce")? };
        if !["", "OKTA", "GOOGLE"].contains(&given.provider.as_str()) {
            return Err(EngineError::invalid(format!("provider {} is not among the supported ones [GOOGLE OKTA]", given.provider)));
        }
        if given.nonce.len() > NONCE_MAX {
            return Err(EngineError::invalid(format!("nonce can have at most {NONCE_MAX} bytes")));
        }
        Ok(given)
    }

    /// Returns the id of the factor to use.
    fn choose<'f>(&self, factors: &'f [Value]) -> Option<&'f str> {
        let (kind, providers) = match (self.code.as_str(), self.provider.as_str()) {
            ("", _) => ("push", &["OKTA"][..]),
            (_, "") => ("token:software:totp", &["OKTA", "GOOGLE"][..]),
            (_, "OKTA") => ("token:software:totp", &["OKTA"][..]),
            _ => ("token:software:totp", &["GOOGLE"][..]),
        };
        let is_meant = |factor: &&Value| factor["factorType"] == kind && providers.iter().any(|provider| factor["provider"] == *provider);
        factors.iter().find(is_meant)?["id"].as_str()
    }
}

/// Error for a wrong second factor. It can name the reason, because the password was correct.
fn refused(why: &str) -> EngineError {
    EngineError::Invalid(format!("okta auth failed: {why}"))
}

/// Has Okta verify the second factor of a login.
pub(super) async fn check(okta: &Okta, api: &Api<'_>, given: &MfaInput, step: &Value) -> Result<(), EngineError> {
    let factors = step["_embedded"]["factors"].as_array().map(Vec::as_slice).unwrap_or_default();
    let none = || refused("the user has no supported factor: use Okta Verify with push, or an authenticator app's code as totp=");
    let id = given.choose(factors).ok_or_else(none)?;
    if !id.chars().all(|c| c.is_ascii_alphanumeric()) {
        return Err(ExternalError::new("Okta returned an invalid factor id").into());
    }
    let path = format!("authn/factors/{id}/verify");
    let mut body = json!({ "stateToken": step["stateToken"] });
    if !given.code.is_empty() {
        body["passCode"] = json!(given.code);
    }
    let number_guard = PushNumberGuard { okta, nonce: &given.nonce };
    let until = Instant::now() + ANSWER_MAX;
    loop {
        let Step::Next(response) = api.step(&path, body.clone()).await? else { return Err(refused("the code is wrong")) };
        match (response["status"].as_str(), response["factorResult"].as_str()) {
            (Some("SUCCESS"), _) => return Ok(()),
            (_, Some("WAITING")) if Instant::now() < until => number_guard.publish(&response),
            (_, Some("WAITING" | "TIMEOUT")) => return Err(refused("the request in Okta Verify timed out")),
            _ => return Err(refused("the request in Okta Verify was rejected")),
        }
        sleep(LOOK_EVERY).await;
    }
}

/// Publishes the number that Okta Verify asks for while the login waits.
struct PushNumberGuard<'o> {
    okta: &'o Okta,
    nonce: &'o str,
}

impl PushNumberGuard<'_> {
    fn publish(&self, response: &Value) {
        let number = &response["_embedded"]["factor"]["_embedded"]["challenge"]["correctAnswer"];
        if let Some(number) = number.as_u64().filter(|_| !self.nonce.is_empty()) {
            self.okta.challenges.insert(self.nonce.to_owned(), number);
        }
    }
}

impl Drop for PushNumberGuard<'_> {
    fn drop(&mut self) {
        self.okta.challenges.remove(self.nonce);
    }
}

/// Error for an unknown user or wrong password.
pub(super) fn wrong_password(is_known: bool) -> EngineError {
    EngineError::BadLogin { is_known, refusal: LOGIN.refusal }
}
