//! Interface to recover a stopped server. The command line doesn't depend on storage: the program passes in the function.

use std::path::PathBuf;

/// Arguments of `operator raft recover`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// Configuration or data folder of the server.
    pub server: PathBuf,
    /// Configurations or data folders of other remaining nodes.
    pub others: Vec<PathBuf>,
}

/// Recovers a stopped node and returns the next steps. Calls `confirm` with the findings first. If that returns false, nothing changes and
/// the result is `None`.
///
/// # Errors
/// With a text for the operator.
pub type Recover = fn(&Recovery, confirm: &mut dyn FnMut(&str) -> bool) -> Result<Option<String>, String>;
