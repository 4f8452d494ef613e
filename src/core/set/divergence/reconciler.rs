//! Counts and sets aside the writes that this cluster has, and its primary lacks.

use std::sync::Arc;

use bytes::Bytes;

use super::{Divergence, OwnWrites, own_writes};
use crate::base::NodeContext;
use crate::set::protocol::MemberClient;
use crate::set::record::{PromotionRecord, RoleRecord, all_of_history, promotions};
use crate::set::site::LocalSite;
use crate::snapshots::Snapshots;
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::EngineError;
use coffer_state_machine::WalLog;
use coffer_types::WalIndex;

/// Compares the history of one log with the primary's.
pub struct Reconciler {
    pub log: WalLog,
    pub ctx: Arc<NodeContext>,
    pub site: Arc<LocalSite>,
    pub divergence: Arc<Divergence>,
    pub snapshots: Arc<Snapshots>,
    pub member_client: Arc<dyn MemberClient>,
}

impl Reconciler {
    /// Counts the shared writes of this cluster that its successor lacks. Zero once this cluster follows a primary: what that one lacked is
    /// set aside then.
    pub fn writes_only_here(&self) -> OwnWrites {
        let count = || -> Result<Option<OwnWrites>, EngineError> {
            let count = |txn: &mut Txn, wal: u64| match self.log {
                WalLog::Performance => self.divergence.writes_after(txn, WalIndex(wal)),
                WalLog::Dr => own_writes::writes_after(self.ctx.store.as_ref(), WalIndex(wal)).map_err(BarrierError::from),
            };
            let mut txn = self.ctx.begin().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
            let role = txn.reader().role_in(self.log);
            let record = RoleRecord::read(&mut txn, self.log)?;
            let common = record.last_common.filter(|common| common.generation == role.latest().0 && record.primary.is_none());
            Ok(common.map(|common| count(&mut txn, common.wal)).transpose()?)
        };
        count().ok().flatten().unwrap_or_default()
    }

    /// Number of writes that this cluster's primary lacked and that wait for an operator.
    pub fn count_diverged_writes(&self) -> u64 {
        if self.site.is_dr() {
            return self.site.role_record().ok().and_then(|record| record.saved_writes).map_or(0, |saved| saved.writes);
        }
        self.ctx.begin().ok().and_then(|mut txn| self.divergence.waiting_writes(&mut txn).ok()).unwrap_or_default()
    }

    /// The promotions that this cluster knows.
    pub(super) fn promotions(&self) -> Result<Vec<PromotionRecord>, EngineError> {
        let mut txn = self.ctx.begin().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        Ok(promotions::all(&mut txn)?)
    }

    /// Encodes the promotions for secondaries, which need them before a comparison.
    pub fn encode_promotions(&self) -> Bytes {
        let promotions = match self.log {
            WalLog::Performance => self.ctx.begin().ok().and_then(|mut txn| all_of_history(&mut txn).ok()),
            WalLog::Dr => self.site.role_record().ok().map(|record| record.promotions),
        };
        // An unreadable list makes the secondary retry. An empty one would claim that nothing diverged.
        Bytes::from(serde_json::to_vec(&promotions).expect("texts and numbers are JSON"))
    }

    /// Sets aside the writes that the primary lacks, before this copy is made equal to the primary's. `encoded` are the promotions that
    /// the primary knows, and `history_start` is the oldest position that it retains.
    ///
    /// # Errors
    /// If that fails. Then nothing may be changed yet.
    pub async fn preserve_diverged_writes(&self, encoded: &[u8], timelines: &[u8], history_start: WalIndex) -> Result<(), EngineError> {
        self.ctx.write(|txn| self.site.retain_keys(txn)).await?;
        let theirs: Option<Vec<PromotionRecord>> =
            serde_json::from_slice(encoded).map_err(|error| EngineError::Invalid(error.to_string()))?;
        let theirs = theirs.ok_or_else(|| EngineError::Unavailable("the primary cannot read its promotions".to_owned()))?;
        // Without a record that both retain, a search finds nothing, and is not worth a connection.
        let can_search = self.ctx.store.positions().of(self.log).wal >= history_start;
        let primary = if can_search { self.site.role_record()?.primary } else { None };
        let abandoned = self.abandoned_for(primary.as_ref(), &theirs, timelines).await?;
        if self.site.is_dr() {
            return self.save_own_writes(abandoned, theirs).await;
        }
        match abandoned {
            Some(history) => self.divergence.preserve(&history, self.snapshots.save_safety_snapshot()).await,
            None => Ok(()),
        }
    }
}
