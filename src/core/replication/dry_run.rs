//! `dry_run=true`: reports the effects of a role change without making it.
//!
//! Not here: the effects of becoming a secondary, and whether that would succeed (`preflight`).

use serde_json::json;

use coffer_sdk::{Call, EngineError, Reply};

/// Reports whether the request is a dry run.
///
/// # Errors
/// If the field is not a boolean. Then the request must change nothing either.
pub(super) fn is_requested(call: &Call<'_>) -> Result<bool, EngineError> {
    Ok(call.data().flag("dry_run")? == Some(true))
}

/// The response of a dry run: the warnings of `would`, which the real call would return.
pub(super) fn instead_of(would: Reply) -> Reply {
    let introduction = if would.warnings.is_empty() { "" } else { " The real call would report:" };
    let reply = Reply::json(json!({ "dry_run": true })).warn(format!("Nothing was changed: this was a dry run.{introduction}"));
    would.warnings.into_iter().fold(reply, Reply::warn)
}
