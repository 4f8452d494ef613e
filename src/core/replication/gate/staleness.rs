//! Bounded staleness: a secondary, or a primary that may have been replaced, refuses requests once its shared data may be too old. Not
//! here: confirming that it is current (`pipeline::primary::freshness`).

use std::time::Duration;

use super::SyncGate;
use crate::base::DurabilityGate;
use coffer_types::{Scope, go_duration};

impl SyncGate {
    /// Returns the reason why this cluster refuses requests, if its shared data is older than `max_staleness`.
    pub fn staleness(&self) -> Option<String> {
        let policy = self.policy();
        let limit = policy.config.max_staleness()?;
        let role = self.ctx.store.role();
        let (fresh_at, event, remedy) = if role.is_secondary() || role.fenced_by().is_some() {
            // Each record proves that the data was current when the primary committed it.
            let fresh_at = policy.fresh_at.max(self.ctx.store.positions().performance_at);
            (fresh_at, "was last in sync with its primary", "reconnect or promote this one")
        } else if self.lacks_lease(Scope::Shared) {
            (policy.fresh_at, "last had the lease of the failover group", "set auto_failover=false if the others are lost")
        } else {
            return None;
        };
        let age = Duration::from_millis(self.ctx.now().0.saturating_sub(fresh_at.0));
        (age > limit).then(|| {
            format!(
                "this cluster {event} {} ago, and max_staleness is {}. Use another site, or {remedy}",
                go_duration(Duration::from_secs(age.as_secs())),
                go_duration(limit)
            )
        })
    }
}
