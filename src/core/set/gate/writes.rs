//! Admits writes and external tasks.

use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use tokio::time::{Instant, sleep, timeout};

use super::responses::UNCONFIRMED;
use super::{LENIENT_TIMEOUT, SyncGate, Urgency};
use crate::base::{DurabilityGate, Footprint, LogMark};
use coffer_rules::Durability;
use coffer_sdk::EngineError;
use coffer_state_machine::WalLog;
use coffer_types::{MountId, Scope};

/// Time for which a check of ownership is retried, because the group may be electing its leader.
const RETRY_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(100);
const UNCONFIRMED_LEASE: &str = "no other site has confirmed the change of this portable lease, so a failover may lose it. Bring a \
                                 secondary back, or revoke one that is lost";

impl SyncGate {
    /// Waits briefly for the lease, which a new primary or active node gets within a few round trips.
    async fn check_primary_lease(&self, scope: Scope) -> Result<(), EngineError> {
        let leased = timeout(LENIENT_TIMEOUT, self.until(WalLog::Performance, || (!self.lacks_primary_lease(scope)).then_some(())));
        leased.await.map_err(|_| EngineError::Unavailable(format!("the write was refused: {}", self.primary_lease_error())))
    }

    /// Waits until a change of a portable lease is safe to act on. Without a failover group, only a secondary proves that no other site
    /// was promoted.
    ///
    /// # Errors
    /// If that is not established in time.
    pub async fn confirm_lease_change(&self) -> Result<(), EngineError> {
        self.confirm_task(Scope::Shared, true).await?;
        let is_confirmed = self.needs_primary_lease() || self.is_replicated(Scope::Shared).await;
        if is_confirmed && self.ctx.store.role().is_primary() || self.ctx.store.role().set().is_none() {
            return Ok(());
        }
        Err(EngineError::Unavailable(UNCONFIRMED_LEASE.to_owned()))
    }

    /// Returns the end of each log that this cluster writes for `scope`. Call it before any wait: a demoted primary has no end, although
    /// its last records are unconfirmed.
    fn log_ends(&self, scope: Scope) -> Vec<(WalLog, LogMark)> {
        let view = self.ctx.store.reader();
        WalLog::of_scope(scope).iter().filter_map(|&log| Some((log, LogMark::end_of(&*view, log)?))).collect()
    }
}

#[async_trait]
impl DurabilityGate for SyncGate {
    async fn admit(&self, scope: Scope, is_strict: bool) -> Result<(), EngineError> {
        self.check_primary_lease(scope).await?;
        if !is_strict {
            return Ok(());
        }
        // The state machine rejects such a write with the better reason, or holds it during a switchover.
        let is_rejected = || !self.ctx.store.capabilities().may_write(scope);
        if scope == Scope::Shared && !self.policy().can_confirm(scope) && !is_rejected() {
            return Err(refusal(Durability::SyncStrict, "unfiltered"));
        }
        for &log in WalLog::of_scope(scope) {
            let is_primary = self.policy().log(log).is_primary;
            if is_primary && !self.wait(log, Durability::SyncStrict, || self.progress(log).is_in_sync() || is_rejected()).await {
                return Err(refusal(Durability::SyncStrict, log.name()));
            }
        }
        Ok(())
    }

    async fn confirm_task(&self, scope: Scope, is_critical: bool) -> Result<(), EngineError> {
        let ends = self.log_ends(scope);
        self.check_primary_lease(scope).await?;
        if is_critical {
            self.confirm_ownership(scope).await?;
        }
        let requested = Footprint::current().map(|footprint| footprint.state().level);
        let level = self.policy().config.durability.max(requested.unwrap_or_default());
        if level == Durability::Async && !is_critical {
            return Ok(());
        }
        for (log, end) in ends {
            if !self.wait_for(log, level, end).await && self.must_confirm(log, level, Some(end)) {
                return Err(refusal(level, log.name()));
            }
        }
        Ok(())
    }

    async fn confirm_ownership(&self, scope: Scope) -> Result<(), EngineError> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        while self.may_lose_ownership(scope) {
            match self.confirm_primacy(Urgency::Request).await {
                Ok(()) => break,
                Err(_) if Instant::now() < deadline => sleep(RETRY_DELAY).await,
                Err(_) => return Err(EngineError::Unavailable(self.primary_lease_error().to_owned())),
            }
        }
        Ok(())
    }

    fn has_wrong_clock(&self) -> bool {
        self.group().is_some_and(|group| group.has_wrong_clock())
    }

    fn awaits_clock_vote(&self, since_jump: Duration) -> bool {
        self.group().is_some_and(|group| !group.has_confirmed_clock(since_jump))
    }

    fn lacks_vote(&self) -> bool {
        let Some(group) = self.group() else { return false };
        self.policy().config.failover.group.as_ref().is_some_and(|config| !config.voters.contains_key(group.id()))
    }

    fn lacks_primary_lease(&self, scope: Scope) -> bool {
        if !self.may_lose_ownership(scope) {
            return false;
        }
        let has_lease = self.group().is_some_and(|group| group.has_lease(self.rank()));
        !has_lease || self.withdrawal().is_some()
    }

    async fn is_replicated(&self, scope: Scope) -> bool {
        for (log, end) in self.log_ends(scope) {
            let policy = self.policy();
            let is_sole_survivor = policy.log(log).in_sync_members == policy.log(log).absent_members;
            if !self.wait_for(log, Durability::Async, end).await && !is_sole_survivor {
                return false;
            }
        }
        true
    }

    async fn write_confirmed(&self, mount: &MountId, write: BoxFuture<'_, Result<(), EngineError>>) -> Result<(), EngineError> {
        let Some(footprint) = self.footprint(Durability::Async)? else { return write.await };
        footprint.raise(self.policy().config.durability_of(mount.as_str()));
        Footprint::scope(Some(footprint.clone()), write).await?;
        self.confirm(&footprint).await.map(drop).map_err(|error| EngineError::Unavailable(error.to_string()))
    }

    fn lacks_confirmation(&self, scope: Scope) -> bool {
        let policy = self.policy();
        let is_behind = |log: &WalLog| !policy.log(*log).in_sync_members.is_empty() && !self.progress(*log).is_in_sync();
        policy.config.is_strict() && WalLog::of_scope(scope).iter().any(is_behind)
    }
}

fn refusal(level: Durability, kind: &str) -> EngineError {
    metrics::counter!(UNCONFIRMED, "outcome" => "refused").increment(1);
    EngineError::Unavailable(format!(
        "the write was refused: durability is {level}, and no {kind} secondary is in sync. Bring one back, or lower the durability at \
         sys/replication/config"
    ))
}
