//! `operator raft snapshot verify -offline`: verifies a snapshot with its unseal keys.

use coffer_cli::{InputFile, ShareSource};
use coffer_core::snapshots::verify_with_shares;
use serde_json::{Value, json};

/// Decrypts every row of `file`, and returns the data that a server would.
///
/// # Errors
/// With a text for the operator.
pub fn verify_snapshot(file: &InputFile, shares: ShareSource<'_>) -> Result<Value, String> {
    verify_with_shares(|| file.reader(), shares).map(|verified| json!(verified)).map_err(|error| error.to_string())
}
