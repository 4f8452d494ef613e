//! Names of roles, keys and other objects in paths.

use crate::{Call, EngineError, Mount};
use coffer_types::text::is_name;

/// Returns the value of `placeholder` in the request's path: letters, digits and `_`, with `-`, `.` and `@` inside.
///
/// # Errors
/// If the value is not a valid name.
pub fn name_in_path<'c>(call: &Call<'c>, placeholder: &str) -> Result<&'c str, EngineError> {
    let name = call.captures.get(placeholder);
    if is_name(name, "-.@") { Ok(name) } else { Err(EngineError::NotFound("unsupported path".to_owned())) }
}

/// Returns the API path of a row, for engines that store roles as `role/NAME` and serve them at `roles/NAME`.
pub fn roles_api_path(_: &Mount, row: &str) -> String {
    row.strip_prefix("role/").map_or_else(|| row.to_owned(), |name| format!("roles/{name}"))
}
