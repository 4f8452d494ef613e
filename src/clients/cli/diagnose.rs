//! Interface for checks of a server's configuration. The command line doesn't depend on the server: the program passes in the function.

use std::path::PathBuf;

/// Arguments of `operator diagnose`.
#[derive(Clone, Debug, Default)]
pub struct DiagnoseRequest {
    /// Configuration files and folders.
    pub config: Vec<PathBuf>,
    /// Checks to leave out.
    pub skip: Vec<String>,
}

/// Result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CheckStatus {
    /// The check was left out.
    Skipped,
    /// Nothing to do.
    Success,
    /// The server starts, but something needs attention.
    Warning,
    /// The server doesn't start, or cannot serve.
    Failure,
}

/// One check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckReport {
    /// The checked part: `listener 127.0.0.1:8200`.
    pub name: String,
    /// Result of the check.
    pub status: CheckStatus,
    /// Finding, and how to resolve it.
    pub message: String,
}

/// Runs all checks. Changes nothing that a server start wouldn't.
pub type Diagnose = fn(&DiagnoseRequest) -> Vec<CheckReport>;
