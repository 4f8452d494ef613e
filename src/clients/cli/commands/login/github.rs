//! `-method=github`: a personal access token.

use serde_json::{Map, Value, json};

use super::Attempt;
use crate::call::ApiCall;
use crate::config::environment;
use crate::failure::Failure;
use crate::prompt;

pub(super) fn log_in(attempt: &Attempt<'_>) -> Result<Map<String, Value>, Failure> {
    let token = match attempt.text("token").map(str::to_owned).or_else(|| environment("AUTH_GITHUB_TOKEN")) {
        Some(token) => token.trim().to_owned(),
        None => prompt::secret("GitHub Personal Access Token (will be hidden): ", attempt.run.may_ask())?.expose().clone(),
    };
    attempt.authenticate(&ApiCall::put(format!("auth/{}/login", attempt.mount), json!({ "token": token })))
}
