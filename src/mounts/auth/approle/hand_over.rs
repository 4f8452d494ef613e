//! Diverged writes: each secret ID is handed over by itself, and only loses validity.

use super::secret_id::{LOCAL, SecretId};
use coffer_types::Secret;

/// Returns the accessor in the row of a secret ID or of its expiration.
pub(super) fn accessor_in(row: &str) -> Option<&str> {
    match row.strip_prefix(LOCAL).unwrap_or(row).split_once('/')? {
        ("secret-id", rest) => rest.split('/').nth(1),
        ("due", rest) => rest.split('.').nth(2),
        _ => None,
    }
}

pub(super) fn api_path(row: &str) -> String {
    match accessor_in(row) {
        Some(accessor) => format!("role?secret_id_accessor={accessor}"),
        None if row.starts_with("role/") => row.to_owned(),
        // Indexes, which are named by hashes.
        None => "role".to_owned(),
    }
}

/// Of a secret ID that both clusters have used, the smaller number of uses remains.
pub(super) fn merge(row: &str, ours: &[u8], theirs: &[u8]) -> Option<Secret<Vec<u8>>> {
    accessor_in(row)?;
    let (own, other): (SecretId, SecretId) = (serde_json::from_slice(ours).ok()?, serde_json::from_slice(theirs).ok()?);
    (own.created_ms == other.created_ms).then(|| Secret::new(if own.num_uses <= other.num_uses { ours } else { theirs }.to_vec()))
}
