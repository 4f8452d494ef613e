//! The state that two members exchange in each call.

use serde::{Deserialize, Serialize};

use super::requests::{MemberRequest, MemberResponse};
use crate::set::record::Site;
use coffer_rules::{Claim, LogTip};
use coffer_types::{HistoryHash, Position, WalIndex};

/// A member's view of the primary of its set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SiteState {
    /// The replication set.
    pub set: String,
    /// The latest generation that the member knows.
    pub generation: u64,
    /// Present if the member itself is the primary of that generation, and accepts shared writes.
    pub claim: Option<PrimaryClaim>,
    /// In the response of a secondary that streams: the id of its primary. It is no evidence, and only names the member to query.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub follows: Option<String>,
    /// Present in the request of a secondary that is about to be promoted.
    pub candidacy: Option<Candidacy>,
    /// Present in the response to such a request.
    pub candidacy_response: Option<CandidacyResponse>,
    /// A request to the other member.
    pub request: Option<Box<MemberRequest>>,
    /// The response to it.
    pub response: Option<Box<MemberResponse>>,
}

impl SiteState {
    /// Reports whether the response to this request contains records.
    pub fn wants_records(&self) -> bool {
        self.candidacy.as_ref().is_some_and(|candidacy| candidacy.wants_records)
    }

    /// Reports whether this request or its response is large. If it is lost, it must not hold up the voters' messages.
    pub fn is_large(&self) -> bool {
        self.wants_records() || matches!(self.request.as_deref(), Some(MemberRequest::FullPacket(_)))
    }
}

/// A primary's description of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PrimaryClaim {
    /// When it was promoted; zero for the first primary of the set.
    pub promoted_at_ms: u64,
    /// Whether it was promoted with a filtered copy.
    pub is_filtered: bool,
    /// How to reach it.
    pub site: Site,
}

impl PrimaryClaim {
    pub(crate) fn rank(&self) -> Claim {
        Claim { is_complete: !self.is_filtered, promoted_at_ms: self.promoted_at_ms, cluster_id: self.site.cluster_id.clone() }
    }
}

/// The request of a secondary that is about to be promoted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Candidacy {
    /// The end of its log.
    pub(crate) wal: u64,
    /// The hash of its history, in hexadecimal.
    pub(crate) history: String,
    /// Whether the response contains the next records, instead of only counting them.
    pub(crate) wants_records: bool,
}

/// A member's response to a [`Candidacy`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CandidacyResponse {
    /// Whether the member's primary has just responded to it, and accepts writes.
    pub(crate) reaches_primary: bool,
    /// Number of records with which the member's history continues the candidate's.
    pub(crate) records_ahead: u64,
    /// The first of these records, in base64.
    pub(crate) records: Vec<String>,
}

impl Candidacy {
    pub(crate) fn at(position: Position, wants_records: bool) -> Self {
        Self { wal: position.wal.0, history: hex::encode(position.history.0), wants_records }
    }
}

/// The last record of a complete secondary, which it reports when it opens its stream.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LastRecord {
    pub(crate) tip: LogTip,
    pub(crate) history: [u8; 32],
    /// The id of the failover group in the secondary's settings.
    pub(crate) group: Option<String>,
}

impl LastRecord {
    pub(crate) fn position(&self) -> Position {
        Position { wal: WalIndex(self.tip.wal), history: HistoryHash(self.history) }
    }
}
