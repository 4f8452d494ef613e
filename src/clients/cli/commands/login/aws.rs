//! `-method=aws`: a request that the user's own tools signed, or the identity document of an instance. This program doesn't use AWS keys.

use serde_json::{Map, Value};

use super::Attempt;
use crate::call::ApiCall;
use crate::failure::Failure;

/// Parts of the signed request.
const PARTS: [&str; 4] = ["iam_http_request_method", "iam_request_url", "iam_request_body", "iam_request_headers"];

pub(super) fn log_in(attempt: &Attempt<'_>) -> Result<Map<String, Value>, Failure> {
    let has_document = ["pkcs7", "identity"].iter().any(|field| attempt.data.contains_key(*field));
    if let Some(missing) = PARTS.iter().find(|part| !has_document && !attempt.data.contains_key(**part)) {
        let text = "pass a signed request as JSON, @request.json or - for standard input: docs/auth/aws.md describes how to sign one";
        return Err(Failure::local(format!("Error authenticating: {missing} is missing: {text}")));
    }
    attempt.authenticate(&ApiCall::put(format!("auth/{}/login", attempt.mount), Value::Object(attempt.data.clone())))
}
