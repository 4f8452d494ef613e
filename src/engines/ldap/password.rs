//! Generates passwords.

use super::config::Config;
use coffer_crypto::entropy::random_base62;
use coffer_sdk::{EngineError, Mount};

const CHARS: usize = 64;

/// Generates a password by the configuration's password policy. Default: 64 letters and digits, in lower and upper case, as Active Directory
/// requires.
///
/// # Errors
/// If the policy does not exist.
pub(super) fn generate(mount: &Mount, config: &Config) -> Result<String, EngineError> {
    if !config.password_policy.is_empty() {
        return Ok(mount.passwords.generate(&config.password_policy)?.expose().clone());
    }
    loop {
        let password = random_base62(mount.entropy.as_ref(), CHARS);
        if [char::is_lowercase, char::is_uppercase, char::is_numeric].into_iter().all(|is_one| password.contains(is_one)) {
            return Ok(password);
        }
    }
}
