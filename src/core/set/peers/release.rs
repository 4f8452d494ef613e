//! Keeps a secondary from following a primary below the [floor](coffer_types::release). The primary checks its secondaries by their reports.

use super::Peers;
use crate::set::protocol::{CallError, ProbeRelease};
use crate::set::record::members;
use coffer_sdk::EngineError;
use coffer_state_machine::SyncState;
use coffer_types::release::{Release, ReleaseError};

impl Peers {
    /// Of a secondary: checks the release of its primary. The directory saves the call, except at the first stream after an upgrade that has
    /// skipped a release. A new secondary has checked it during its activation.
    pub async fn admit_primary(&self) -> Result<(), EngineError> {
        let Some(primary) = self.site.role_record()?.primary else { return Ok(()) };
        let members = members(&mut self.site.begin()?, self.log)?;
        let is_listed = members.values().any(|member| primary.is_at(self.log, &member.site) && member.release() > Release::Unsupported);
        if is_listed || self.site.role().sync() == Some(SyncState::Initial) {
            return Ok(());
        }
        self.call_primary(&primary, ProbeRelease).await.or_else(|error| match error {
            // Only a supported release reads the request, and so can reject the caller.
            CallError::Rejected(_) => Ok(()),
            CallError::NotSent(reason) => Err(unconfirmed_release(&reason)),
            CallError::Unknown(reason) => Err(EngineError::Unavailable(reason)),
        })
    }
}

/// Returns the error for a primary that has refused a call which every supported release accepts.
pub(super) fn unconfirmed_release(reason: &str) -> EngineError {
    EngineError::Unavailable(format!("the primary has refused a call ({reason}). If that lasts, it {}", ReleaseError::Unsupported))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use crate::set::controller::tests::{primary, secondary};

    #[tokio::test]
    async fn a_secondary_follows_only_a_primary_that_reads_the_probe() {
        let primary = primary().await;
        let (secondary, client) = secondary(&primary, "eu", 21).await;
        let peers = &secondary.core.replication().peers;
        peers.admit_primary().await.unwrap();
        client.is_down.store(true, Ordering::Relaxed);
        let error = peers.admit_primary().await.unwrap_err().to_string();
        assert!(error.contains("upgrade to 0.3.0 first"), "{error}");
    }
}
