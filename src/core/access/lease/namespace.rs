//! Revokes the leases of a deleted namespace. A lease that fails is listed as irrevocable, and doesn't keep the others valid.

use std::sync::Arc;

use super::lookup::{LeaseRecord, find};
use super::revoke::PAGE;
use super::{LeaseManager, OnFailure};
use crate::base::keys;
use coffer_barrier::BarrierError;
use coffer_sdk::EngineError;
use coffer_types::{Namespace, NamespaceId};

/// Maximum number of failures in one call, separately for irrevocable leases and for others: each may wait for a timeout.
const FAILURES_MAX: usize = 8;

impl LeaseManager {
    /// Revokes all leases and tokens of a deleted namespace. Those of a new namespace at the same path stay valid.
    ///
    /// # Errors
    /// With the last failure. The caller retries.
    pub async fn revoke_of_namespace(&self, namespace: &Namespace) -> Result<(), EngineError> {
        let (under, ids_start) = (keys::leases(&namespace.path), keys::leases("").path.len());
        let (mut result, mut new_failures, mut repeated_failures) = (Ok(()), 0, 0);
        let mut after: Option<Arc<str>> = None;
        loop {
            let page = self.ctx.store.reader().list(&under, after.as_deref(), PAGE).map_err(BarrierError::from)?;
            let Some(last) = page.last() else { return result };
            after = Some(last.clone());
            for id in page.iter().filter(|path| NamespaceId::in_suffix(path) == namespace.id).map(|path| &path[ids_start..]) {
                let is_irrevocable = self.begin()?.exists(&keys::irrevocable_lease(id))?;
                let failures = if is_irrevocable { &mut repeated_failures } else { &mut new_failures };
                if *failures == FAILURES_MAX || self.abandon_orphan(id).await? {
                    continue;
                }
                let Err(error) = self.revoke_one(id, OnFailure::Stop).await else { continue };
                *failures += 1;
                if !is_irrevocable && !self.ctx.is_held()? {
                    self.record_failure(id, &error.to_string()).await?;
                }
                result = Err(error);
            }
        }
    }

    async fn record_failure(&self, id: &str, error: &str) -> Result<(), EngineError> {
        let marked = self.ctx.write(|txn| {
            if let Some(LeaseRecord::Secret(lease)) = find(txn, id)? {
                Self::mark_irrevocable(txn, *lease, error);
            }
            Ok(())
        });
        Ok(marked.await?)
    }
}
