//! Errors of engines.

use super::FieldError;
use coffer_barrier::BarrierError;

/// Error of a request to an engine. `http` maps the variants to HTTP statuses.
///
/// Texts that are sent to the client name the cause and contain no storage key.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The caller is not authorized.
    #[error("permission denied")]
    Denied,
    /// The caller is not authorized, with a specific text: `bad token`.
    #[error("{0}")]
    Forbidden(String),
    /// Login failed. The client gets no details, so that a caller cannot find out whether a user exists.
    #[error("{refusal}")]
    BadLogin {
        /// Whether the user exists: for counting failed logins.
        is_known: bool,
        /// Text for the client, the same for all causes: [`super::LoginRules::refusal`].
        refusal: &'static str,
    },
    /// The path does not support this operation.
    #[error("unsupported operation")]
    Unsupported,
    /// The path does not exist, with a specific text.
    #[error("{0}")]
    NotFound(String),
    /// The cluster cannot handle the request in its current state. The client may retry.
    #[error("{0}")]
    Unavailable(String),
    /// An external task has failed in an outage and has undone its changes. The client may retry; the core does not.
    #[error("{0}")]
    RolledBack(String),
    /// The object is not in the state that the write expects.
    #[error("{0}")]
    FailedCondition(&'static str),
    /// The request would exceed a limit on the number of objects.
    #[error("{0}")]
    TooMany(String),
    /// The request is invalid, but clients expect the status of a server error.
    #[error("{0}")]
    AsFailure(String),
    /// An external plugin has rejected the request.
    #[error("{text}")]
    Plugin {
        /// The HTTP status that the plugin has chosen.
        status: u16,
        /// The plugin's text.
        text: String,
        /// Whether clients expect the text as a list with one item.
        is_listed: bool,
    },
    /// An external plugin is not running, and has not received the request.
    #[error("{0}")]
    PluginDown(String),
    /// Storage failed. The text is for the log.
    #[error("read or write storage")]
    Barrier(#[from] BarrierError),
    /// Internal error. The text is for the log.
    #[error("{0}")]
    Internal(String),
}

/// Encoding errors are internal: values of clients are validated before they are encoded.
impl From<x509_cert::der::Error> for EngineError {
    fn from(error: x509_cert::der::Error) -> Self {
        Self::Internal(format!("encode a certificate: {error}"))
    }
}

impl From<FieldError> for EngineError {
    fn from(error: FieldError) -> Self {
        Self::Invalid(error.to_string())
    }
}

impl EngineError {
    /// Creates an error for an invalid request.
    pub fn invalid(text: impl Into<String>) -> Self {
        Self::Invalid(text.into())
    }
    /// Creates an error for an invalid request for which clients expect the status of a server error.
    pub fn invalid_as_failure(text: impl Into<String>) -> Self {
        Self::AsFailure(text.into())
    }
    /// Converts an invalid setting, which an external task has found, to an error that is retried: an operator can still correct the setting.
    #[must_use]
    pub fn into_retryable(self) -> Self {
        match self {
            Self::Invalid(text) => Self::AsFailure(text),
            other => other,
        }
    }
}
