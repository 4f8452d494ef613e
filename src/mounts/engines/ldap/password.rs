//! Generates passwords.

use super::config::{Config, PasswordKind};
use coffer_crypto::entropy::random_base62;
use coffer_sdk::{EngineError, Mount};

const CHARS: usize = 64;
/// Longest password of RACF, unless it is a phrase.
const RACF_CHARS: usize = 8;

/// Generates a password by the configuration's password policy. Default: 64 letters and digits, in lower and upper case, as Active Directory
/// requires.
///
/// # Errors
/// If the policy does not exist.
pub(super) fn generate(mount: &Mount, config: &Config) -> Result<String, EngineError> {
    if !config.password_policy.is_empty() {
        return Ok(mount.passwords.generate(&config.password_policy)?.expose().clone());
    }
    let chars = if config.password_kind() == PasswordKind::RacfPassword { RACF_CHARS } else { CHARS };
    loop {
        let password = random_base62(mount.entropy.as_ref(), chars);
        // RACF rejects a phrase with three equal characters in a row.
        let has_run = password.as_bytes().windows(3).any(|run| run[0] == run[1] && run[1] == run[2]);
        if !has_run && [char::is_lowercase, char::is_uppercase, char::is_numeric].into_iter().all(|is_one| password.contains(is_one)) {
            return Ok(password);
        }
    }
}
