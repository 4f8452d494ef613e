//! Keeps a secondary from following a primary below the [floor](mod@coffer_types::release). The primary checks its secondaries by their reports.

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
        match self.call_primary(&primary, ProbeRelease).await {
            Err(CallError::Rejected(EngineError::Unsupported)) => Err(unsupported_primary()),
            Ok(()) | Err(CallError::Rejected(_)) => Ok(()),
            Err(CallError::NotSent(reason) | CallError::Unknown(reason)) => Err(EngineError::Unavailable(reason)),
        }
    }
}

/// Returns the error for a primary that can't read a call which every supported release has.
pub(super) fn unsupported_primary() -> EngineError {
    EngineError::Invalid(format!("the primary {}", ReleaseError::Unsupported))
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
        for (fault, reason) in [(&client.reads_no_requests, "upgrade to 0.3.0 first"), (&client.is_down, "no route")] {
            fault.store(true, Ordering::Relaxed);
            let error = peers.admit_primary().await.unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
