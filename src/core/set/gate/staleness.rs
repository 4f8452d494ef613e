//! Bounded staleness: a secondary, or a primary that may have been replaced, refuses requests once its shared data may be too old. Not
//! here: confirming that it is current (`pipeline::remote::freshness`).

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::SyncGate;
use crate::base::DurabilityGate;
use coffer_types::site_headers::STALENESS_SETTING;
use coffer_types::{Scope, Timestamp, go_duration};

/// Covers a failover within the primary's cluster, and an automatic one with the default timeout.
const FAILOVER_TIME_MIN: Duration = Duration::from_secs(12);
const PROMOTION_TIME: Duration = Duration::from_secs(7);

impl SyncGate {
    /// Returns the reason why this cluster refuses requests, if its shared data is older than `max_staleness`.
    pub fn staleness(&self) -> Option<String> {
        self.exceeded("max_staleness", self.policy().config.max_staleness()?)
    }

    /// Returns the reason why this cluster refuses portable tokens.
    pub fn portable_staleness(&self) -> Option<String> {
        self.exceeded(STALENESS_SETTING, self.policy().config.portable.max_staleness())
    }

    /// Returns the time since the shared data was last known to be current.
    pub fn data_age(&self) -> Duration {
        let fresh_at = self.policy().fresh_at;
        if self.is_copy() {
            // Each record proves that the data was current when the primary committed it. That was before its arrival, whatever the
            // primary's clock shows.
            let received_at = Timestamp(self.record_received_ms.load(Ordering::Relaxed));
            self.ctx.now().since(fresh_at.max(self.ctx.store.positions().performance_at.min(received_at)))
        } else if self.lacks_primary_lease(Scope::Shared) {
            self.ctx.now().since(fresh_at)
        } else {
            Duration::ZERO
        }
    }

    /// Records that a record of the shared log was applied.
    pub(crate) fn record_received(&self) {
        self.record_received_ms.store(self.ctx.now().0, Ordering::Relaxed);
    }

    /// The time from the loss of the primary after which no automatic failover is expected.
    pub fn failover_time(&self) -> Duration {
        let timeout = self.policy().config.failover.group.as_ref().map_or(Duration::ZERO, |group| group.timeout);
        (timeout + PROMOTION_TIME).max(FAILOVER_TIME_MIN)
    }

    fn is_copy(&self) -> bool {
        let role = self.ctx.store.role();
        role.is_secondary() || role.fenced_by().is_some()
    }

    fn exceeded(&self, setting: &str, limit: Duration) -> Option<String> {
        let age = self.data_age();
        if age <= limit {
            return None;
        }
        let (event, remedy) = if self.is_copy() {
            ("was last in sync with its primary", "reconnect or promote this one")
        } else {
            ("last had the lease of the failover group", "set auto_failover=false if the others are lost")
        };
        let age = go_duration(Duration::from_secs(age.as_secs()));
        Some(format!("this cluster {event} {age} ago, and {setting} is {}. Use another site, or {remedy}", go_duration(limit)))
    }
}
