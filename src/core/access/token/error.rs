//! Errors of token validation.

use crate::base::SealedError;
use coffer_barrier::BarrierError;
use coffer_sdk::EngineError;

/// Reason why a token is rejected.
#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    /// Unknown, revoked, expired or damaged. Clients can't tell these apart.
    #[error("invalid token")]
    Unknown,
    /// The client's address isn't in the token's CIDRs.
    #[error("permission denied")]
    WrongAddress,
    /// The token is portable, and this site may have missed its revocation.
    #[error("{0}")]
    Stale(String),
    /// Storage cannot be read.
    #[error("read storage")]
    Barrier(#[from] BarrierError),
    /// This node is sealed.
    #[error(transparent)]
    Sealed(#[from] SealedError),
}

impl From<TokenError> for EngineError {
    fn from(error: TokenError) -> Self {
        match error {
            TokenError::Unknown | TokenError::WrongAddress => Self::Denied,
            TokenError::Stale(reason) => Self::Unavailable(reason),
            TokenError::Barrier(error) => Self::Barrier(error),
            TokenError::Sealed(sealed) => Self::Unavailable(sealed.to_string()),
        }
    }
}
