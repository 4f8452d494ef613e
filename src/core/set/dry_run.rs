//! `dry_run=true`: reports the effects of a role change without making it.
//!
//! Not here: the effects of becoming a secondary, and whether that would succeed (`preflight`).

use serde_json::{Map, json};

use coffer_sdk::{Body, Call, EngineError, Field, FieldType, Reply};

/// The field of all endpoints that have a dry run.
pub const DRY_RUN: Field =
    Field::new("dry_run", FieldType::Flag, "Whether to only report what the request would do.").with_default("false");

/// Reports whether the request is a dry run.
///
/// # Errors
/// If the field is not a boolean. Then the request must change nothing either.
pub(super) fn is_requested(call: &Call<'_>) -> Result<bool, EngineError> {
    Ok(call.data().flag("dry_run")? == Some(true))
}

/// The response of a dry run: the data and warnings of `would`, which the real call would return.
pub(super) fn instead_of(would: Reply) -> Reply {
    let introduction = if would.warnings.is_empty() { "" } else { " The real call would report:" };
    let mut data = if let Body::Data(data) = would.body { data } else { Map::new() };
    data.insert("dry_run".to_owned(), json!(true));
    let reply = Reply::data(data).warn(format!("Nothing was changed: this was a dry run.{introduction}"));
    would.warnings.into_iter().fold(reply, Reply::warn)
}
