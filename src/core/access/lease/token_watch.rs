//! Ends the local leases of portable tokens. The primary sweeps those tokens, so each site watches their rows.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::LeaseManager;
use super::queue_reader::PAUSE_MAX;
use crate::access::token::entry::read_entry;
use crate::base::{DerivedState, NodeContext, keys};
use coffer_barrier::BarrierError;
use coffer_sdk::EngineError;
use coffer_state_machine::SyncState;
use coffer_types::{RowKey, Scope};

/// With more changes than this, all tokens with local leases are checked.
const CHANGED_MAX: usize = 65_536;
const TOKENS_PER_STEP: usize = 256;

/// Keys of the portable tokens that have changed; `None` if any may have.
#[derive(Default)]
pub(crate) struct TokenWatch(Mutex<Option<BTreeSet<String>>>);

impl DerivedState for TokenWatch {
    fn invalidate(&self, changed: &[&RowKey]) {
        let mut token_keys = self.changed();
        if let Some(token_keys) = token_keys.as_mut() {
            token_keys.extend(changed.iter().filter_map(|row| row.path.rsplit('/').next()).map(str::to_owned));
        }
        token_keys.take_if(|token_keys| token_keys.len() > CHANGED_MAX);
    }

    fn invalidate_all(&self) {
        *self.changed() = None;
    }
}

impl TokenWatch {
    pub(super) fn new(ctx: &NodeContext) -> Arc<Self> {
        let watch = Arc::<Self>::default();
        ctx.caches.watch("portable tokens", [keys::tokens(Scope::Shared).into()], &watch);
        watch
    }

    fn changed(&self) -> MutexGuard<'_, Option<BTreeSet<String>>> {
        self.0.lock()
    }

    /// Returns the tokens that may have been revoked since the last call.
    pub(crate) fn take_changed(&self, ctx: &NodeContext) -> Result<Vec<String>, BarrierError> {
        if let Some(changed) = self.changed().replace(BTreeSet::new()) {
            return Ok(changed.into_iter().collect());
        }
        let folders = ctx.store.reader().children(&keys::local_leases_of_portable_tokens(), None, usize::MAX)?;
        Ok(folders.iter().map(|folder| folder.trim_end_matches('/').to_owned()).collect())
    }
}

impl LeaseManager {
    /// Runs on the active node until it is dropped.
    pub(super) async fn watch_portable_tokens(&self) {
        loop {
            tokio::time::sleep(PAUSE_MAX).await;
            if self.ctx.store.capabilities().local_writes
                && let Err(error) = self.queue_leases_of_revoked_tokens().await
            {
                tracing::debug!(%error, "failed to check the local leases of portable tokens, retrying");
                self.token_watch.invalidate_all();
            }
        }
    }

    async fn queue_leases_of_revoked_tokens(&self) -> Result<(), EngineError> {
        for token_keys in self.token_watch.take_changed(&self.ctx)?.chunks(TOKENS_PER_STEP) {
            let queued = self.ctx.write_each(token_keys, |txn, key| {
                if txn.reader().role().sync() == Some(SyncState::Repairing) {
                    return Err(EngineError::Unavailable("rows may be missing during a repair".to_owned()));
                }
                if self.ctx.has_rows(&keys::token_leases(Scope::Local, key))? && read_entry(txn, key)?.is_none_or(|token| token.is_revoked)
                {
                    Self::queue_remaining_leases(txn, key, self.ctx.now());
                }
                Ok(())
            });
            queued.await?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}
