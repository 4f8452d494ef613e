//! The last complete list that was published while delta lists are enabled. Delta lists add to it, so its number and time must survive a
//! restart and a failover: otherwise clients could not combine the complete list that they have with new delta lists.
//!
//! Rows: `cluster/crl/AUTHORITY`, and `cluster/unified-crl/AUTHORITY` for the lists of all clusters.

use serde::{Deserialize, Serialize};

use super::super::unified;
use coffer_sdk::{BarrierError, Storage};
use coffer_types::{Revision, Timestamp};

/// Identifies a list and what it includes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct CrlVersion {
    /// The CRL number. Grows from list to list.
    pub(super) number: u64,
    /// Time of creation, in milliseconds since 1970.
    pub(super) made_ms: u64,
    /// The last report of a cluster that the list includes ([`unified`]).
    pub(super) reports: u64,
}

impl CrlVersion {
    /// Returns the version of a list that is created `now`, after the list `previous`. Numbers are times, and grow even if the clock of a new active
    /// node is behind.
    pub(super) fn new(storage: &mut Storage<'_>, now: Timestamp, previous: Option<Self>) -> Result<Self, BarrierError> {
        let number = previous.map_or(now.0, |previous| now.0.max(previous.number + 1));
        Ok(Self { number, made_ms: now.0, reports: unified::reports(storage)? })
    }

    pub(super) fn created(self) -> Timestamp {
        Timestamp(self.made_ms)
    }
}

/// The stored version with the revision of its row.
#[derive(Clone, Copy, Debug)]
pub(super) struct PublishedCrl {
    pub(super) version: CrlVersion,
    pub(super) revision: Option<Revision>,
}

fn row(authority: &str, is_unified: bool) -> String {
    format!("cluster/{}/{authority}", if is_unified { "unified-crl" } else { "crl" })
}

pub(super) fn load(storage: &mut Storage<'_>, authority: &str, is_unified: bool) -> Result<Option<PublishedCrl>, BarrierError> {
    let row = row(authority, is_unified);
    let revision = storage.revision(&row)?;
    Ok(storage.get_json(&row)?.map(|version| PublishedCrl { version, revision }))
}

pub(super) fn save(storage: &mut Storage<'_>, authority: &str, is_unified: bool, version: CrlVersion) {
    storage.put_json(&row(authority, is_unified), &version);
}
