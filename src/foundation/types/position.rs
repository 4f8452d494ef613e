//! Positions in a history: in the Raft log, and in the records that clusters ship to each other.

use std::fmt;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
        pub struct $name(pub u64);

        impl $name {
            /// The one that follows.
            #[must_use]
            pub fn next(self) -> Self {
                Self(self.0 + 1)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number! {
    /// A Raft term.
    Term
}
number! {
    /// The position of an entry in the Raft log of one cluster.
    Index
}
number! {
    /// The Raft index of the entry that last wrote a key.
    Revision
}
number! {
    /// The number of a shipped record: the same in all clusters of a replication set.
    WalIndex
}
number! {
    /// The fencing token: grows with each promotion, and records of a lower generation are rejected.
    Generation
}

/// BLAKE3 over the previous hash and a record: equal hashes mean equal histories.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct HistoryHash(pub [u8; 32]);

impl HistoryHash {
    /// The hash of this history after `record`.
    #[must_use]
    pub fn then(self, record: &[u8]) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&self.0);
        hasher.update(record);
        Self(*hasher.finalize().as_bytes())
    }
}

impl fmt::Debug for HistoryHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for byte in &self.0[..6] {
            write!(f, "{byte:02x}")?;
        }
        Ok(())
    }
}

/// Start of the hash of a filtered copy.
const FILTERED: &[u8; 8] = b"filtered";

/// The position of a cluster in the history of its replication set.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Position {
    /// The number of the last record; zero before the first.
    pub wal: WalIndex,
    /// The hash of all records up to this position.
    pub history: HistoryHash,
}

impl Position {
    /// The position after `record`.
    #[must_use]
    pub fn then(self, record: &[u8]) -> Self {
        Self { wal: self.wal.next(), history: self.history.then(record) }
    }

    /// The position of a copy that has only those rows at this position that a filter selects. `filter` identifies its rules. No complete
    /// copy and no copy with other rules has the same position, so none is ever taken for the other.
    #[must_use]
    pub fn filtered(self, filter: &[u8; 32]) -> Self {
        let mut history = self.history.then(filter);
        history.0[..FILTERED.len()].copy_from_slice(FILTERED);
        Self { wal: self.wal, history }
    }

    /// Reports whether a copy at this position has only selected rows.
    pub fn is_filtered(&self) -> bool {
        self.history.0.starts_with(FILTERED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filtered_copy_has_a_position_of_its_own() {
        let at = Position::default().then(b"record");
        let (some, others) = (at.filtered(&[1; 32]), at.filtered(&[2; 32]));
        assert_eq!(some, at.filtered(&[1; 32]));
        assert!(some != others && some != at && some != at.then(b"next").filtered(&[1; 32]));
        assert!(some.is_filtered() && !at.is_filtered() && !some.then(b"own write").is_filtered());
    }
}
