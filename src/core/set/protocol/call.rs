//! Calls to other sites: their declarations and errors.

use coffer_sdk::EngineError;

/// A request to another site.
pub trait Call {
    /// The result of a call that has succeeded.
    type Reply;
    /// Whether the transport may repeat the call.
    const DELIVERY: Delivery;
}

/// Behavior of the transport when a call may have run, but no reply has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The call is sent again. Its handler may run twice, even concurrently.
    Idempotent,
    /// The call fails with [`CallError::Unknown`].
    AtMostOnce,
}

/// An error of a call to another site.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The call has not run: the site can't be reached, or has no active node.
    #[error("{0}")]
    NotSent(String),
    /// The call may have run.
    #[error("{0}")]
    Unknown(String),
    /// The site has responded with an error: [`EngineError::Unsupported`] if it can't read the request.
    #[error("{0}")]
    Rejected(EngineError),
}

impl CallError {
    /// The rejection of a caller that the site doesn't admit.
    pub fn not_admitted(reason: impl Into<String>) -> Self {
        Self::Rejected(EngineError::Unavailable(reason.into()))
    }

    /// Returns the reason for an operator, in a sentence that has named the site.
    pub fn reason(&self) -> String {
        match self {
            Self::NotSent(reason) | Self::Unknown(reason) => format!("it does not respond ({reason})"),
            Self::Rejected(error) => error.to_string(),
        }
    }
}
