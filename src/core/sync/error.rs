//! Errors of transfers.

use std::time::Duration;

use coffer_sdk::EngineError;

/// Pause after a refused login. Faster attempts would lock the role out.
const DENIAL_PAUSE: Duration = Duration::from_secs(30);

/// The cause of a [`Failure`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// The settings or credentials of the destination need an operator.
    Denied,
    /// The destination is unreachable, or fails.
    External,
    /// This cluster fails.
    Internal,
}

/// An error that concerns the destination rather than one secret, and is retried. A call may have taken effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Failure {
    pub kind: FailureKind,
    pub text: String,
    /// The shortest pause before the next attempt.
    pub retry_after: Option<Duration>,
}

impl Failure {
    pub fn denied(text: impl Into<String>) -> Self {
        Self { kind: FailureKind::Denied, text: text.into(), retry_after: None }
    }

    pub fn external(text: impl Into<String>) -> Self {
        Self { kind: FailureKind::External, text: text.into(), retry_after: None }
    }
}

impl From<EngineError> for Failure {
    fn from(error: EngineError) -> Self {
        Self { kind: FailureKind::Internal, text: error.to_string(), retry_after: None }
    }
}

/// An error of one transfer.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// The copy has changed since its version was read.
    #[error("the copy has changed")]
    Mismatch,
    /// The token is invalid, or lacks a permission.
    #[error("{0}")]
    Forbidden(String),
    /// The secret can't be copied until it or the destination changes.
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Failed(#[from] Failure),
}

impl From<EngineError> for TransferError {
    fn from(error: EngineError) -> Self {
        Self::Failed(error.into())
    }
}

/// Converts the error of a step that precedes all transfers.
pub fn failure_of(step: &str, error: TransferError) -> Failure {
    match error {
        TransferError::Failed(failure) if failure.kind != FailureKind::Denied => failure,
        denial => Failure { retry_after: Some(DENIAL_PAUSE), ..Failure::denied(format!("failed to {step}: {denial}")) },
    }
}
