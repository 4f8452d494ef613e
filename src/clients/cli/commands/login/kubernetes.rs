//! `-method=kubernetes`: the token of a service account, by default that of the pod.

use serde_json::{Map, Value};

use super::Attempt;
use crate::call::ApiCall;
use crate::failure::Failure;
use crate::input::read_file;

/// Path of the service account token in a pod.
const TOKEN: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";

pub(super) fn log_in(attempt: &Attempt<'_>) -> Result<Map<String, Value>, Failure> {
    let mut data = attempt.data.clone();
    if !data.contains_key("jwt") {
        let missing = |error: String| {
            Failure::local(format!("Error authenticating: no pod's service account token found, pass jwt=@FILE: {TOKEN}: {error}"))
        };
        data.insert("jwt".to_owned(), read_file(TOKEN).map_err(missing)?.trim().into());
    }
    attempt.authenticate(&ApiCall::put(format!("auth/{}/login", attempt.mount), Value::Object(data)))
}
