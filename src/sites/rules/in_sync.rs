//! The in-sync list: the members that confirm writes, and that a promotion consults.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::Listing;

/// An evicted member still plans its promotion with the longer list. With three members left, its quorum overlaps each of theirs.
const MEMBERS_MIN: usize = 3;

/// The members whose acknowledgements confirm a write at `sync-strict`, with the primary. A replicated row.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct InSyncList {
    /// The primary, and the secondaries that confirm writes.
    pub members: BTreeSet<String>,
    /// Promotions consult these too. They neither confirm writes nor are promoted.
    pub joining: BTreeSet<String>,
}

impl InSyncList {
    /// The first list of a set.
    pub fn of(own_id: &str, complete: &BTreeSet<String>) -> Self {
        Self { members: complete.iter().cloned().chain([own_id.to_owned()]).collect(), joining: BTreeSet::new() }
    }

    /// Returns the list that the primary `own_id` stores next. `complete` are its secondaries without a paths filter, of which `streaming`
    /// have their data. `is_confirmed`: whether this list is. Only then do its joining members become members.
    pub fn next(&self, own_id: &str, complete: &BTreeSet<String>, streaming: &BTreeSet<String>, is_confirmed: bool) -> Self {
        let mut members = &self.members & complete;
        let announced = &self.joining & complete;
        if members.is_empty() {
            members.clone_from(streaming);
        } else if is_confirmed {
            members.extend(announced.iter().cloned());
        }
        Self { joining: &(&announced | streaming) - &members, ..Self::of(own_id, &members) }
    }

    /// Takes the next step in removing a member, so that promotions no longer need it. `confirmed` is the previous list, which a
    /// secondary has confirmed. Does nothing if too few members would be left.
    ///
    /// The first step makes the member a joining one. Only once that is confirmed is it certain that the member will never be promoted.
    pub fn evict(&mut self, id: &str, confirmed: &Self) {
        if self.members.iter().filter(|member| *member != id).count() < MEMBERS_MIN {
            return;
        }
        self.members.remove(id);
        if confirmed.members.contains(id) {
            self.joining.insert(id.to_owned());
        } else {
            self.joining.remove(id);
        }
    }

    /// Returns the standing of `id`.
    pub fn listing(&self, id: &str) -> Listing {
        match (self.members.contains(id), self.joining.contains(id)) {
            (true, _) => Listing::Member,
            (false, true) => Listing::Joining,
            (false, false) => Listing::None,
        }
    }

    /// All members that may have confirmed a write.
    pub fn all(&self) -> impl Iterator<Item = &String> {
        self.members.union(&self.joining)
    }

    /// Reports whether `id` may have confirmed a write.
    pub fn contains(&self, id: &str) -> bool {
        self.members.contains(id) || self.joining.contains(id)
    }
}

/// The end of a member's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogTip {
    /// The generation of the primary that wrote the last record.
    pub generation: u64,
    /// The number of the last record.
    pub wal: u64,
    /// The latest generation that the member has accepted.
    pub latest: u64,
}

impl LogTip {
    /// Reports whether this log has all confirmed writes of `other`. A later generation began with all that earlier ones had confirmed.
    pub fn covers(&self, other: &Self) -> bool {
        (self.generation, self.wal) >= (other.generation, other.wal)
    }
}
