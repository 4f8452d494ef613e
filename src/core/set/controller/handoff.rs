//! The primary's side of a switchover, once it holds writes: commit or cancel, deliver the handoff, follow the target.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::Controller;
use crate::set::peers::reply_in;
use crate::set::protocol::{HandOff, Handoff};
use crate::set::record::{PendingSwitchover, RoleRecord, Site, members};
use crate::set::site::merge_addrs;
use coffer_barrier::Txn;
use coffer_rules::RoleEvent;
use coffer_sdk::EngineError;
use coffer_types::{Backoff, Generation, Scope};

/// Time that the target has for its promotion.
const PROMOTION_TIME: Duration = Duration::from_secs(3);
/// Delays after failed steps.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

impl Controller {
    /// Continues each stored switchover until it has ended. Runs on the active node until it is dropped.
    pub async fn run_switchovers(self: Arc<Self>) {
        let mut backoff = RETRY_BACKOFF;
        loop {
            match self.advance_switchover().await {
                Ok(true) => {}
                Ok(false) => {
                    backoff.reset();
                    self.role_changed.notified().await;
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to continue the switchover, retrying");
                    sleep(backoff.next_delay()).await;
                }
            }
        }
    }

    /// Takes the next step. Returns false if no switchover is in progress.
    async fn advance_switchover(&self) -> Result<bool, EngineError> {
        let mut txn = self.site.begin()?;
        let role = txn.reader().role_in(self.log);
        if !role.is_primary() {
            return Ok(false);
        }
        let Some(pending) = RoleRecord::read(&mut txn, self.log)?.switchover else { return Ok(false) };
        if !role.is_demoting() {
            // Another promotion has fenced this primary.
            self.site
                .change_record(|txn, record| {
                    record.switchover.take_if(|_| !txn.reader().role_in(self.log).is_demoting());
                    Ok(())
                })
                .await?;
        } else if pending.is_committed {
            self.deliver_handoff(&pending).await?;
        } else if let Err(reason) = self.commit_handoff(&pending).await {
            self.cancel_switchover(&pending, &reason).await?;
        }
        Ok(true)
    }

    async fn commit_handoff(&self, pending: &PendingSwitchover) -> Result<(), EngineError> {
        if !self.wait_until_acknowledged(&pending.to).await {
            return Err(EngineError::Unavailable("the target has not acknowledged the last record".to_owned()));
        }
        // Clients still wait for the confirmation of the last writes.
        self.ctx.confirm_task(Scope::Shared, false).await?;
        self.site
            .change_record(|txn, record| {
                self.check_inheritance(txn, &pending.to)?;
                record.switchover.iter_mut().filter(|stored| *stored == pending).for_each(|stored| stored.is_committed = true);
                Ok(())
            })
            .await
    }

    /// Checks that the target inherits all members and filters. An operator may have changed them just before the switchover began.
    fn check_inheritance(&self, txn: &mut Txn, to: &str) -> Result<(), EngineError> {
        self.check_unfiltered(txn, to)?;
        if members(txn, self.log)?.contains_key(to) && self.peers.is_directory_current()? {
            Ok(())
        } else {
            Err(EngineError::Unavailable("the members of the set have changed".to_owned()))
        }
    }

    /// Resumes as the primary, unless the handoff is committed: a commit that has reported an error may have been applied.
    async fn cancel_switchover(&self, pending: &PendingSwitchover, reason: &EngineError) -> Result<(), EngineError> {
        let cancelled = self.try_change_role(&RoleEvent::CancelDemotion, |change| match change.record.switchover.take() {
            Some(stored) if stored == *pending => Ok(()),
            _ => Err(EngineError::Unavailable("the switchover can no longer be cancelled".to_owned())),
        });
        if cancelled.await?.is_ok() {
            tracing::warn!(to = pending.to, %reason, "cancelled the switchover, this cluster stays the primary");
        }
        Ok(())
    }

    async fn deliver_handoff(&self, pending: &PendingSwitchover) -> Result<(), EngineError> {
        let call = HandOff(Handoff::new(pending, self.ctx.store.positions().of(self.log)));
        let failed = |reason: String| EngineError::Unavailable(format!("{:?} has not taken over: {reason}", pending.to));
        let response = self.peers.within(&pending.site, PROMOTION_TIME, self.peers.send(&pending.site, call)).await;
        let theirs = response.map_err(|error| failed(error.to_string()))?;
        self.observe_response(&theirs).await?;
        if !self.site.role().is_demoting() {
            return Ok(());
        }
        Err(failed(reply_in::<HandOff>(theirs).map_or_else(|error| error.to_string(), |()| "its role has changed since".to_owned())))
    }

    /// Follows the target, which has begun `generation` and has reported `cluster_addrs`.
    pub(super) async fn complete_handoff(&self, generation: Generation, cluster_addrs: &[String]) -> Result<(), EngineError> {
        let Some(pending) = self.site.role_record()?.switchover else { return Ok(()) };
        let site = Site { cluster_addrs: merge_addrs(cluster_addrs, &pending.site.cluster_addrs), ..pending.site };
        let event = RoleEvent::FollowSuccessor(generation);
        let followed = self.try_change_role(&event, |change| self.follow_successor(change, &site));
        if followed.await?.is_ok() {
            tracing::warn!(%generation, primary = pending.to, "completed the switchover, this cluster follows the new primary");
        }
        Ok(())
    }

    /// Follows the target without its confirmation, so that the failover group can elect this cluster.
    pub async fn abandon_handoff(&self, pending: &PendingSwitchover) -> Result<(), EngineError> {
        debug_assert!(pending.is_committed, "an uncommitted switchover is cancelled instead");
        let event = RoleEvent::FollowSuccessor(Generation(pending.generation));
        let abandoned = self.try_change_role(&event, |change| {
            self.follow_successor(change, &pending.site)?;
            change.record.latest_primary = None;
            Ok(())
        });
        if abandoned.await?.is_ok() {
            tracing::warn!(to = pending.to, "the target of the switchover does not respond, the failover group elects a primary");
        }
        Ok(())
    }
}
