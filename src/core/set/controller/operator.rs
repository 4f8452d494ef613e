//! Role changes that only an operator makes.

use std::time::Duration;

use super::Controller;
use crate::base::keys;
use crate::set::record::{RoleRecord, forget_secondaries};
use coffer_rules::RoleEvent;
use coffer_sdk::EngineError;
use coffer_state_machine::ReplicationRole;
use coffer_types::SetId;

/// Time limit for connected secondaries to catch up before a demotion.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

impl Controller {
    pub async fn enable_primary(&self, set: SetId, primary_cluster_addr: &str) -> Result<(), EngineError> {
        self.change_role(&RoleEvent::EnablePrimary(set), |change| {
            change.record = RoleRecord { primary_cluster_addr: primary_cluster_addr.to_owned(), ..RoleRecord::default() };
            Ok(())
        })
        .await?;
        Ok(())
    }

    pub async fn begin_demotion(&self) -> Result<(), EngineError> {
        // The next primary needs the last changes of members and filters.
        self.peers.publish_directory().await?;
        // If this node fails between both steps, the operator repeats the call.
        self.change_role(&RoleEvent::BeginDemotion, |_| Ok(())).await?;
        if !self.site.wait_until_drained(DRAIN_TIMEOUT).await {
            tracing::warn!("demoted before all connected secondaries had caught up");
        }
        Ok(())
    }

    pub async fn complete_demotion(&self) -> Result<(), EngineError> {
        // Secondaries stay admitted: those that lack records receive them from here until this cluster follows another.
        self.change_role(&RoleEvent::CompleteDemotion, |change| {
            let RoleRecord { replaced, last_common, latest_primary, promotions, .. } = std::mem::take(&mut change.record);
            change.record = RoleRecord { replaced, last_common, latest_primary, promotions, ..RoleRecord::default() };
            if self.site.is_dr() {
                Self::suspend_performance_role(change);
            }
            Ok(())
        })
        .await?;
        Ok(())
    }

    pub async fn disable_primary(&self) -> Result<(), EngineError> {
        self.change_role(&RoleEvent::DisablePrimary, |change| {
            change.record = RoleRecord::default();
            forget_secondaries(change.txn, self.log)
        })
        .await?;
        Ok(())
    }

    pub async fn disable_secondary(&self) -> Result<(), EngineError> {
        self.change_role(&RoleEvent::DisableSecondary, |change| {
            change.record = RoleRecord::default();
            change.txn.put_json(keys::left_set(), &true);
            if self.site.is_dr() {
                change.performance_role = Some(ReplicationRole::Alone);
                return self.site.forget_copied_rows(change.txn);
            }
            forget_secondaries(change.txn, self.log)
        })
        .await?;
        Ok(())
    }
}
