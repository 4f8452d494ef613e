//! Responds to the notice of a promoted cluster. Of two clusters that announce one generation, only the first is accepted.
//!
//! Not here: the effect on the role (`observe`), sending notices (`notify`).

use super::Controller;
use super::observe::Observation;
use crate::base::cluster_identity::ClusterIdentity;
use crate::set::protocol::{CallError, PromotionAck, PromotionNotice};
use crate::set::record::{LastCommonWal, LatestPrimary, RoleRecord, SuccessorCluster};
use coffer_rules::Reaction;
use coffer_sdk::EngineError;
use coffer_state_machine::ReplicationRole;
use coffer_types::Position;

impl LatestPrimary {
    /// Reports whether another cluster has begun the same generation.
    fn conflicts_with(&self, notice: &PromotionNotice) -> bool {
        let ours = self.cluster_id.as_str();
        let theirs = notice.successor.cluster_id.as_str();
        self.generation == notice.generation.0 && !ours.is_empty() && !theirs.is_empty() && ours != theirs
    }
}

/// Reports whether the generation of `notice` is the latest one for a cluster with `role` and `record`, after it has handled the notice.
fn is_latest(role: &ReplicationRole, record: &RoleRecord, notice: &PromotionNotice) -> bool {
    let theirs = notice.successor.cluster_id.as_str();
    let is_rival = |known: &SuccessorCluster| !known.cluster_id.is_empty() && !theirs.is_empty() && known.cluster_id != theirs;
    let is_latest = match role {
        ReplicationRole::Primary { generation, .. } => {
            notice.generation > *generation && notice.generation == role.latest() && !record.successor.as_ref().is_some_and(is_rival)
        }
        _ => notice.generation >= role.latest(),
    };
    is_latest && !record.latest_primary.as_ref().is_some_and(|latest| latest.conflicts_with(notice))
}

impl Controller {
    /// Handles a notice from a current or former secondary. Must run on the active node.
    ///
    /// # Errors
    /// `Rejected` if the notice would have an effect and the sender is not admitted; `NotSent` if the role could not be changed yet.
    pub async fn handle_promotion_notice(
        &self,
        secondary_id: &str,
        certificate: &str,
        notice: PromotionNotice,
    ) -> Result<PromotionAck, CallError> {
        let role = self.site.role();
        // The address of a replaced primary leads here once that cluster is this one's DR secondary.
        let is_own = ClusterIdentity::of(&self.ctx).is_some_and(|own| own.id == notice.successor.cluster_id);
        if is_own || role.set() != Some(&notice.set) {
            let position = Position::default();
            return Ok(PromotionAck { latest: notice.generation, is_accepted: true, is_settled: true, position, last_common_wal: None });
        }
        let admitted = self.site.admits(secondary_id, certificate);
        let unavailable = |error: EngineError| CallError::NotSent(error.to_string());
        // A cluster that follows another primary is notified by that one.
        let is_settled = role.is_secondary() && self.site.role_record().map_err(unavailable)?.primary.is_some();
        let observation = Observation::of_notice(&notice);
        let reaction = self.site.begin().and_then(|mut txn| self.reaction(&mut txn, &observation)).map_err(unavailable)?;
        if reaction != Reaction::Ignore {
            admitted.map_err(CallError::not_admitted)?;
            self.observe(&observation).await.map_err(unavailable)?;
        }
        let is_accepted = is_latest(&self.site.role(), &self.site.role_record().map_err(unavailable)?, &notice);
        if is_accepted
            && admitted.is_ok()
            && let Some(wal) = notice.last_common_wal
        {
            let stored = self.learn_last_common(LastCommonWal { generation: notice.generation.0, wal });
            stored.await.map_err(|error| CallError::NotSent(error.to_string()))?;
        }
        let reader = self.ctx.store.reader();
        let position = if admitted.is_ok() && !is_settled { reader.positions().of(self.log) } else { Position::default() };
        let latest = reader.role_in(self.log).latest();
        let last_common = self.site.role_record().ok().and_then(|record| record.last_common);
        let last_common_wal = last_common.filter(|common| common.generation == latest.0).map(|common| common.wal);
        Ok(PromotionAck { latest, is_accepted, is_settled, position, last_common_wal })
    }

    /// Stores the last record that this replaced primary has in common with its successor.
    pub(super) async fn learn_last_common(&self, common: LastCommonWal) -> Result<(), EngineError> {
        if self.site.role_record()?.last_common == Some(common) {
            return Ok(());
        }
        self.site
            .change_record(|_, record| {
                record.last_common = Some(common);
                Ok(())
            })
            .await
    }
}
