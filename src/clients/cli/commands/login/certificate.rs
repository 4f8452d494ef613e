//! `-method=cert`: the client certificate of the TLS connection.

use serde_json::{Map, Value};

use super::Attempt;
use crate::call::ApiCall;
use crate::failure::Failure;

pub(super) fn log_in(attempt: &Attempt<'_>) -> Result<Map<String, Value>, Failure> {
    attempt.authenticate(&ApiCall::put(format!("auth/{}/login", attempt.mount), Value::Object(attempt.data.clone())))
}
