//! Usernames of logins that an external server verifies.

use coffer_sdk::EngineError;
use coffer_types::limits::LOGIN_NAME_BYTES_MAX;

/// Checks the spelling of a username. Servers accept several spellings of a name, but each spelling would have a lockout of its own, so only one
/// is accepted.
///
/// # Errors
/// If the name is too long, or spelled differently.
pub(super) fn check_login_name(name: &str) -> Result<(), EngineError> {
    if name.len() > LOGIN_NAME_BYTES_MAX {
        return Err(EngineError::Invalid(format!("invalid username: use at most {LOGIN_NAME_BYTES_MAX} bytes")));
    }
    let has_one_form = stringprep::saslprep(name).is_ok_and(|prepared| prepared == name);
    if !has_one_form || name.split(' ').any(str::is_empty) {
        return Err(EngineError::invalid("invalid username: use normalized letters (SASLprep), and single spaces inside"));
    }
    Ok(())
}
