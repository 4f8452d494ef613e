//! Prevents split brain: a primary that is notified of a later promotion accepts no more shared writes.
//!
//! A promoted cluster notifies the primary that it replaces, again and again (`notify`). The fence is part of the role, so it
//! survives restarts and failovers. The latest promotion wins. If two clusters were promoted at the same time, their generations are equal,
//! and the first one to notify the old primary wins.
//!
//! Not here: what a fenced primary rejects (`state_machine`), how notices are sent (`cluster`).

use serde::{Deserialize, Serialize};

use crate::base::keys;
use crate::replication::divergence::OwnWrites;
use crate::replication::record::{LastCommonWal, LatestPrimary, RoleRecord};
use crate::replication::{Replication, changed_meanwhile, dr};
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::EngineError;
use coffer_state_machine::{ApplyOutcome, ReplicationRole, WalLog};
use coffer_types::{Generation, Position, SetId, WalIndex};

/// Maximum number of attempts if other role changes conflict.
const TRIES_MAX: u32 = 8;
/// Maximum number of addresses, and maximum length of a text, that are stored of another cluster.
const ADDRS_MAX: usize = 16;
const TEXT_BYTES_MAX: usize = 256;

/// Announces that a generation has begun, or is about to begin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PromotionNotice {
    /// The replication set.
    pub set: SetId,
    /// The new generation.
    pub generation: Generation,
    /// The primary of the generation.
    pub successor: SuccessorCluster,
    /// The last record that the successor has of the replaced primary, once it is known.
    pub last_common_wal: Option<u64>,
}

/// The cluster that replaced a primary, as described by itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SuccessorCluster {
    /// The cluster's id; empty if another cluster sent the notice.
    pub cluster_id: String,
    /// `https://host:port` of the cluster listeners of its nodes.
    pub cluster_addrs: Vec<String>,
    /// URL of its API.
    pub api_addr: String,
}

/// Response to a notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PromotionAck {
    /// The latest generation that the cluster knows.
    pub latest: Generation,
    /// Whether that is the announced generation.
    pub is_yours: bool,
    /// Whether the cluster follows another primary or has left the set. Then it needs no more notices.
    pub is_settled: bool,
    /// The end of its shared log, which no longer grows. Zero if the sender does not continue that log.
    pub position: Position,
    /// The last record that it has in common with the primary of the latest generation, if it is known.
    pub last_common_wal: Option<u64>,
}

/// An error of a call to another cluster about its promotions or its history.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FenceError {
    /// The cluster cannot be reached, or has no active node.
    #[error("{0}")]
    Unreachable(String),
    /// The cluster does not admit this one.
    #[error("{0}")]
    Refused(String),
    /// The cluster's version does not support the call.
    #[error("its version cannot be told this way")]
    Older,
}

impl SuccessorCluster {
    /// Limits the number and the length of the texts.
    fn bounded(mut self) -> Self {
        self.cluster_addrs.truncate(ADDRS_MAX);
        for text in self.cluster_addrs.iter_mut().chain([&mut self.cluster_id, &mut self.api_addr]) {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        }
        self
    }
}

impl LatestPrimary {
    /// Reports whether another cluster has begun the same generation.
    fn conflicts_with(&self, notice: &PromotionNotice) -> bool {
        let (ours, theirs) = (self.cluster_id.as_str(), notice.successor.cluster_id.as_str());
        self.generation == notice.generation.0 && !ours.is_empty() && !theirs.is_empty() && ours != theirs
    }
}

/// Decides the effect of a notice on a cluster with `role` and the successor `known`. Returns the new role, if it changes, and whether the
/// announced generation is the latest.
fn decide(role: &ReplicationRole, known: Option<&SuccessorCluster>, notice: &PromotionNotice) -> (Option<ReplicationRole>, bool) {
    if let Some(next) = role.after_promotion_elsewhere(notice.generation) {
        return (Some(next), true);
    }
    let is_same = known.is_none_or(|known| {
        known.cluster_id.is_empty() || notice.successor.cluster_id.is_empty() || known.cluster_id == notice.successor.cluster_id
    });
    let is_yours = match role {
        ReplicationRole::Primary { generation, .. } => notice.generation > *generation && notice.generation == role.latest() && is_same,
        _ => notice.generation >= role.latest(),
    };
    (None, is_yours)
}

impl Replication {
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
        let role = self.role();
        if role.set() != Some(&notice.set) {
            let position = Position::default();
            return Ok(PromotionAck { latest: notice.generation, is_yours: true, is_settled: true, position, last_common_wal: None });
        }
        let admitted = self.admits(secondary_id, certificate);
        let (mut is_yours, mut is_settled, mut refused) = (false, false, None);
        let changed = self.shift_role(|role, record| {
            let (next, yours) = decide(role, record.successor.as_ref(), &notice);
            let is_other = record.latest_primary.as_ref().is_some_and(|latest| latest.conflicts_with(&notice));
            (is_yours, is_settled) = (yours && !is_other, role.is_secondary() && record.primary.is_some());
            refused = admitted.err().filter(|_| next.is_some() && !is_settled);
            // A cluster that follows another primary is notified by that one.
            let next = next.filter(|_| refused.is_none() && !is_settled)?;
            let successor = notice.successor.clone().bounded();
            record.latest_primary = Some(LatestPrimary { generation: notice.generation.0, cluster_id: successor.cluster_id.clone() });
            record.successor = Some(successor);
            record.last_common = notice.last_common_wal.map(|wal| LastCommonWal { generation: notice.generation.0, wal });
            Some(next)
        });
        let is_changed = changed.await.map_err(|error| FenceError::Unreachable(error.to_string()))?;
        if let Some(why) = refused {
            return Err(FenceError::Refused(why.to_owned()));
        }
        if is_changed {
            tracing::warn!(by = %notice.generation, secondary = secondary_id, "another cluster is promoted, this one rejects shared writes");
        }
        if is_yours && let Some(wal) = notice.last_common_wal {
            let stored = self.learn_last_common(LastCommonWal { generation: notice.generation.0, wal });
            stored.await.map_err(|error| FenceError::Unreachable(error.to_string()))?;
        }
        let reader = self.ctx.store.reader();
        let position = if admitted.is_ok() && !is_settled { reader.positions().of(self.log) } else { Position::default() };
        let latest = reader.role_in(self.log).latest();
        let last_common = self.known_record().ok().and_then(|record| record.last_common);
        let last_common_wal = last_common.filter(|common| common.generation == latest.0).map(|common| common.wal);
        Ok(PromotionAck { latest, is_yours, is_settled, position, last_common_wal })
    }

    /// Stores the last record that this replaced primary has in common with its successor.
    pub(in crate::replication) async fn learn_last_common(&self, common: LastCommonWal) -> Result<(), EngineError> {
        if self.known_record()?.last_common == Some(common) {
            return Ok(());
        }
        self.change_record(|_, record| {
            record.last_common = Some(common);
            Ok(())
        })
        .await
    }

    /// Counts the shared writes of this cluster that its successor lacks. Zero once this cluster follows a primary: what that one lacked is
    /// set aside then.
    pub(in crate::replication) fn writes_only_here(&self) -> OwnWrites {
        let count = || -> Result<Option<OwnWrites>, EngineError> {
            let count = |txn: &mut Txn, wal: u64| match self.log {
                WalLog::Performance => self.divergence.writes_after(txn, WalIndex(wal)),
                WalLog::Dr => dr::own_writes::writes_after(self.ctx.store.as_ref(), WalIndex(wal)).map_err(BarrierError::from),
            };
            let mut txn = self.ctx.begin().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
            let (role, record) = (txn.reader().role_in(self.log), RoleRecord::read(&mut txn, self.log)?);
            let common = record.last_common.filter(|common| common.generation == role.latest().0 && record.primary.is_none());
            Ok(common.map(|common| count(&mut txn, common.wal)).transpose()?)
        };
        count().ok().flatten().unwrap_or_default()
    }

    /// Number of writes that this cluster's primary lacked and that wait for an operator.
    pub fn diverged_writes(&self) -> u64 {
        if self.is_dr() {
            return self.known_record().ok().and_then(|record| record.saved_writes).map_or(0, |saved| saved.writes);
        }
        self.ctx.begin().ok().and_then(|mut txn| self.divergence.waiting_writes(&mut txn).ok()).unwrap_or_default()
    }

    /// Changes the role as `change` decides, and retries on conflicts. Returns whether the role changed.
    pub(in crate::replication) async fn shift_role(
        &self,
        mut change: impl FnMut(&ReplicationRole, &mut RoleRecord) -> Option<ReplicationRole> + Send,
    ) -> Result<bool, EngineError> {
        for _ in 0..TRIES_MAX {
            let mut txn = self.ctx.begin().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
            let role = txn.reader().role_in(self.log);
            let mut record = RoleRecord::read(&mut txn, self.log)?;
            let Some(next) = change(&role, &mut record) else { return Ok(false) };
            txn.put(keys::replication_role(self.log), record.row());
            let batch = txn.into_batch(self.ctx.now());
            match self.ctx.raft.propose(&self.role_command(next.clone(), None, batch)).await {
                Ok(ApplyOutcome::Committed(_)) => {
                    tracing::warn!(role = ?next, "replication role changed");
                    self.refresh();
                    return Ok(true);
                }
                Ok(ApplyOutcome::Conflict(_)) => {}
                Ok(ApplyOutcome::Refused(refusal)) => return Err(EngineError::Unavailable(refusal.to_string())),
                Err(error) => return Err(EngineError::Unavailable(error.to_string())),
            }
        }
        Err(changed_meanwhile())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn primary(generation: u64, fenced_by: Option<u64>) -> ReplicationRole {
        ReplicationRole::Primary { set: SetId::new("set"), generation: Generation(generation), fenced_by: fenced_by.map(Generation) }
    }
    fn secondary(generation: u64) -> ReplicationRole {
        ReplicationRole::Secondary { set: SetId::new("set"), generation: Generation(generation), filling: false, mixed: false }
    }
    fn successor(id: &str) -> SuccessorCluster {
        SuccessorCluster { cluster_id: id.to_owned(), ..SuccessorCluster::default() }
    }
    #[track_caller]
    fn check(role: ReplicationRole, known: Option<&str>, (generation, id): (u64, &str), expected: (Option<ReplicationRole>, bool)) {
        let notice =
            PromotionNotice { set: SetId::new("set"), generation: Generation(generation), successor: successor(id), last_common_wal: None };
        assert_eq!(decide(&role, known.map(successor).as_ref(), &notice), expected);
    }

    #[test]
    fn a_primary_is_replaced_by_a_later_generation_alone() {
        check(primary(1, None), None, (2, "b"), (Some(primary(1, Some(2))), true));
        check(primary(2, None), None, (2, "b"), (None, false));
        check(primary(3, None), None, (2, "b"), (None, false));
        // The cluster is being demoted, and no other was promoted.
        check(primary(1, Some(1)), None, (1, ""), (None, false));
    }

    #[test]
    fn first_notice_wins_concurrent_promotions() {
        check(primary(1, Some(2)), Some("b"), (2, "b"), (None, true));
        check(primary(1, Some(2)), Some("b"), (2, "c"), (None, false));
        check(primary(1, Some(2)), Some("b"), (2, ""), (None, true));
        check(primary(1, Some(2)), Some("b"), (3, "c"), (Some(primary(1, Some(3))), true));
        check(primary(1, Some(3)), Some("c"), (2, "b"), (None, false));
    }

    #[test]
    fn a_cluster_that_was_demoted_begins_a_later_generation_than_it_has_heard_of() {
        check(secondary(1), None, (2, "b"), (Some(secondary(2)), true));
        check(secondary(2), None, (2, "b"), (None, true));
        check(secondary(3), None, (2, "b"), (None, false));
    }

    #[test]
    fn what_another_cluster_says_of_itself_is_bounded() {
        let long =
            SuccessorCluster { cluster_id: "ü".repeat(1000), cluster_addrs: vec!["a".repeat(1000); 100], ..SuccessorCluster::default() };
        let kept = long.bounded();
        assert!(kept.cluster_id.len() <= TEXT_BYTES_MAX && kept.cluster_addrs.len() == ADDRS_MAX);
        assert!(kept.cluster_addrs.iter().all(|addr| addr.len() == TEXT_BYTES_MAX));
    }
}
