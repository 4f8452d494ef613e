//! Applies the revocations of other sites before their rows are stored, so that this site confirms none that is not in force.

use super::last_writes::RowWrites;
use crate::access::lease::SharedRevocation;
use crate::set::Replication;
use coffer_sdk::EngineError;

impl Replication {
    /// A row whose key has not arrived yet is left to the service in `pipeline::remote::revocations`.
    pub(super) async fn apply_revocations(&self, rows: RowWrites) -> Result<(), EngineError> {
        if !self.ctx.store.capabilities().local_writes {
            return Ok(());
        }
        for (key, value) in rows {
            let plaintext = value.and_then(|value| self.decrypt(&key, &value));
            if let Some(revocation) = plaintext.and_then(|plaintext| serde_json::from_slice::<SharedRevocation>(plaintext.expose()).ok()) {
                self.leases.apply_revocation(&revocation).await?;
            }
        }
        Ok(())
    }
}
