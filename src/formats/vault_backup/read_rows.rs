//! Rows that a move has read. All others are named in the report, so that nothing is lost without a note.

use std::collections::BTreeSet;
use std::ops::Bound;

use parking_lot::Mutex;

/// End of a complete key. A prefix has no end, so it also covers longer keys.
const END: char = '\0';

/// Set of keys and prefixes in which no element covers another.
#[derive(Default)]
pub(super) struct ReadRows(Mutex<BTreeSet<String>>);

impl ReadRows {
    /// Adds the row `key`.
    pub(super) fn add(&self, key: &str) {
        self.insert(format!("{key}{END}"));
    }

    /// Adds all rows whose keys begin with `prefix`.
    pub(super) fn add_all(&self, prefix: &str) {
        self.insert(prefix.to_owned());
    }

    fn insert(&self, element: String) {
        let mut elements = self.0.lock();
        if covers(&elements, &element) {
            return;
        }
        let covered: Vec<String> = elements.range(element.clone()..).take_while(|other| other.starts_with(&element)).cloned().collect();
        for other in &covered {
            elements.remove(other);
        }
        elements.insert(element);
    }

    /// Reports whether the row was read.
    pub(super) fn contains(&self, key: &str) -> bool {
        covers(&self.0.lock(), &format!("{key}{END}"))
    }
}

/// Between a prefix and a key that begins with it, there are only keys with the same prefix.
fn covers(elements: &BTreeSet<String>, key: &str) -> bool {
    elements.range::<str, _>((Bound::Unbounded, Bound::Included(key))).next_back().is_some_and(|element| key.starts_with(element.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_cover_longer_keys_and_complete_keys_only_themselves() {
        let rows = ReadRows::default();
        rows.add("a/config");
        rows.add("a/role/one");
        rows.add_all("a/role/");
        rows.add("a/role/two");
        for (key, expected) in [("a/config", true), ("a/config/acme", false), ("a/role/three", true), ("a/rol", false), ("b", false)] {
            assert_eq!(rows.contains(key), expected, "{key}");
        }
        assert_eq!(rows.0.lock().len(), 2);
        rows.add_all("");
        assert!(rows.contains("b") && rows.0.lock().len() == 1);
    }
}
