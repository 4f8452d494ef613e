//! Error of the verification of a token that an identity provider or cloud issued.

use coffer_crypto::jws::JwtError;
use coffer_sdk::EngineError;
use coffer_sdk::external::ExternalError;

/// Tells a refusal from an outage: after an outage, the client can try again.
#[derive(Debug, thiserror::Error)]
pub(super) enum VerificationError {
    /// The token is not valid.
    #[error(transparent)]
    Untrusted(#[from] JwtError),
    /// The server that verifies the token cannot be reached.
    #[error(transparent)]
    External(#[from] ExternalError),
}

impl VerificationError {
    /// Returns the error for the client, `untrusted` or `unreachable`, and logs the reason.
    pub(super) fn into_client_error(self, mount_path: &str, role: &str, untrusted: EngineError, unreachable: &str) -> EngineError {
        tracing::info!(mount = mount_path, role, reason = %self, "refused a login");
        match self {
            Self::Untrusted(_) => untrusted,
            Self::External(_) => EngineError::Unavailable(unreachable.to_owned()),
        }
    }
}
