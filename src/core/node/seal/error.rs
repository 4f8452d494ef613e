//! Errors of the seal. Texts are Vault's where clients match on them.

use crate::base::WriteError;
use coffer_raft::CommitError;
use coffer_sdk::EngineError;
use coffer_storage::StorageError;

/// Error of a request to the seal.
#[derive(Debug, thiserror::Error)]
pub enum SealError {
    /// The request is invalid (400). The text is for the client.
    #[error("{0}")]
    Invalid(String),
    /// This node is sealed (503).
    #[error("Vault is sealed")]
    Sealed,
    /// Only the active node handles the request, and there is none now (503): otherwise `http` would have forwarded the request.
    #[error("Vault is in standby mode")]
    Standby,
    /// The request can't be served now, and has changed nothing (503). The text is for the client.
    #[error("{0}")]
    Unavailable(String),
    /// The outcome is unknown: the change may have been made, or may still be (500).
    #[error(transparent)]
    Unknown(CommitError),
    /// The request failed (500). The text is sent to the client and contains no secrets.
    #[error("{0}")]
    Failed(String),
}

impl SealError {
    /// Creates an error for an invalid request.
    pub fn invalid(text: impl Into<String>) -> Self {
        Self::Invalid(text.into())
    }
    /// Creates an error for a failed request.
    pub fn failed(text: impl Into<String>) -> Self {
        Self::Failed(text.into())
    }
}

impl From<WriteError> for SealError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Sealed(_) => Self::Sealed,
            WriteError::Engine(EngineError::Invalid(text)) => Self::Invalid(text),
            WriteError::Commit(error @ CommitError::Unknown) => Self::Unknown(error),
            other => {
                tracing::error!(error = %other, "failed to write the seal's rows");
                Self::Failed(other.to_string())
            }
        }
    }
}

impl From<EngineError> for SealError {
    fn from(error: EngineError) -> Self {
        WriteError::from(error).into()
    }
}

impl From<StorageError> for SealError {
    fn from(error: StorageError) -> Self {
        tracing::error!(%error, "failed to read the seal's rows");
        Self::failed("failed to read storage")
    }
}
