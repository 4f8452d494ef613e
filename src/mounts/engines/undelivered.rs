//! Tokens of Consul and Nomad whose creation has not finished. No client has received the secret of such a token.
//!
//! The cause of a failed creation, such as a wrong address, often fails the revocation too. The lease then ends anyway: it protects nothing,
//! and would prevent disabling the mount.

use coffer_sdk::{EngineError, Storage};

/// Prefix of the cluster-local rows, by the id of the token.
pub(crate) const ROWS: &str = "undelivered/";

/// Marks a token, in the transaction that stores its lease.
pub(crate) fn mark(storage: &mut Storage<'_>, id: &str) {
    storage.put_json(&[ROWS, id].concat(), &true);
}

/// Removes the mark, in the transaction of the task that has created the token.
pub(crate) fn clear(storage: &mut Storage<'_>, id: &str) {
    storage.delete(&[ROWS, id].concat());
}

/// Returns the result of a revocation that has tried to delete the token: success if the token is marked.
pub(crate) fn settle(storage: &mut Storage<'_>, id: &str, deleted: Result<(), EngineError>) -> Result<(), EngineError> {
    if !storage.exists(&[ROWS, id].concat())? {
        return deleted;
    }
    clear(storage, id);
    Ok(())
}
