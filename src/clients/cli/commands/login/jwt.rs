//! `-method=jwt` and `azure`: a JWT of an identity provider.

use serde_json::{Map, Value};

use super::Attempt;
use crate::call::ApiCall;
use crate::failure::Failure;
use crate::prompt;

pub(super) fn log_in(attempt: &Attempt<'_>) -> Result<Map<String, Value>, Failure> {
    let mut data = attempt.data.clone();
    if !data.contains_key("jwt") {
        data.insert("jwt".to_owned(), prompt::secret("JWT (will be hidden): ", attempt.run.may_ask())?.expose().clone().into());
    }
    attempt.authenticate(&ApiCall::put(format!("auth/{}/login", attempt.mount), Value::Object(data)))
}
