//! The rules of the in-sync list. Pure: the product and the model checker share them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// The members whose acknowledgements confirm a write at `sync-strict`, with the primary. A replicated row.
///
/// A member stays while it is away. If the primary could remove it, the member could not know that it must not be promoted alone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct InSyncList {
    pub members: BTreeSet<String>,
    /// Promotions consult these too. They confirm writes only after the list that names them is confirmed.
    pub joining: BTreeSet<String>,
}

impl InSyncList {
    /// The first list of a set.
    pub fn of(own_id: &str, complete: &BTreeSet<String>) -> Self {
        Self { members: complete.iter().cloned().chain([own_id.to_owned()]).collect(), joining: BTreeSet::new() }
    }

    /// Returns the list that the primary `own_id` stores next. `complete` are its secondaries without a paths filter, of which `streaming`
    /// have their data. `is_confirmed`: whether this list is.
    pub fn next(&self, own_id: &str, complete: &BTreeSet<String>, streaming: &BTreeSet<String>, is_confirmed: bool) -> Self {
        let (mut members, announced) = (&self.members & complete, &self.joining & complete);
        if members.is_empty() {
            members.clone_from(streaming);
        } else if is_confirmed {
            members.extend(announced.iter().cloned());
        }
        Self { joining: &(&announced | streaming) - &members, ..Self::of(own_id, &members) }
    }

    /// All members that may have confirmed a write.
    pub fn all(&self) -> impl Iterator<Item = &String> {
        self.members.union(&self.joining)
    }

    /// Reports whether `candidate` has every confirmed write. `is_covered`: whether a member rejects earlier generations, and has nothing
    /// that the candidate lacks. A confirmed write is on two members, so one may be missing.
    pub fn allows_promotion(&self, candidate: &str, is_covered: impl Fn(&str) -> bool) -> bool {
        self.all().any(|id| id == candidate) && self.all().filter(|id| *id != candidate && !is_covered(id)).count() <= 1
    }
}

/// The end of a member's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogTip {
    /// The generation of the primary that wrote the last record.
    pub(crate) generation: u64,
    pub(crate) wal: u64,
    /// The latest generation that the member has accepted.
    pub(crate) latest: u64,
}

impl LogTip {
    /// Reports whether this log has all confirmed writes of `other`. A later generation began with all that earlier ones had confirmed.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        (self.generation, self.wal) >= (other.generation, other.wal)
    }
}
