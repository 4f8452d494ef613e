//! Collects the state of this site for [`coffer_rules::permits()`].

use std::time::Duration;

use super::NodeContext;
use crate::base::portable;
use coffer_raft::ClockStanding;
use coffer_rules::{Action, PermitError, SiteConditions};
use coffer_sdk::EngineError;
use coffer_types::limits::CLOCK_TOLERANCE;
use coffer_types::{Scope, Timestamp};

/// Time in which the nodes of a cluster, or a site and its primary, compare a clock that has jumped.
const CLOCK_VOTE_TIME: Duration = Duration::from_secs(3);
const WRONG_CLOCK: &str = "the clock of this site has jumped or differs from the others: renew at another site";
const NO_SECONDARY: &str = "no secondary is in sync, so a failover would lose the new credential. The rotation is retried: bring a \
    secondary back, revoke it, or rotate with force=true";

impl NodeContext {
    /// Decides whether this cluster may take `action` for rows of `scope` now.
    ///
    /// # Errors
    /// With the reason against it.
    pub fn permits(&self, action: Action, scope: Scope) -> Result<(), PermitError> {
        let gate = self.gate();
        let conditions = SiteConditions {
            scope,
            capabilities: self.store.capabilities(),
            is_returning: self.are_writes_paused(scope),
            lacks_primary_lease: gate.as_ref().is_some_and(|gate| gate.lacks_primary_lease(scope)),
            lacks_confirmation: gate.as_ref().is_some_and(|gate| gate.lacks_confirmation(scope)),
            is_held: self.are_rotations_held(),
            is_clock_in_doubt: self.is_clock_in_doubt(),
        };
        coffer_rules::permits(&conditions, action)
    }

    /// Reports whether the wall clock has jumped, lacks a majority in its cluster, or is wrong. Then nothing is destroyed by that clock.
    pub fn is_clock_in_doubt(&self) -> bool {
        self.clock.since_jump().is_some() || self.raft.clock_standing() != ClockStanding::Agreed || self.has_wrong_clock()
    }

    /// Reports whether a majority of the voters has another time, or has not confirmed a jump. Then another site should judge expiry.
    pub fn may_have_wrong_clock(&self) -> bool {
        let is_unconfirmed =
            |since_jump| since_jump < CLOCK_VOTE_TIME || self.gate().is_some_and(|gate| gate.awaits_clock_vote(since_jump));
        self.clock.since_jump().is_some_and(is_unconfirmed) || self.has_wrong_clock()
    }

    /// Returns the time from which a renewal of the token or lease `id` counts. `renewed_ms` is that of the last one.
    ///
    /// # Errors
    /// If all sites would get a time of expiry from a wrong clock.
    pub(crate) fn renewal_time(&self, id: &str, renewed_ms: Option<u64>, now: Timestamp) -> Result<Timestamp, EngineError> {
        if !portable::is_portable(id) {
            return Ok(now);
        }
        if self.may_have_wrong_clock() {
            return Err(EngineError::Unavailable(WRONG_CLOCK.to_owned()));
        }
        // A request that a hanging site has delayed must not undo a later renewal at another one.
        Ok(now.max(Timestamp(renewed_ms.unwrap_or_default())))
    }

    /// Reports whether a majority of the cluster's nodes has another time.
    pub fn is_clock_outvoted(&self) -> bool {
        self.raft.clock_standing() == ClockStanding::Outvoted
    }

    /// Reports whether a majority of the cluster's nodes, or of the failover group, has another time.
    pub fn has_wrong_clock(&self) -> bool {
        // No voter probes a site without a vote. Its primary stands for the majority, which would replace a primary with another time.
        let differs_from_primary = || self.sites().is_ok_and(|sites| sites.clock_skew() > CLOCK_TOLERANCE);
        self.is_clock_outvoted() || self.gate().is_some_and(|gate| gate.has_wrong_clock() || gate.lacks_vote() && differs_from_primary())
    }

    /// Checks that this cluster may change an external system for rows of `scope`. After an outage, waits until it knows that it was not
    /// replaced.
    ///
    /// # Errors
    /// If another cluster may be responsible for that system.
    pub async fn permit_external_change(&self, scope: Scope) -> Result<(), EngineError> {
        self.until_resumed(|paused| paused.has(scope)).await?;
        self.permits(Action::CallExternal, scope).map_err(|refusal| EngineError::Unavailable(refusal.to_string()))
    }

    /// Waits until a secondary has the committed rows of `scope`, before a credential in them takes effect.
    ///
    /// # Errors
    /// If this cluster has secondaries, and none has confirmed the rows.
    pub async fn confirm_rotation(&self, scope: Scope) -> Result<(), EngineError> {
        let Some(gate) = self.gate() else { return Ok(()) };
        if gate.is_replicated(scope).await { Ok(()) } else { Err(EngineError::Unavailable(NO_SECONDARY.to_owned())) }
    }

    /// Checks that this cluster may revoke or renew the external credential of a lease, which a successor may have renewed.
    ///
    /// # Errors
    /// If another cluster may own the lease.
    pub async fn permit_lease_change(&self) -> Result<(), EngineError> {
        self.permit_external_change(Scope::Local).await?;
        let Some(gate) = self.gate() else { return Ok(()) };
        gate.confirm_ownership(Scope::Local).await?;
        // A primary that was fenced during that call no longer queries the group.
        self.permit_external_change(Scope::Local).await
    }
}
