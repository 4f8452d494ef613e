//! A member's response to a request for its status.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use coffer_types::Generation;

/// A member's description of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStatus {
    pub(crate) cluster_id: Option<String>,
    pub(crate) state: MemberState,
    pub(crate) generation: u64,
    pub(crate) last_wal: u64,
    /// Of a secondary: the age of its data, if that is known.
    pub(crate) lag_ms: Option<u64>,
    pub(crate) is_filtered: bool,
    pub(crate) version: String,
    pub(crate) api_addr: String,
    /// Of a member in performance replication: the ids of its DR secondaries.
    pub(crate) dr_secondaries: Vec<String>,
    /// Of a primary: the secondaries that confirm its writes now.
    #[serde(default)]
    pub(crate) in_sync: BTreeSet<String>,
    /// Of a performance member.
    pub local_data: Option<LocalData>,
    /// The member's wall time.
    pub(crate) now_ms: Option<u64>,
}

/// The data that is lost with a site, unless it has a DR secondary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LocalData {
    /// Paths of local mounts.
    pub mounts: Vec<String>,
    /// Number of local tokens.
    pub tokens: usize,
    /// Number of local leases of secrets.
    pub leases: usize,
    /// Whether there may be more than these.
    #[serde(rename = "truncated")]
    pub is_truncated: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberState {
    /// A primary that accepts writes.
    Active,
    Demoting,
    Fenced,
    /// A secondary that receives the records of a primary that accepts writes.
    Streaming,
    /// A secondary in its initial sync or in a comparison.
    Syncing,
    Disconnected,
    /// A state of a later version.
    #[serde(other)]
    Unknown,
}

impl MemberStatus {
    /// Returns the reason why the primary of `generation` cannot switch over to this member.
    pub(crate) fn switchover_obstacle(&self, generation: Generation) -> Option<&'static str> {
        match self.state {
            _ if self.is_filtered => Some("it has a filtered copy, so it lacks data"),
            MemberState::Streaming if self.generation == generation.0 => None,
            MemberState::Syncing => Some("it is still comparing its data with the primary's"),
            _ => Some("it does not stream from the primary"),
        }
    }

    pub(crate) fn role(&self) -> &'static str {
        match self.state {
            MemberState::Active | MemberState::Demoting | MemberState::Fenced => "primary",
            MemberState::Streaming | MemberState::Syncing | MemberState::Disconnected => "secondary",
            MemberState::Unknown => "unknown",
        }
    }

    /// Number of records of `primary` that this secondary lacks. Positions of different generations cannot be compared.
    pub(crate) fn lag_records(&self, primary: &Self) -> Option<u64> {
        (self.is_consistent_secondary() && self.generation == primary.generation).then(|| primary.last_wal.saturating_sub(self.last_wal))
    }

    pub(crate) fn is_consistent_secondary(&self) -> bool {
        matches!(self.state, MemberState::Streaming | MemberState::Disconnected)
    }
}
