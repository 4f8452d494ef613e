//! The record of stolen sites and exposed certificates. A replacement of the root key deletes it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::members::SecondaryRecord;
use crate::base::keys;
use coffer_barrier::{BarrierError, Txn};

/// The row at `keys::exposed_keys`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Exposure {
    /// Ids of the stolen sites.
    pub sites: BTreeSet<String>,
    /// Fingerprints of all members at that time: a site that was ever the primary has generated the keys of others.
    pub certificates: BTreeSet<String>,
}

impl Exposure {
    pub fn read(txn: &mut Txn) -> Result<Option<Self>, BarrierError> {
        txn.get_json(&keys::exposed_keys())
    }

    /// Reports whether an exposed certificate is valid for `secondary`.
    pub fn affects(&self, secondary: &SecondaryRecord) -> bool {
        self.certificates.iter().any(|fingerprint| secondary.has_certificate(fingerprint))
    }
}
