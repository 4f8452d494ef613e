//! Uniform random sample of names, with memory for the sample only.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};

/// The names with the lowest hashes under a random key.
pub(super) struct Sample {
    size: usize,
    hasher: RandomState,
    names: BTreeSet<(u64, String)>,
    offered: u64,
}

impl Sample {
    pub(super) fn new(size: usize) -> Self {
        Self { size, hasher: RandomState::new(), names: BTreeSet::new(), offered: 0 }
    }

    pub(super) fn offer(&mut self, name: String) {
        self.offered += 1;
        self.names.insert((self.hasher.hash_one(&name), name));
        if self.names.len() > self.size {
            self.names.pop_last();
        }
    }

    /// Returns the number of offered names that are not in the sample.
    pub(super) fn left_out(&self) -> u64 {
        self.offered - self.names.len() as u64
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.names.iter().map(|(_, name)| name.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(size: usize, names: u32) -> Sample {
        let mut sample = Sample::new(size);
        (0..names).for_each(|name| sample.offer(name.to_string()));
        sample
    }

    #[test]
    fn each_run_draws_another_sample_of_the_requested_size() {
        let (first, second) = (sample(20, 1000), sample(20, 1000));
        assert_eq!((first.names().count(), first.left_out()), (20, 980));
        assert_ne!(first.names().collect::<BTreeSet<_>>(), second.names().collect());
        assert_eq!((sample(20, 3).names().count(), sample(20, 3).left_out()), (3, 0));
    }
}
