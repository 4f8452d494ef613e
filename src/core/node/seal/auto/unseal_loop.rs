//! Loop in which a node unseals itself, checks that it could do so again, and migrates its cluster to another seal.
//!
//! Failed calls are retried with exponential back-off. An unsealed node keeps serving.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::OptionFuture;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::WrappedUnsealKey;
use crate::node::seal::metrics::AUTO_UNSEAL_FAILING;
use crate::node::seal::stored::UnsealKey;
use crate::node::seal::{Seal, SealError};
use coffer_types::Backoff;

/// Delays after failed attempts.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// How often an unsealed node checks that it could unseal itself.
const CHECK_EVERY: Duration = Duration::from_secs(600);

impl Seal {
    /// Runs until `shutdown`.
    pub async fn keep_unsealed(self: Arc<Self>, shutdown: CancellationToken) {
        let mut changes = self.changes();
        let mut node_state = self.node_state.get().cloned();
        let (mut backoff, mut check_at) = (RETRY_BACKOFF, Instant::now());
        let mut was_checked_as_leader = false;
        loop {
            changes.borrow_and_update();
            let (was_sealed, leads) = (self.ctx.is_sealed(), self.ctx.raft.status().borrow().is_leader);
            was_checked_as_leader &= leads;
            let is_due = check_at <= Instant::now() || leads != was_checked_as_leader;
            let done = tokio::select! {
                () = shutdown.cancelled() => return,
                done = self.look_after(is_due, leads) => done.map_err(|error| error.to_string()),
            };
            let next = match done {
                Ok(()) => {
                    self.note_trouble(None);
                    backoff.reset();
                    if is_due && !was_sealed {
                        (check_at, was_checked_as_leader) = (Instant::now() + CHECK_EVERY, leads);
                    }
                    // A sealed node waits for a change.
                    if was_sealed { CHECK_EVERY } else { check_at.saturating_duration_since(Instant::now()) }
                }
                Err(reason) => {
                    let pause = backoff.next_delay();
                    tracing::error!(
                        seal = self.seals.current.kind(),
                        name = self.seals.current.name(),
                        reason,
                        is_sealed = self.ctx.is_sealed(),
                        again_in_seconds = pause.as_secs(),
                        "auto-unseal does not work"
                    );
                    self.note_trouble(Some(reason));
                    check_at = Instant::now();
                    pause
                }
            };
            tokio::select! {
                () = shutdown.cancelled() => return,
                _ = changes.changed() => {}
                Some(Ok(())) = OptionFuture::from(node_state.as_mut().map(|state| state.changed())) => {}
                () = sleep(next) => {}
            }
        }
    }

    /// Returns the error of the last use of the auto-unseal service.
    pub(crate) fn auto_unseal_error(&self) -> Option<String> {
        self.auto.trouble.lock().clone()
    }

    fn note_trouble(&self, reason: Option<String>) {
        metrics::gauge!(AUTO_UNSEAL_FAILING).set(f64::from(u8::from(reason.is_some())));
        *self.auto.trouble.lock() = reason;
    }

    /// Unseals, joins, migrates or checks, as needed. `is_due`: an unsealed node checks that it could unseal itself again.
    async fn look_after(self: &Arc<Self>, is_due: bool, leads: bool) -> Result<(), SealError> {
        if self.ctx.raft.status().borrow().is_removed {
            return Ok(());
        }
        if self.ctx.is_sealed() {
            return self.unseal_itself().await;
        }
        if leads && self.auto.migrates.load(Ordering::Relaxed) && self.migration()?.is_some() {
            return self.renew_auto_seal(&self.seals.current).await;
        }
        if leads
            && self.is_auto_seal_outdated()?
            && let Some(unsealer) = self.required_unsealer()?
        {
            return self.renew_auto_seal(unsealer).await;
        }
        if is_due { self.check_unsealer(leads).await } else { Ok(()) }
    }

    async fn unseal_itself(self: &Arc<Self>) -> Result<(), SealError> {
        if self.auto.is_held.load(Ordering::Relaxed) {
            return Ok(());
        }
        // The cluster to join may have another key now.
        self.refresh_seal_config().await;
        let kept = match self.pending_join() {
            Some(join) => join.seal.kept.clone(),
            // Self-initialization stores the auto-unseal key last.
            None if self.lacks_shares()? && self.auto_seal()?.is_none() => None,
            None => {
                if let Some(migration) = self.migration()? {
                    tracing::warn!("sealed: {migration}");
                    return Ok(());
                }
                let Some(seal) = self.auto_seal()? else { return Ok(()) };
                // Only one of the two root keys may open the stored keyring.
                if let Some(next) = &seal.next
                    && self.unseal_with_wrapped(&next.kept).await.is_ok()
                    && !self.ctx.is_sealed()
                {
                    return Ok(());
                }
                Some(seal.kept)
            }
        };
        let Some(kept) = kept else { return Ok(()) };
        self.unseal_with_wrapped(&kept).await
    }

    async fn unseal_with_wrapped(self: &Arc<Self>, kept: &WrappedUnsealKey) -> Result<(), SealError> {
        let Some(unsealer) = self.seals.keeper(&kept.kind, &kept.name) else { return Ok(()) };
        let Some(key) = unsealer.decrypt(&kept.wrapped).await.map_err(SealError::Failed)? else { return Ok(()) };
        let key = UnsealKey::new(key).ok_or_else(|| SealError::failed("the decrypted auto-unseal key is invalid"))?;

        let turn = self.turn.lock().await;
        if !self.ctx.is_sealed() || self.auto.is_held.load(Ordering::Relaxed) {
            return Ok(());
        }
        match self.join_to_complete()? {
            None => self.unseal_with(&key),
            Some(join) => {
                drop(turn);
                self.join_alone(&join, &key).await
            }
        }
    }

    /// Checks that this node could unseal itself after a restart. On the leader, also re-encrypts the auto-unseal key if the unsealer has a
    /// newer version.
    async fn check_unsealer(&self, leads: bool) -> Result<(), SealError> {
        let Some((stored, unsealer)) = self.unsealer()? else { return Ok(()) };
        let Some(key) = unsealer.check(&stored.wrapped).await.map_err(SealError::Failed)? else { return Ok(()) };
        if leads && Arc::ptr_eq(unsealer, &self.seals.current) {
            let newest = unsealer.encrypt(&key).await.map_err(SealError::Failed)?;
            if newest.is_some_and(|newest| newest.key_id != stored.wrapped.key_id) {
                self.renew_auto_seal(unsealer).await?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_up_to_a_minute() {
        let pauses: Vec<u64> = (0..8).map(|step| RETRY_BACKOFF.delay(step).as_secs()).collect();
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
    }
}
