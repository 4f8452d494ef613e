//! Divergence: writes that a cluster has and its primary lacks, kept until an operator has dealt with them.
//!
//! A replaced primary may have acknowledged writes that never reached its successor. A secondary may have more than a primary whose disks
//! were replaced by an older copy, or that was recovered from a node that lagged behind. The rule is the same for all of them: before the
//! copy is made equal to the primary's, the writes after the last common record are set aside among the cluster's own rows, encrypted as they
//! were, under their API paths: the last value of each row. Operators list, export, hand over or discard them.
//!
//! A filtered secondary finds these writes in its `journal`. A DR secondary also sets aside local writes: revocations of tokens, leases,
//! and the rows of local mounts.
//!
//! Records that have expired cannot be set aside one by one. Then the cluster saves a snapshot of itself first.
//!
//! Not here: where histories diverged (`fork_point`), what a primary takes over (`take_over`), the paths of the API (`api`).

mod api;
mod carry;
mod changes;
mod fork_point;
mod hand_over;
mod items;
mod journal;
mod names;
pub mod own_writes;
mod reconciler;
mod replaced;
mod row_checks;
mod set_aside;
mod take_over;
#[cfg(test)]
mod tests;
mod timelines;

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use api::DivergenceApi;
pub use reconciler::Reconciler;
pub(crate) use take_over::{TAKE_OVER, check_hand_over};
pub use timelines::TimelineService;

use crate::access::token::TokenStore;
use crate::base::{NodeContext, keys};
use crate::mounts::MountTable;
use crate::set::protocol::{MemberClient, Upstream};
use crate::set::record::{PromotionRecord, promotions};
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::EngineError;
use coffer_state_machine::WalLog;
use coffer_types::{Position, WalIndex};
use fork_point::LastCommonRecord;

/// Sets aside diverged writes, and serves the endpoints that deal with them.
pub struct Divergence {
    ctx: Arc<NodeContext>,
    mounts: Arc<MountTable>,
    tokens: Arc<TokenStore>,
    upstream: Arc<dyn Upstream>,
    member_client: Arc<dyn MemberClient>,
}

impl fmt::Debug for Divergence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Divergence")
    }
}

/// Number of writes that only this cluster has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OwnWrites {
    /// All of them.
    pub total: u64,
    /// Number of writes whose records have expired.
    pub expired: u64,
}

/// A history that this cluster abandons: the writes after the last common record are its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AbandonedHistory {
    /// The last record that the primary has too.
    common: LastCommonRecord,
    /// The end of the history.
    end: Position,
    /// Number of writes after the last common record.
    pub writes: OwnWrites,
    source: WriteSource,
}

/// Source of the writes of an abandoned history.
#[derive(Clone, Debug, PartialEq, Eq)]
enum WriteSource {
    /// In the records of the shared log.
    Records,
    /// On a filtered secondary: in the rows that these entries of its journal name, the newest first.
    Journal(Vec<journal::JournalEntry>),
    /// On a DR secondary: in the records of the DR log. Shared writes after the record `shared_upto` came from a performance primary.
    DrRecords { shared_upto: WalIndex },
}

impl AbandonedHistory {
    fn log(&self) -> WalLog {
        if matches!(self.source, WriteSource::DrRecords { .. }) { WalLog::Dr } else { WalLog::Performance }
    }

    /// The start of its last hash. That of a filtered copy begins with a constant.
    fn name(&self) -> String {
        hex::encode(&self.end.history.0[..if self.end.is_filtered() { 24 } else { 8 }])
    }

    /// The history of a DR secondary after `common`.
    pub fn of_dr(common: LastCommonRecord, end: Position, writes: OwnWrites, shared_upto: WalIndex) -> Self {
        Self { common, end, writes, source: WriteSource::DrRecords { shared_upto } }
    }
}

/// The stored summary of an abandoned history.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct LeftRow {
    parted: PromotionRecord,
    /// The history hash at `parted`, in hexadecimal; empty if the record had expired.
    parted_history: String,
    /// Number of writes that the primary lacked.
    writes: u64,
    /// Number of those whose records had expired, so that they were not set aside.
    lost: u64,
    at_ms: u64,
    /// Where the cluster was saved before its rows were replaced, if records had expired.
    snapshot: Option<String>,
    /// Whether there may be more such writes than counted.
    is_minimum: bool,
    /// Whether `parted` is a position of the DR log.
    is_dr: bool,
}

impl LeftRow {
    fn has_unlisted_writes(&self) -> bool {
        self.lost > 0 || self.is_minimum
    }
}

impl Divergence {
    /// Creates the service. It sets nothing aside by itself.
    pub fn new(
        ctx: Arc<NodeContext>,
        mounts: Arc<MountTable>,
        tokens: Arc<TokenStore>,
        upstream: Arc<dyn Upstream>,
        member_client: Arc<dyn MemberClient>,
    ) -> Self {
        Self { ctx, mounts, tokens, upstream, member_client }
    }

    fn begin(&self) -> Result<Txn, EngineError> {
        self.ctx.begin().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))
    }

    /// Calls to the primary.
    pub(super) fn upstream(&self) -> &Arc<dyn Upstream> {
        &self.upstream
    }

    /// The history that this secondary abandons when it follows a primary that has it up to `common`. `None` if that is all of it.
    pub(super) fn abandoned_after(&self, common: LastCommonRecord) -> Result<Option<AbandonedHistory>, EngineError> {
        let mut txn = self.ctx.begin().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        let end = txn.reader().positions().performance;
        let writes = self.writes_after(&mut txn, WalIndex(common.at.wal))?;
        Ok((common.at.wal < end.wal.0).then_some(AbandonedHistory { common, end, writes, source: WriteSource::Records }))
    }

    /// Counts the shared writes after the record `wal`.
    pub(super) fn writes_after(&self, txn: &mut Txn, wal: WalIndex) -> Result<OwnWrites, BarrierError> {
        let end = txn.reader().positions().performance.wal.0;
        let promotions = promotions::all(txn)?;
        // A promotion writes a record of its own, which is no client's write.
        let count = |after: u64| {
            let promoted = promotions.iter().filter(|promotion| promotion.wal >= after).count() as u64;
            end.saturating_sub(after).saturating_sub(promoted)
        };
        let oldest = self.ctx.store.history_range(WalLog::Performance)?.first.wal.0;
        let total = count(wal.0);
        Ok(OwnWrites { total, expired: total.saturating_sub(count(wal.0.max(oldest))) })
    }

    /// Number of writes that the primary lacked and that wait for an operator.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub(super) fn waiting_writes(&self, txn: &mut Txn) -> Result<u64, BarrierError> {
        let has_rows = !self.ctx.store.reader().list(&keys::diverged(), None, 1)?.is_empty();
        Ok(left(txn)?.iter().filter(|left| has_rows || left.has_unlisted_writes()).map(|left| left.writes).sum())
    }
}

/// The summaries of all abandoned histories.
fn left(txn: &mut Txn) -> Result<Vec<LeftRow>, BarrierError> {
    let mut rows = Vec::new();
    for name in txn.children(&keys::abandoned_histories(), None, usize::MAX)? {
        rows.extend(txn.get_json::<LeftRow>(&keys::abandoned_history(&name))?);
    }
    Ok(rows)
}
