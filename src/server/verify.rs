//! `operator raft snapshot verify -offline`: verifies a snapshot with its unseal keys.

use std::fs::File;
use std::path::Path;

use coffer_cli::ShareSource;
use coffer_core::snapshots::verify_with_shares;
use serde_json::{Value, json};

/// Decrypts every row of `file`, and returns the data that a server would.
///
/// # Errors
/// With a text for the operator.
pub fn verify_snapshot(file: &Path, shares: ShareSource<'_>) -> Result<Value, String> {
    verify_with_shares(|| File::open(file), shares).map(|verified| json!(verified)).map_err(|error| error.to_string())
}
