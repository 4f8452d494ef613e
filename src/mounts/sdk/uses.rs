//! Credentials with a limited number of uses, which several sites spend at once.

use serde::Serialize;
use serde::de::DeserializeOwned;

use coffer_types::Secret;

/// The values of a row that a secondary has changed, and that others may have changed since.
#[derive(Clone, Copy)]
pub struct ChangedRow<'a> {
    /// What the secondary has read.
    pub read: &'a [u8],
    /// What it has written.
    pub written: &'a [u8],
    /// What the primary has now.
    pub stored: &'a [u8],
}

/// A credential that is stored as JSON, with its remaining uses.
pub trait CountedCredential: Serialize + DeserializeOwned {
    /// Returns the remaining uses; zero for unlimited.
    fn uses_mut(&mut self) -> &mut u32;

    /// Reports whether `other` differs in nothing but what a use changes.
    fn equals_except_uses(&self, other: &Self) -> bool;
}

impl ChangedRow<'_> {
    /// Subtracts the uses that the secondary has spent from the stored ones, and returns the value to store.
    ///
    /// `None` if either site has changed anything else, or if no use would remain: the last one also ends the credential.
    pub fn merge_uses<T: CountedCredential>(self) -> Option<Secret<Vec<u8>>> {
        let parse = |value| serde_json::from_slice::<T>(value).ok();
        let (mut read, mut written, mut stored) = (parse(self.read)?, parse(self.written)?, parse(self.stored)?);
        if !read.equals_except_uses(&written) || !read.equals_except_uses(&stored) || *written.uses_mut() == 0 {
            return None;
        }
        let spent = read.uses_mut().checked_sub(*written.uses_mut()).filter(|spent| *spent > 0)?;
        *written.uses_mut() = stored.uses_mut().checked_sub(spent).filter(|remaining| *remaining > 0)?;
        serde_json::to_vec(&written).ok().map(Secret::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl CountedCredential for (u32, char) {
        fn uses_mut(&mut self) -> &mut u32 {
            &mut self.0
        }

        fn equals_except_uses(&self, other: &Self) -> bool {
            self.1 == other.1
        }
    }

    #[test]
    fn only_uses_before_the_last_one_are_merged() {
        for (values, expected) in [
            ([(9, 'a'), (8, 'a'), (9, 'a')], Some((8, 'a'))),
            ([(9, 'a'), (6, 'a'), (4, 'a')], Some((1, 'a'))),
            ([(9, 'a'), (6, 'a'), (3, 'a')], None),
            ([(9, 'a'), (6, 'a'), (2, 'a')], None),
            ([(9, 'a'), (9, 'a'), (4, 'a')], None),
            ([(8, 'a'), (9, 'a'), (4, 'a')], None),
            ([(1, 'a'), (0, 'a'), (4, 'a')], None),
            ([(9, 'a'), (8, 'a'), (0, 'a')], None),
            ([(9, 'a'), (8, 'b'), (4, 'a')], None),
            ([(9, 'a'), (8, 'a'), (4, 'b')], None),
        ] {
            let [read, written, stored] = values.map(|value| serde_json::to_vec(&value).unwrap());
            let merged = ChangedRow { read: &read, written: &written, stored: &stored }.merge_uses::<(u32, char)>();
            assert_eq!(merged.map(|value| serde_json::from_slice::<(u32, char)>(value.expose()).unwrap()), expected, "{values:?}");
        }
    }
}
