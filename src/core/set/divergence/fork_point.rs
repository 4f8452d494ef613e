//! Finds the writes of this cluster that another one of its replication set lacks, whichever of them has more.
//!
//! Both clusters compare positions of the records that they keep. Where records have expired, the promotions and timelines of the set show
//! where the histories diverged.
//!
//! Not here: the search (`state_machine::DivergenceSearch`), what happens to such writes (`divergence`).

use super::AbandonedHistory;
use super::reconciler::Reconciler;
use crate::set::protocol::{CallError, HistoryResponse};
use crate::set::record::{KnownPrimary, PromotionRecord, divergence_point};
use coffer_sdk::EngineError;
use coffer_state_machine::{DivergencePoint, DivergenceSearch, HISTORY_PROBES_MAX, ReplicationRole, SyncState, WalLog};
use coffer_storage::StorageError;
use coffer_types::{Position, WalIndex};

/// Most requests of one search. Each narrows the search down by [`HISTORY_PROBES_MAX`].
const ROUNDS_MAX: usize = 16;

/// The last record that this cluster and another one have in common.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastCommonRecord {
    /// Number of the record, with the promotion that began the other history there, if there was one.
    pub at: PromotionRecord,
    /// False if the histories may have diverged earlier: the records from then have expired.
    pub is_exact: bool,
}

impl LastCommonRecord {
    /// Combines the result of a search with the first promotion that only one of the clusters knows. `None` if nothing diverged.
    fn new(point: DivergencePoint, promotion: Option<PromotionRecord>) -> Option<Self> {
        let at = |wal: u64| PromotionRecord { wal, ..PromotionRecord::default() };
        Some(match point {
            DivergencePoint::After(wal) => {
                Self { at: promotion.filter(|promotion| promotion.wal == wal.0).unwrap_or_else(|| at(wal.0)), is_exact: true }
            }
            DivergencePoint::Before(wal) => match promotion.filter(|promotion| promotion.wal < wal.0) {
                Some(at) => Self { at, is_exact: true },
                None => Self { at: at(wal.0.saturating_sub(1)), is_exact: false },
            },
            DivergencePoint::Unknown => Self { at: promotion?, is_exact: true },
        })
    }

    /// Returns the earlier of a rollback and a promotion.
    fn without_records(rollback: DivergencePoint, promotion: Option<PromotionRecord>) -> Option<Self> {
        let candidates = [Self::new(DivergencePoint::Unknown, promotion), Self::new(rollback, None)];
        candidates.into_iter().flatten().min_by_key(|common| common.at.wal)
    }
}

fn unreadable(error: StorageError) -> CallError {
    CallError::Unknown(error.to_string())
}

impl Reconciler {
    /// Returns the positions of the records `wals`, as far as they are retained.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn history(&self, wals: &[WalIndex]) -> Result<HistoryResponse, StorageError> {
        let range = self.ctx.store.history_range(self.log)?;
        let mut positions = Vec::with_capacity(wals.len().min(HISTORY_PROBES_MAX));
        for wal in wals.iter().take(HISTORY_PROBES_MAX) {
            positions.extend(self.ctx.store.position_at(self.log, *wal)?);
        }
        Ok(HistoryResponse { is_dr: coffer_types::release::MARKS_DR_HISTORY && self.site.is_dr(), range, positions })
    }

    async fn history_of(&self, primary: &KnownPrimary, wals: &[WalIndex]) -> Result<HistoryResponse, CallError> {
        self.member_client.history(&primary.cluster_addrs, &primary.identity, wals).await
    }

    /// Finds where this cluster's records diverged from those of `primary`.
    async fn search_records(&self, primary: &KnownPrimary) -> Result<DivergencePoint, CallError> {
        let ours = self.ctx.store.history_range(self.log).map_err(unreadable)?;
        // Most histories differ in their last records, or in none: then one request is enough.
        let newest: Vec<WalIndex> = (ours.first.wal.0..=ours.last.wal.0).rev().take(HISTORY_PROBES_MAX).map(WalIndex).collect();
        let mut response = self.history_of(primary, &newest).await?;
        let mut search = DivergenceSearch::new(ours, response.range);
        for _ in 0..ROUNDS_MAX {
            for theirs in response.positions {
                let retained = self.ctx.store.position_at(self.log, theirs.wal).map_err(unreadable)?;
                // Stored by 0.1.0: the position of a DR secondary, without its record.
                if let Some(ours) = retained.or((ours.last.wal == theirs.wal).then_some(ours.last)) {
                    search.compared(ours.wal, ours == theirs);
                }
            }
            let probes = search.probes();
            if probes.is_empty() {
                return Ok(search.result());
            }
            response = self.history_of(primary, &probes).await?;
        }
        Err(CallError::Unknown("its records were removed during the comparison".to_owned()))
    }

    /// As [`Self::search_records`], for a copy with the filter `filter` that has had the positions `journal`, the newest first.
    async fn search_journal(&self, primary: &KnownPrimary, journal: &[Position], filter: &[u8; 32]) -> Result<DivergencePoint, CallError> {
        let mut point = DivergencePoint::Unknown;
        for positions in journal.chunks(HISTORY_PROBES_MAX) {
            let wals: Vec<WalIndex> = positions.iter().map(|position| position.wal).collect();
            let response = self.history_of(primary, &wals).await?;
            for ours in positions {
                point = match response.positions.iter().find(|theirs| theirs.wal == ours.wal) {
                    Some(theirs) if theirs.filtered(filter) == *ours => return Ok(DivergencePoint::After(ours.wal)),
                    Some(_) => DivergencePoint::Before(ours.wal),
                    None if ours.wal > response.range.last.wal => DivergencePoint::Before(response.range.last.wal.next()),
                    None => return Ok(point),
                };
            }
        }
        Ok(point)
    }

    /// Compares this cluster's history with that of `primary`. `promotion` is the first one that only one of them has.
    async fn find_divergence(&self, primary: &KnownPrimary, promotion: Option<&PromotionRecord>) -> Result<DivergencePoint, EngineError> {
        let end = self.ctx.store.positions().of(self.log);
        let result = if end.is_filtered() {
            let Some(filter) = self.site.role_record()?.filter_at(end) else { return Ok(DivergencePoint::Unknown) };
            let journal = self.divergence.journal_positions()?;
            // An entry of the journal covers several records. A promotion among them is the more exact point.
            let is_in_entry = |start: WalIndex, wal: WalIndex| journal.iter().map(|at| at.wal).find(|at| *at <= wal) == Some(start);
            self.search_journal(primary, &journal, &filter).await.map(|point| match (point, promotion.map(|at| WalIndex(at.wal))) {
                (DivergencePoint::After(common), Some(promoted)) if is_in_entry(common, promoted) => DivergencePoint::After(promoted),
                _ => point,
            })
        } else {
            self.search_records(primary).await
        };
        result.map_err(|error| EngineError::Unavailable(format!("the primary's history cannot be compared: {error}")))
    }

    /// The history that this secondary abandons when it follows `primary`, which has the promotions `theirs` and the encoded
    /// `timelines`. `None` if that cluster has all of it.
    ///
    /// # Errors
    /// If that cannot be found out now.
    pub async fn abandoned_for(
        &self,
        primary: Option<&KnownPrimary>,
        theirs: &[PromotionRecord],
        timelines: &[u8],
    ) -> Result<Option<AbandonedHistory>, EngineError> {
        // A secondary that is being filled, or was interrupted during a comparison, has no history of its own.
        let ReplicationRole::Secondary { sync: SyncState::Streaming, .. } = self.site.role() else { return Ok(None) };
        let ours = if self.site.is_dr() { self.site.role_record()?.promotions } else { self.promotions()? };
        let promotion = divergence_point(&ours, theirs);
        let point = match primary {
            Some(primary) => self.find_divergence(primary, promotion.as_ref()).await?,
            None => DivergencePoint::Unknown,
        };
        let common = match point {
            DivergencePoint::Unknown => LastCommonRecord::without_records(self.find_rollback(timelines)?, promotion),
            point => LastCommonRecord::new(point, promotion),
        };
        let Some(common) = common else { return Ok(None) };
        match self.log {
            WalLog::Dr => self.abandoned_in_dr_log(common),
            WalLog::Performance if self.ctx.store.positions().performance.is_filtered() => self.divergence.abandoned_in_journal(common),
            WalLog::Performance => self.divergence.abandoned_after(common),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::set::controller::tests::{primary, secondary};
    use coffer_state_machine::{Batch, Command, HistoryRange, apply};
    use coffer_storage::StoreStateReader;
    use coffer_types::Index;

    #[tokio::test]
    async fn the_last_position_is_compared_without_its_record() {
        let (secondary, client) = secondary(&primary().await, "eu", 32).await;
        let (reconciler, store) = (&secondary.core.replication().reconciler, secondary.node.store.as_ref());
        let last = store.positions().performance.then(b"record");
        let mut applied = apply(&StoreStateReader(store), Index(1000), &Command::Write(Batch::default())).unwrap();
        applied.positions.performance = last;
        store.commit(&[applied], &Vec::new()).unwrap();
        assert_eq!(store.position_at(WalLog::Performance, last.wal).unwrap(), None);

        *client.history.lock() = Some(HistoryResponse { is_dr: false, range: HistoryRange { first: last, last }, positions: vec![last] });
        let primary = reconciler.site.role_record().unwrap().primary.unwrap();
        assert_eq!(reconciler.search_records(&primary).await.unwrap(), DivergencePoint::After(last.wal));
    }

    #[test]
    fn expired_records_leave_it_to_promotions() {
        let promoted = |wal| PromotionRecord { generation: 2, cluster_id: "b".to_owned(), wal };
        let plain = |wal| PromotionRecord { wal, ..PromotionRecord::default() };
        let check = |point, promotion: Option<u64>, expected: Option<(PromotionRecord, bool)>| {
            let common = LastCommonRecord::new(point, promotion.map(promoted));
            assert_eq!(common.map(|common| (common.at, common.is_exact)), expected, "{point:?} {promotion:?}");
        };
        let (after, before) = (DivergencePoint::After(WalIndex(7)), DivergencePoint::Before(WalIndex(7)));
        check(after, None, Some((plain(7), true)));
        check(after, Some(7), Some((promoted(7), true)));
        check(after, Some(5), Some((plain(7), true)));
        check(before, Some(5), Some((promoted(5), true)));
        check(before, None, Some((plain(6), false)));
        check(before, Some(9), Some((plain(6), false)));
        check(DivergencePoint::Unknown, Some(5), Some((promoted(5), true)));
        check(DivergencePoint::Unknown, None, None);
    }
}
