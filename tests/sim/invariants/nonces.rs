//! Nonce uniqueness: no two values are encrypted with the same key and nonce, which would reveal their difference.

use std::collections::BTreeMap;

use super::{Commit, Invariant};
use coffer::storage::restore::upload_chunks;

/// Length of an encrypted value's header: version, key term and nonce.
const HEAD_BYTES: usize = 29;
/// First byte of an encrypted value. Unencrypted rows are text.
const ENVELOPE: u8 = 1;

/// Every nonce, and the hash of its value.
#[derive(Default)]
pub struct NoncesAreUsedOnce(BTreeMap<Vec<u8>, blake3::Hash>);

impl Invariant for NoncesAreUsedOnce {
    fn name(&self) -> &'static str {
        "a nonce is used once"
    }
    fn commits(&mut self, commit: &Commit<'_>) -> Result<(), String> {
        // Chunks of an archive may begin with any byte.
        let archives = upload_chunks();
        for row in commit.applied.iter().flat_map(|applied| &applied.rows).filter(|row| !archives.contains(&row.key)) {
            let Some(value) = row.value.as_deref().filter(|value| value.len() > HEAD_BYTES && value[0] == ENVELOPE) else { continue };
            let hash = blake3::hash(value);
            // Compare nonces without their keys: clusters of a set share keys, and equal nonces of different keys are just as unlikely.
            if *self.0.entry(value[5..HEAD_BYTES].to_vec()).or_insert(hash) != hash {
                return Err(format!("the nonce of {} was used before", row.key.path));
            }
        }
        Ok(())
    }
}
