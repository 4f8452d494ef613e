//! Prevents split brain: a primary that is notified of a later promotion accepts no more shared writes.
//!
//! A promoted cluster notifies the primary that it replaces, again and again (`notify`). The fence is part of the role, so it
//! survives restarts and failovers. The latest promotion wins. If two clusters were promoted at the same time, their generations are equal,
//! and the first one to notify the old primary wins.
//!
//! Not here: what a fenced primary rejects (`state_machine`), how notices are sent (`cluster`).

use super::Controller;
use crate::replication::protocol::{FenceError, PromotionAck, PromotionNotice};
use crate::replication::record::{LastCommonWal, LatestPrimary, RoleRecord, SuccessorCluster};
use coffer_replication::RoleEvent;
use coffer_sdk::EngineError;
use coffer_state_machine::ReplicationRole;
use coffer_types::{Generation, Position};

impl LatestPrimary {
    /// Reports whether another cluster has begun the same generation.
    fn conflicts_with(&self, notice: &PromotionNotice) -> bool {
        let (ours, theirs) = (self.cluster_id.as_str(), notice.successor.cluster_id.as_str());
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
    /// `Refused` if the notice would have an effect and the sender is not admitted; `Unreachable` if the role could not be changed yet.
    pub async fn handle_promotion_notice(
        &self,
        secondary_id: &str,
        certificate: &str,
        notice: PromotionNotice,
    ) -> Result<PromotionAck, FenceError> {
        let role = self.site.role();
        if role.set() != Some(&notice.set) {
            let position = Position::default();
            return Ok(PromotionAck { latest: notice.generation, is_yours: true, is_settled: true, position, last_common_wal: None });
        }
        let admitted = self.site.admits(secondary_id, certificate);
        let unavailable = |error: EngineError| FenceError::Unreachable(error.to_string());
        // A cluster that follows another primary is notified by that one.
        let is_settled = role.is_secondary() && self.site.role_record().map_err(unavailable)?.primary.is_some();
        if !is_settled && notice.generation > role.latest() {
            admitted.map_err(|why| FenceError::Refused(why.to_owned()))?;
            self.accept_successor(notice.generation, &notice.successor, notice.last_common_wal).await.map_err(unavailable)?;
        }
        let is_yours = is_latest(&self.site.role(), &self.site.role_record().map_err(unavailable)?, &notice);
        if is_yours && let Some(wal) = notice.last_common_wal {
            let stored = self.learn_last_common(LastCommonWal { generation: notice.generation.0, wal });
            stored.await.map_err(|error| FenceError::Unreachable(error.to_string()))?;
        }
        let reader = self.ctx.store.reader();
        let position = if admitted.is_ok() && !is_settled { reader.positions().of(self.log) } else { Position::default() };
        let latest = reader.role_in(self.log).latest();
        let last_common = self.site.role_record().ok().and_then(|record| record.last_common);
        let last_common_wal = last_common.filter(|common| common.generation == latest.0).map(|common| common.wal);
        Ok(PromotionAck { latest, is_yours, is_settled, position, last_common_wal })
    }

    /// Stores that `successor` has begun `generation`, which fences a primary. Does nothing if this cluster knows that generation.
    pub(super) async fn accept_successor(
        &self,
        generation: Generation,
        successor: &SuccessorCluster,
        last_common_wal: Option<u64>,
    ) -> Result<(), EngineError> {
        if self.complete_switchover(generation, &successor.clone().bounded()).await? {
            return Ok(());
        }
        let changed = self
            .try_change_role(&RoleEvent::PromotedElsewhere(generation), |change| {
                let successor = successor.clone().bounded();
                change.record.latest_primary = Some(LatestPrimary { generation: generation.0, cluster_id: successor.cluster_id.clone() });
                change.record.successor = Some(successor);
                change.record.last_common = last_common_wal.map(|wal| LastCommonWal { generation: generation.0, wal });
                Ok(())
            })
            .await?;
        if changed.is_ok() {
            tracing::warn!(by = %generation, successor = successor.api_addr, "another cluster is promoted, this one rejects shared writes");
        }
        Ok(())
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
