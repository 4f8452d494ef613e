//! Rows that describe this cluster's role in replication, encrypted by the barrier.

use serde::{Deserialize, Serialize};

use super::filter::StoredFilter;
use super::members::{ADDRS_MAX, TEXT_BYTES_MAX, is_same_member};
use super::promotions::PromotionRecord;
use super::switchover::PendingSwitchover;
use super::{read, row};
use crate::base::keys;
use coffer_barrier::{BarrierError, Txn};
use coffer_crypto::cert::PeerCredentials;
use coffer_state_machine::WalLog;
use coffer_types::{Position, Secret};

/// Maximum number of stored replaced primaries. The latest ones are kept.
const REPLACED_MAX: usize = 8;

/// Address of a secondary's primary, and credentials for it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KnownPrimary {
    /// The name under which the primary knows this cluster.
    pub secondary_id: String,
    /// Certificate and key, issued by the primary.
    pub identity: PeerCredentials,
    /// `https://host:port` of each known node's cluster listener, updated by the primary's heartbeats. Empty if an operator has
    /// disconnected the secondary.
    pub cluster_addrs: Vec<String>,
}

/// The row at `keys::replication_role`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RoleRecord {
    /// Of a primary: configured addresses for secondaries, separated by commas. If empty, secondaries get those of the nodes.
    pub primary_cluster_addr: String,
    /// Of a secondary: its primary. `None` after a demotion, until an operator names one.
    pub primary: Option<KnownPrimary>,
    /// Of a promoted primary: state of its copy at the promotion.
    pub promotion: Option<Promotion>,
    /// Former primaries that may not know that they were replaced. They are notified.
    pub replaced: Vec<KnownPrimary>,
    /// Of a replaced primary: its successor, if it was notified.
    pub successor: Option<SuccessorCluster>,
    /// Of a primary that was replaced: the last record that its successor has of it, if that is known.
    pub last_common: Option<LastCommonWal>,
    /// The cluster that began the latest known generation, if it has notified this one.
    pub latest_primary: Option<LatestPrimary>,
    /// Of a primary: the promotions in its history. Shared rows hold them too, until a restore.
    pub promotions: Vec<PromotionRecord>,
    /// Of a DR secondary: its writes that its primary lacked.
    pub saved_writes: Option<SavedWrites>,
    /// Of a performance secondary: its filter, as reported by the primary; `None` if it gets all shared rows.
    pub filter: Option<StoredFilter>,
    /// Of a performance secondary: the filter that `filter` has replaced.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub former_filter: Option<FormerFilter>,
    /// Of a primary: the switchover in progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub switchover: Option<PendingSwitchover>,
    /// Of a performance secondary: see [`coffer_rules::Candidate::may_lack_confirmed`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub may_lack_confirmed: bool,
}

/// A replaced paths filter. The copy's position depends on it until the next comparison.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct FormerFilter {
    id: [u8; 32],
    /// The copy's history hash when the filter was replaced.
    history: [u8; 32],
}

/// Writes that a DR secondary had and its primary lacked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SavedWrites {
    /// Number of entries.
    pub writes: u64,
    /// Where the cluster was saved before its rows were replaced; `None` if this node saves no snapshots.
    pub snapshot: Option<String>,
    /// The hash of the history that was saved, in hexadecimal.
    pub history: String,
}

/// The last record that a replaced primary has in common with its successor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LastCommonWal {
    /// The generation that the successor began.
    pub generation: u64,
    /// The record's number.
    pub wal: u64,
}

/// The cluster that began a generation. If two clusters have begun the same one, it is the first that sent a notice.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LatestPrimary {
    /// The generation.
    pub generation: u64,
    /// The cluster's id.
    pub cluster_id: String,
}

/// State of a cluster's copy when it was promoted. Records that it lacked then are not in its history.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Promotion {
    /// The generation that began with it.
    pub generation: u64,
    /// When.
    pub at_ms: u64,
    /// Position of its shared log.
    pub wal: u64,
    /// Index of the Raft entry with the promotion, if it is known. Rows with a later revision have changed since.
    #[serde(default)]
    pub revision: Option<u64>,
    /// Whether it had a link to its primary.
    pub is_connected: bool,
    /// Number of records that it knew to be missing.
    pub records_behind: u64,
    /// Age of the copy; `None` if it was never known to be complete.
    pub behind_ms: Option<u64>,
    /// Whether a paths filter had reduced the copy.
    #[serde(default)]
    pub is_filtered: bool,
    /// Whether it had every write that was acknowledged at `sync-strict`.
    #[serde(default)]
    pub is_lossless: bool,
    /// The cause.
    #[serde(default)]
    pub cause: coffer_health::TakeoverCause,
    /// The id of the site that it has replaced, if that was a member.
    #[serde(default)]
    pub former_primary: Option<String>,
}

impl Promotion {
    /// The `revision` of a promotion whose `wal` is exact, and whose entry in this cluster's Raft log is unknown.
    pub(crate) const NO_REVISION: u64 = 0;
}

impl RoleRecord {
    /// Returns the id of the filter that has produced `position`, the current one of this copy.
    pub(crate) fn filter_at(&self, position: Position) -> Option<[u8; 32]> {
        let former = self.former_filter.filter(|former| former.history == position.history.0);
        former.map(|former| former.id).or_else(|| self.filter.as_ref().map(|filter| filter.rules.id()))
    }

    /// Replaces the filter of a copy that is at `position`.
    pub(crate) fn replace_filter(&mut self, filter: Option<StoredFilter>, position: Position) {
        self.former_filter = self.filter_at(position).map(|id| FormerFilter { id, history: position.history.0 });
        self.filter = filter;
    }

    /// Reads the record. Returns an empty one if there is none.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn read(txn: &mut Txn, log: WalLog) -> Result<Self, BarrierError> {
        Ok(read(txn, &keys::replication_role(log))?.unwrap_or_default())
    }

    /// Encodes the record.
    pub fn row(&self) -> Secret<Vec<u8>> {
        row(self)
    }
}

/// The cluster that replaced a primary, as described by itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct SuccessorCluster {
    /// The cluster's id; empty if another cluster sent the notice.
    pub cluster_id: String,
    /// `https://host:port` of the cluster listeners of its nodes.
    pub cluster_addrs: Vec<String>,
    /// URL of its API.
    pub api_addr: String,
}

impl SuccessorCluster {
    /// Limits the number and the length of the texts.
    pub(crate) fn bounded(mut self) -> Self {
        self.cluster_addrs.truncate(ADDRS_MAX);
        for text in self.cluster_addrs.iter_mut().chain([&mut self.cluster_id, &mut self.api_addr]) {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        }
        self
    }
}

impl KnownPrimary {
    /// Reports whether both are the same member of the set.
    pub(crate) fn is_of(&self, other: &Self) -> bool {
        is_same_member(&self.identity.ca_pem, &other.identity.ca_pem)
    }
}

impl RoleRecord {
    /// Follows `primary` from now on, and keeps notifying the former one.
    pub(crate) fn follow(&mut self, primary: KnownPrimary) {
        self.replaced.retain(|known| !known.is_of(&primary));
        if let Some(former) = self.primary.replace(primary) {
            self.remember_replaced(former);
        }
    }

    /// Returns the record of a cluster that stops following its primary, which must then be notified.
    pub(crate) fn without_primary(self) -> Self {
        let mut record = Self { replaced: self.replaced, ..Self::default() };
        self.primary.into_iter().for_each(|former| record.remember_replaced(former));
        record
    }

    /// Adds `former` to the primaries that must be notified.
    fn remember_replaced(&mut self, former: KnownPrimary) {
        if former.cluster_addrs.is_empty() || self.primary.as_ref().is_some_and(|primary| primary.is_of(&former)) {
            return;
        }
        self.replaced.retain(|known| !known.is_of(&former));
        self.replaced.push(former);
        let surplus = self.replaced.len().saturating_sub(REPLACED_MAX);
        self.replaced.drain(..surplus);
    }
}
