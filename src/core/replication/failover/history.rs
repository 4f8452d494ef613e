//! Finds the writes of this cluster that another one of its replication set lacks, whichever of them has more.
//!
//! Both clusters compare positions of the records that they keep. Where records have expired, or the other version does not return
//! positions, the promotions of the set tell where the histories diverged.
//!
//! Not here: the search (`state_machine::DivergenceSearch`), what happens to such writes (`divergence`).

use super::fence::FenceError;
use super::promotions::{PromotionRecord, divergence_point};
use crate::replication::Replication;
use crate::replication::divergence::AbandonedHistory;
use crate::replication::record::KnownPrimary;
use coffer_sdk::EngineError;
use coffer_state_machine::{DivergencePoint, DivergenceSearch, HISTORY_PROBES_MAX, HistoryRange, ReplicationRole, SyncState, WalLog};
use coffer_storage::{StateStore, StorageError};
use coffer_types::{Position, WalIndex};

/// Most requests of one search. Each narrows the search down by [`HISTORY_PROBES_MAX`].
const ROUNDS_MAX: usize = 16;

/// Positions of a cluster's shared history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HistoryResponse {
    /// Which positions the kept records reach.
    pub range: HistoryRange,
    /// Positions of the requested records that are kept.
    pub positions: Vec<Position>,
}

/// The last record that this cluster and another one have in common.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::replication) struct LastCommonRecord {
    /// Number of the record, with the promotion that began the other history there, if there was one.
    pub at: PromotionRecord,
    /// False if the histories may have diverged earlier: the records from then have expired.
    pub is_exact: bool,
}

impl LastCommonRecord {
    /// Combines the result of a search with the first promotion that only one of the clusters knows. `None` if nothing diverged.
    fn new(point: Option<DivergencePoint>, promotion: Option<PromotionRecord>) -> Option<Self> {
        let at = |wal: u64| PromotionRecord { wal, ..PromotionRecord::default() };
        Some(match point {
            Some(DivergencePoint::After(wal)) => {
                Self { at: promotion.filter(|promotion| promotion.wal == wal.0).unwrap_or_else(|| at(wal.0)), is_exact: true }
            }
            Some(DivergencePoint::Before(wal)) => match promotion.filter(|promotion| promotion.wal < wal.0) {
                Some(at) => Self { at, is_exact: true },
                None => Self { at: at(wal.0.saturating_sub(1)), is_exact: false },
            },
            Some(DivergencePoint::Unknown) | None => Self { at: promotion?, is_exact: true },
        })
    }
}

/// The positions of the records `wals` in `store`, as far as they are kept.
fn positions(store: &dyn StateStore, wals: &[WalIndex]) -> Result<HistoryResponse, StorageError> {
    let range = store.history_range()?;
    let mut positions = Vec::with_capacity(wals.len().min(HISTORY_PROBES_MAX));
    for wal in wals.iter().take(HISTORY_PROBES_MAX) {
        positions.extend(store.position_at(WalLog::Performance, *wal)?);
    }
    Ok(HistoryResponse { range, positions })
}

impl Replication {
    /// Returns positions of this cluster's shared history to another cluster of the set.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn history(&self, wals: &[WalIndex]) -> Result<HistoryResponse, StorageError> {
        positions(self.ctx.store.as_ref(), wals)
    }

    /// Finds where this cluster's shared history diverged from the one at `primary`.
    async fn find_divergence(&self, primary: &KnownPrimary) -> Result<DivergencePoint, FenceError> {
        let unreadable = |error: StorageError| FenceError::Unreachable(error.to_string());
        let theirs = self.primary_client.history(&primary.cluster_addrs, &primary.identity, &[]).await?;
        let mut search = DivergenceSearch::new(self.ctx.store.history_range().map_err(unreadable)?, theirs.range);
        for _ in 0..ROUNDS_MAX {
            let probes = search.probes();
            if probes.is_empty() {
                return Ok(search.result());
            }
            for theirs in self.primary_client.history(&primary.cluster_addrs, &primary.identity, &probes).await?.positions {
                if let Some(ours) = self.ctx.store.position_at(WalLog::Performance, theirs.wal).map_err(unreadable)? {
                    search.compared(ours.wal, ours == theirs);
                }
            }
        }
        Err(FenceError::Unreachable("its records were removed during the comparison".to_owned()))
    }

    /// Of a filtered secondary: its last position that `primary` has had too, if there is one.
    async fn last_common_in_journal(&self, primary: &KnownPrimary) -> Result<Option<PromotionRecord>, EngineError> {
        let Some(filter) = self.role_record()?.filter.map(|filter| filter.rules.id()) else { return Ok(None) };
        for ours in self.divergence.journal_positions()?.chunks(HISTORY_PROBES_MAX) {
            let wals: Vec<WalIndex> = ours.iter().map(|position| position.wal).collect();
            let theirs = match self.primary_client.history(&primary.cluster_addrs, &primary.identity, &wals).await {
                Ok(theirs) => theirs,
                Err(FenceError::Older) => break,
                Err(error) => return Err(EngineError::Unavailable(format!("the primary's history cannot be compared: {error}"))),
            };
            if let Some(common) = ours.iter().find(|ours| theirs.positions.iter().any(|theirs| theirs.filtered(&filter) == **ours)) {
                return Ok(Some(PromotionRecord { wal: common.wal.0, ..PromotionRecord::default() }));
            }
            if wals.last().is_some_and(|oldest| *oldest <= theirs.range.first.wal) {
                break;
            }
        }
        Ok(None)
    }

    /// The history that this secondary abandons when it follows `primary`, which knows the promotions `theirs`. `None` if that cluster has
    /// all of it.
    ///
    /// # Errors
    /// If that cannot be found out now.
    pub(in crate::replication) async fn abandoned_for(
        &self,
        primary: Option<&KnownPrimary>,
        theirs: &[PromotionRecord],
    ) -> Result<Option<AbandonedHistory>, EngineError> {
        // A secondary that is being filled, or was interrupted during a comparison, has no history of its own.
        let ReplicationRole::Secondary { sync: SyncState::Streaming, .. } = self.role() else { return Ok(None) };
        if self.ctx.store.positions().performance.is_filtered() {
            let at = match (divergence_point(&self.promotions()?, theirs), primary) {
                (None, Some(primary)) => self.last_common_in_journal(primary).await?,
                (promotion, _) => promotion,
            };
            return at.map_or(Ok(None), |at| self.divergence.abandoned_in_journal(LastCommonRecord { at, is_exact: true }));
        }
        let point = match primary {
            Some(primary) => match self.find_divergence(primary).await {
                Ok(point) => Some(point),
                Err(FenceError::Older) => None,
                Err(error) => return Err(EngineError::Unavailable(format!("the primary's history cannot be compared: {error}"))),
            },
            None => None,
        };
        let promotion = divergence_point(&self.promotions()?, theirs);
        let Some(common) = LastCommonRecord::new(point, promotion) else { return Ok(None) };
        self.divergence.abandoned_after(common)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expired_records_leave_it_to_promotions() {
        let promoted = |wal| PromotionRecord { generation: 2, cluster_id: "b".to_owned(), wal };
        let plain = |wal| PromotionRecord { wal, ..PromotionRecord::default() };
        let check = |point, promotion: Option<u64>, expected: Option<(PromotionRecord, bool)>| {
            let common = LastCommonRecord::new(point, promotion.map(promoted));
            assert_eq!(common.map(|common| (common.at, common.is_exact)), expected, "{point:?} {promotion:?}");
        };
        let (after, before) = (Some(DivergencePoint::After(WalIndex(7))), Some(DivergencePoint::Before(WalIndex(7))));
        check(after, None, Some((plain(7), true)));
        check(after, Some(7), Some((promoted(7), true)));
        check(after, Some(5), Some((plain(7), true)));
        check(before, Some(5), Some((promoted(5), true)));
        check(before, None, Some((plain(6), false)));
        check(before, Some(9), Some((plain(6), false)));
        for point in [Some(DivergencePoint::Unknown), None] {
            check(point, Some(5), Some((promoted(5), true)));
            check(point, None, None);
        }
    }
}
