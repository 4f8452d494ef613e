//! Notifies replaced primaries of a promotion, to prevent split brain.
//!
//! The first notice is sent before the promotion, so that the old primary acknowledges nothing that the new one will lack. After that, the
//! active node repeats the notice until the old primary follows another one. That primary may return from an outage, be restored from a
//! backup, or be promoted again; its response contains later promotions too. A secondary that was pointed to another primary notifies its
//! former one in the same way.
//!
//! Not here: repeating a notice (`watch`), handling one (`fence`).

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::Controller;
use super::observe::Observation;
use super::promotion::Fence;
use crate::base::cluster_identity::ClusterIdentity;
use crate::set::peers::Backlog;
use crate::set::protocol::{CallError, PromotionAck, PromotionNotice};
use crate::set::record::{KnownPrimary, LastCommonWal, RoleRecord, SuccessorCluster};
use coffer_rules::Evidence;
use coffer_sdk::EngineError;
use coffer_state_machine::{PrimaryState, ReplicationRole};
use coffer_types::{Generation, Position, SetId};

/// Time limits for notifying the primary before a promotion, besides the time on the network. The limit is shorter without a link, because
/// the primary has probably failed.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(5);
const ANNOUNCE_UNLINKED_TIMEOUT: Duration = Duration::from_secs(1);
/// Delay after a cluster was not reached. A cluster that returns is notified within this time, plus the time to connect.
const UNREACHED_PAUSE: Duration = Duration::from_secs(2);
/// Delay after a cluster has acknowledged the notice.
const ACKNOWLEDGED_PAUSE: Duration = Duration::from_secs(10);
/// Delay after a cluster has rejected the notice, or does not support it.
const REJECTED_PAUSE: Duration = Duration::from_secs(60);
/// Maximum number of attempts to begin a later generation than other clusters that are promoted at the same time.
const RAISES_MAX: u32 = 3;
/// On the active node: number of replaced primaries that have not acknowledged the promotion.
const UNACKNOWLEDGED: &str = "coffer_replication_untold_primaries";

/// The latest responses of replaced primaries since this node became active, by their certificate authority.
pub type NotifiedPrimaries = Mutex<HashMap<String, NotifyResult>>;

/// Result of the latest notice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NotifyResult {
    /// The cluster has acknowledged the notice and accepts no shared writes.
    Acknowledged,
    /// The cluster was not reached, or has rejected the notice.
    Failed(String),
}

impl Controller {
    /// Notifies the primary that this cluster is about to begin `generation`. A primary that can't be reached is notified after the
    /// promotion.
    pub(super) async fn announce_promotion(&self, generation: Generation) -> Result<Fence, EngineError> {
        let role = self.site.role();
        let mut fence = Fence { generation, ..Fence::default() };
        let Some(set) = role.set().cloned() else { return Ok(fence) };
        let Some(primary) = self.site.role_record()?.primary.filter(|primary| !primary.cluster_addrs.is_empty()) else { return Ok(fence) };
        let mut notice = PromotionNotice { set, generation, successor: self.as_successor(), last_common_wal: None };
        let limit = if self.streams.sync_status().is_connected { ANNOUNCE_TIMEOUT } else { ANNOUNCE_UNLINKED_TIMEOUT };
        let limit = limit + self.peers.member_client.distance(&primary.cluster_addrs, &primary.identity).allowance;
        let result = timeout(limit, self.claim_generation(&primary, &mut notice)).await;
        fence.generation = notice.generation;
        match result.unwrap_or_else(|_| Err(CallError::Unknown("no response in time".to_owned()))) {
            Ok(end) => {
                let is_direct_successor = fence.generation.0 - 1 == role.generation().0;
                fence.last_position = is_direct_successor.then_some(end);
                fence.surveyed.backlogs.push(Backlog::Stream(end.wal));
            }
            Err(error) => {
                fence.may_split_brain = true;
                tracing::warn!(%error, "failed to notify the primary before the promotion");
            }
        }
        Ok(fence)
    }

    /// Raises the generation of `notice` until `primary` accepts it. Returns the end of that primary's log.
    async fn claim_generation(&self, primary: &KnownPrimary, notice: &mut PromotionNotice) -> Result<Position, CallError> {
        for _ in 0..RAISES_MAX {
            let ack = self.peers.member_client.fence(&primary.cluster_addrs, &primary.identity, notice).await?;
            if ack.is_accepted {
                return Ok(ack.position);
            }
            notice.generation = Generation(ack.latest.max(notice.generation).0.saturating_add(1));
        }
        Err(CallError::Unknown("other clusters are being promoted at the same time".to_owned()))
    }

    /// This cluster's description in notices.
    fn as_successor(&self) -> SuccessorCluster {
        let cluster_id = ClusterIdentity::of(&self.ctx).map(|identity| identity.id).unwrap_or_default();
        SuccessorCluster { cluster_id, cluster_addrs: self.site.cluster_addrs(), api_addr: self.site.api_addr.clone() }
    }

    /// Clears the responses when this node is no longer active.
    pub fn reset_notifications(&self) {
        self.responses.replaced_primaries.lock().clear();
        metrics::gauge!(UNACKNOWLEDGED).set(f64::NAN);
    }

    /// Addresses of replaced primaries that have not acknowledged the promotion since this node became active.
    pub fn unacknowledged_primaries(&self) -> Vec<String> {
        if self.site.role().set().is_none() {
            return Vec::new();
        }
        let record = self.site.role_record().unwrap_or_default();
        let notified = self.responses.replaced_primaries.lock();
        let pending = record.replaced.iter().filter(|former| notified.get(&former.identity.ca_pem) != Some(&NotifyResult::Acknowledged));
        pending.filter_map(|former| former.cluster_addrs.first().cloned()).collect()
    }

    /// The replaced primaries, for the status.
    pub fn replaced_status(&self, record: &RoleRecord) -> Value {
        let notified = self.responses.replaced_primaries.lock();
        let describe = |former: &KnownPrimary| {
            let result = notified.get(&former.identity.ca_pem);
            let why = match result {
                Some(NotifyResult::Failed(why)) => Some(why.as_str()),
                _ => None,
            };
            json!({ "cluster_addrs": former.cluster_addrs, "knows": result == Some(&NotifyResult::Acknowledged), "last_error": why })
        };
        record.replaced.iter().map(describe).collect()
    }

    /// Both types of replication share the gauge. The controller of DR replication sets it, because it runs in every role.
    pub(super) fn measure_unacknowledged(&self) {
        let Some(performance) = &self.performance else { return };
        let mut count = self.unacknowledged_primaries().len();
        if !self.site.role().is_secondary() {
            count += performance.unacknowledged_primaries().len();
        }
        metrics::gauge!(UNACKNOWLEDGED).set(u32::try_from(count).unwrap_or(u32::MAX));
    }

    pub(super) fn current_notice(&self, set: &SetId, role: &ReplicationRole, record: &RoleRecord) -> PromotionNotice {
        let generation = role.latest();
        let mut notice = PromotionNotice { set: set.clone(), generation, successor: SuccessorCluster::default(), last_common_wal: None };
        if role.is_active_primary() {
            let promotion =
                record.promotion.as_ref().filter(|promotion| promotion.generation == generation.0 && promotion.revision.is_some());
            notice.successor = self.as_successor();
            notice.last_common_wal = promotion.map(|promotion| promotion.wal);
        } else if let Some(primary) = &record.primary {
            notice.successor.cluster_addrs.clone_from(&primary.cluster_addrs);
        }
        notice
    }

    /// Returns the delay before the next notice.
    pub(super) async fn notify(&self, former: KnownPrimary, notice: PromotionNotice) -> Duration {
        let (result, pause) = match self.send_notice(&former, &notice).await {
            // A later promotion may replace that cluster again.
            Ok(ack) if ack.is_settled => {
                self.responses.replaced_primaries.lock().remove(&former.identity.ca_pem);
                return Duration::ZERO;
            }
            Ok(ack) if ack.is_accepted => (NotifyResult::Acknowledged, ACKNOWLEDGED_PAUSE),
            Ok(ack) => (NotifyResult::Failed(format!("its latest generation is {}", ack.latest)), UNREACHED_PAUSE),
            Err(CallError::NotSent(why) | CallError::Unknown(why)) => (NotifyResult::Failed(why), UNREACHED_PAUSE),
            Err(error) => (NotifyResult::Failed(error.to_string()), REJECTED_PAUSE),
        };
        let addrs = &former.cluster_addrs;
        let before = self.responses.replaced_primaries.lock().insert(former.identity.ca_pem.clone(), result.clone());
        // Log only when the result changes: the error may differ between addresses.
        match (before, result) {
            (Some(NotifyResult::Acknowledged), NotifyResult::Acknowledged) | (Some(NotifyResult::Failed(_)), NotifyResult::Failed(_)) => {}
            (_, NotifyResult::Acknowledged) => tracing::info!(?addrs, "a replaced primary acknowledged the promotion"),
            (_, NotifyResult::Failed(why)) => tracing::warn!(why, ?addrs, "failed to notify a replaced primary, retrying"),
        }
        pause
    }

    async fn send_notice(&self, former: &KnownPrimary, notice: &PromotionNotice) -> Result<PromotionAck, CallError> {
        let ack = self.peers.member_client.fence(&former.cluster_addrs, &former.identity, notice).await?;
        self.handle_ack(former, notice.generation, &ack).await.map_err(|error| CallError::Unknown(error.to_string()))?;
        Ok(ack)
    }

    async fn handle_ack(&self, former: &KnownPrimary, announced: Generation, ack: &PromotionAck) -> Result<(), EngineError> {
        if !ack.is_accepted && ack.latest >= announced {
            self.observe(&Observation::new(ack.latest, Evidence::RejectedNotice)).await?;
        }
        if let Some(wal) = ack.last_common_wal {
            self.compare_with_successor(ack.latest, wal).await?;
        }
        if ack.is_settled {
            self.forget_replaced(former).await?;
        }
        Ok(())
    }

    async fn forget_replaced(&self, former: &KnownPrimary) -> Result<(), EngineError> {
        self.site
            .change_record(|_, record| {
                record.replaced.retain(|replaced| !replaced.is_of(former));
                Ok(())
            })
            .await
    }

    /// Handles the last record that the successor has in common with the former primary, `wal`. This cluster has the same records up to its
    /// own promotion. So the earlier one of both is the last record that this cluster and its successor have in common.
    async fn compare_with_successor(&self, by: Generation, wal: u64) -> Result<(), EngineError> {
        let ReplicationRole::Primary { generation, state: PrimaryState::Fenced(latest), .. } = self.site.role() else { return Ok(()) };
        let promotion = self.site.role_record()?.promotion.filter(|promotion| promotion.generation == generation.0);
        match promotion {
            Some(promotion) if latest == by => {
                self.learn_last_common(LastCommonWal { generation: by.0, wal: wal.min(promotion.wal) }).await
            }
            _ => Ok(()),
        }
    }
}
