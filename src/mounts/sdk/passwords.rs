//! Password generation from password policies, for engines that create credentials.
//!
//! Not here: the policies (`core::access::password_policy`).

use super::EngineError;
use coffer_types::Secret;

/// Generates passwords.
pub trait PasswordGenerator: Send + Sync + 'static {
    /// Generates a password that satisfies the password policy `policy`.
    ///
    /// # Errors
    /// If the policy does not exist, with a text for the client.
    fn generate(&self, policy: &str) -> Result<Secret<String>, EngineError>;
}

/// One policy, `test`, whose passwords are numbered.
#[derive(Debug, Default)]
pub struct TestPasswords(std::sync::atomic::AtomicU32);

impl PasswordGenerator for TestPasswords {
    fn generate(&self, policy: &str) -> Result<Secret<String>, EngineError> {
        if policy != "test" {
            return Err(EngineError::invalid(format!("there is no password policy {policy:?}")));
        }
        let number = self.0.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        Ok(Secret::new(format!("by-policy-{number}")))
    }
}
