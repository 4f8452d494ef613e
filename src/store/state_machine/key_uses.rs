//! Counts the values that each key of the keyring has encrypted. The count is updated when entries are applied: it costs no entry, is equal
//! on all nodes, and survives restarts and failovers.
//!
//! A cluster counts only what it encrypted itself. The primary has encrypted and counted the rows that a secondary receives. Each entry
//! contains its number of values and the number of the key, so counting needs no key.

/// Number of a key in the keyring; the first is 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct KeyTerm(pub u32);

/// Number of values that one key has encrypted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct KeyUse {
    /// The key.
    pub term: KeyTerm,
    /// Number of values.
    pub values: u64,
}

/// Number of keys that are counted at the same time. One is not enough: entries that an earlier key encrypted may still be applied, and a
/// cluster that follows another primary may get a newest key with a lower number than before.
const KEYS: usize = 4;

/// The counts of the latest keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct KeyUses {
    /// The latest key is last. Term zero marks an empty slot.
    recent: [KeyUse; KEYS],
}

impl KeyUses {
    /// Length of the encoded counts.
    pub const BYTES: usize = KEYS * 12;

    /// Number of values that the key of `term` has encrypted.
    pub fn of(&self, term: KeyTerm) -> u64 {
        self.recent.iter().find(|counted| counted.term == term).map_or(0, |counted| counted.values)
    }

    /// All counts, the latest key last.
    pub fn all(&self) -> impl Iterator<Item = KeyUse> {
        self.recent.into_iter().filter(|counted| counted.term != KeyTerm(0))
    }

    /// Adds `used`. A count never decreases; a new key replaces the oldest one.
    #[must_use]
    pub fn and(mut self, used: KeyUse) -> Self {
        if used.values == 0 || used.term == KeyTerm(0) {
            return self;
        }
        match self.recent.iter_mut().find(|counted| counted.term == used.term) {
            Some(counted) => counted.values = counted.values.saturating_add(used.values),
            None => {
                self.recent.rotate_left(1);
                self.recent[KEYS - 1] = used;
            }
        }
        self
    }

    /// The counts that differ from `before`.
    pub fn changed_since(&self, before: &Self) -> Vec<KeyUse> {
        self.all().filter(|counted| before.of(counted.term) != counted.values).collect()
    }

    /// Raises the count of a key to that of `counted`.
    #[must_use]
    pub fn at_least(self, counted: KeyUse) -> Self {
        let missing = counted.values.saturating_sub(self.of(counted.term));
        self.and(KeyUse { values: missing, ..counted })
    }

    /// Encodes the counts.
    pub fn encode(&self) -> Vec<u8> {
        self.recent.iter().flat_map(|counted| counted.term.0.to_be_bytes().into_iter().chain(counted.values.to_be_bytes())).collect()
    }

    /// Decodes the result of [`Self::encode`]; `None` if the bytes are something else.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        if bytes.len() != Self::BYTES {
            return None;
        }
        let mut uses = Self::default();
        for (counted, stored) in uses.recent.iter_mut().zip(bytes.as_chunks::<12>().0) {
            let (term, values) = stored.split_first_chunk::<4>()?;
            *counted = KeyUse { term: KeyTerm(u32::from_be_bytes(*term)), values: u64::from_be_bytes(values.try_into().ok()?) };
        }
        Some(uses)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn uses(of: &[(u32, u64)]) -> KeyUses {
        of.iter().fold(KeyUses::default(), |uses, (term, values)| uses.and(KeyUse { term: KeyTerm(*term), values: *values }))
    }

    #[track_caller]
    fn check(of: &[(u32, u64)], term: u32, expected: u64) {
        let uses = uses(of);
        assert_eq!(uses.of(KeyTerm(term)), expected);
        assert_eq!(KeyUses::decode(&uses.encode()), Some(uses));
    }

    #[test]
    fn each_key_has_a_count_that_only_grows() {
        check(&[], 1, 0);
        check(&[(1, 2), (1, 3)], 1, 5);
        check(&[(1, 2), (2, 3)], 2, 3);
        // An entry that was encrypted with the previous key is applied late.
        check(&[(1, 2), (2, 3), (1, 1)], 2, 3);
        check(&[(1, 2), (2, 3), (1, 1)], 1, 3);
        check(&[(1, 0), (0, 7)], 0, 0);
    }

    #[test]
    fn the_oldest_key_is_evicted_first() {
        check(&[(5, 1), (6, 1), (7, 1), (8, 1), (2, 9)], 5, 0);
        check(&[(5, 1), (6, 1), (7, 1), (8, 1), (2, 9)], 2, 9);
        check(&[(5, 1), (6, 1), (7, 1), (8, 1), (2, 9), (3, 1), (2, 1)], 2, 10);
    }

    #[test]
    fn counts_of_another_length_are_rejected() {
        assert_eq!(KeyUses::decode(&[0; KeyUses::BYTES - 1]), None);
        assert_eq!(KeyUses::decode(&[]), None);
    }
}
