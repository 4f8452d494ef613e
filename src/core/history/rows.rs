//! Stored values of the history.

use serde::{Deserialize, Serialize};

use crate::base::history_keys::Stamp;
use coffer_barrier::{Author, BarrierError, Txn};
use coffer_state_machine::Ciphertext;
use coffer_types::{RowKey, Scope, Secret};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Window {
    /// See [`HistoryConfig::epoch`](super::HistoryConfig::epoch).
    pub epoch: Stamp,
    pub start: Stamp,
    /// Since when the history has objects of all phases.
    ///
    /// Stored by 0.2.0: `None`. That history lacks configurations, accounts and second factors.
    #[serde(default)]
    pub full_start: Option<Stamp>,
}

/// States that a partition lacks only creations of new rows between `values_start` and its horizon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Omission {
    pub values_start: Stamp,
    /// Stored by 0.2.0: a horizon that has moved without this row, which then doesn't apply.
    pub horizon: Stamp,
}

impl Omission {
    /// Returns `stored` if it applies at `horizon`, and otherwise one that omits nothing.
    pub fn at(horizon: Stamp, stored: Option<Self>) -> Self {
        stored.filter(|stored| stored.horizon == horizon).unwrap_or(Self { values_start: horizon, horizon })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ChangeKind {
    Create,
    Update,
    Delete,
}

/// The changes of one transaction in one partition. Paths lack the prefix that is their partition.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ChangeRecord {
    pub author: Author,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub undo_id: Option<u64>,
    pub objects: Vec<(String, ChangeKind)>,
    /// Other rows with a former value at this stamp.
    pub parts: Vec<String>,
}

impl ChangeRecord {
    pub fn rows(&self, scope: Scope, partition: &str) -> impl Iterator<Item = RowKey> {
        let paths = self.objects.iter().map(|(path, _)| path).chain(&self.parts);
        paths.map(move |path| RowKey::of_parts(scope, &[partition, path]))
    }
}

/// Hash of an [`Author`].
pub(super) type AuthorTag = [u8; 8];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum FormerState {
    Absent,
    /// Still bound to the key of its row.
    Present(Ciphertext),
    /// The row existed, and its value was purged or evicted.
    Removed,
    /// The row may or may not have existed.
    Unknown,
}

/// State of a row before a change. Encoded as `state ‖ author ‖ ciphertext`.
#[derive(Clone, Debug)]
pub(super) struct FormerValue {
    pub state: FormerState,
    /// Author of the change.
    pub author: AuthorTag,
}

impl FormerValue {
    pub fn tag_of(author: &Author) -> AuthorTag {
        let mut hasher = blake3::Hasher::new();
        // A script may log in again for each write.
        match author.entity_id.as_str() {
            "" => hasher.update(author.accessor.as_bytes()).update(author.display_name.as_bytes()),
            entity_id => hasher.update(entity_id.as_bytes()),
        };
        let mut tag = AuthorTag::default();
        hasher.finalize_xof().fill(&mut tag);
        tag
    }

    /// Changes the state of the former value at `key`, unless that has expired.
    pub fn replace(txn: &mut Txn, key: &RowKey, state: FormerState) -> Result<(), BarrierError> {
        if let Some(stored) = txn.get(key)?.and_then(|bytes| Self::decode(bytes.expose())) {
            txn.put(key.clone(), Self { state, ..stored }.encode());
        }
        Ok(())
    }

    pub fn encode(&self) -> Secret<Vec<u8>> {
        let (state, ciphertext): (u8, &[u8]) = match &self.state {
            FormerState::Absent => (0, &[]),
            FormerState::Present(ciphertext) => (1, ciphertext),
            FormerState::Removed => (2, &[]),
            FormerState::Unknown => (3, &[]),
        };
        Secret::new([&[state], &self.author[..], ciphertext].concat())
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (state, rest) = bytes.split_first()?;
        let (author, ciphertext) = rest.split_first_chunk()?;
        let state = match state {
            0 => FormerState::Absent,
            1 => FormerState::Present(Ciphertext::copy_from_slice(ciphertext)),
            2 => FormerState::Removed,
            _ => FormerState::Unknown,
        };
        Some(Self { state, author: *author })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_omission_does_not_apply_at_another_horizon() {
        let stored = Omission { values_start: Stamp(1), horizon: Stamp(5) };
        assert_eq!(Omission::at(Stamp(5), Some(stored)), stored);
        assert_eq!(Omission::at(Stamp(7), Some(stored)), Omission { values_start: Stamp(7), horizon: Stamp(7) });
    }
}
