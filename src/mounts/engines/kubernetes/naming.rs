//! Names of created objects.

use super::role::Role;
use coffer_sdk::toolkit::username_template::{UsernameContext, generate_by};
use coffer_sdk::{Call, EngineError};

/// Longest name. Kubernetes allows 63 characters in a label.
const MAX: usize = 62;
const USUAL: &str =
    "{{ printf `v-%s-%s-%s-%s` (.DisplayName | truncate 8) (.RoleName | truncate 8) (unix_time) (random 24) | truncate 62 | lowercase }}";

/// Generates a name of lower-case letters, digits and hyphens.
///
/// # Errors
/// If the role's template fails, or its names are not unique.
pub(super) fn name(role: &Role, role_name: &str, call: &Call<'_>) -> Result<String, EngineError> {
    let template = if role.name_template.is_empty() { USUAL } else { &role.name_template };
    let name = generate_by("name_template", template, MAX, UsernameContext::new(call, role_name)).map_err(EngineError::Invalid)?;
    let name: String = name.to_lowercase().chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).collect();
    Ok(name.trim_matches('-').to_owned())
}
