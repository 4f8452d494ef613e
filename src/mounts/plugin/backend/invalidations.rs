//! Queue of keys that others than the plugin have changed: replication, a hand-over, or a move.

use std::collections::VecDeque;

/// Restarting the instance is faster than sending more keys.
const KEYS_MAX: usize = 10_000;

#[derive(Default)]
pub(super) struct Invalidations {
    keys: VecDeque<String>,
    /// Number of keys that have left the queue.
    sent: u64,
    /// Writes of the plugin that are not applied yet, with their ids.
    own_writes: Vec<(u64, String)>,
    last_write: u64,
    /// Whether the queue is incomplete, so that the instance must be replaced.
    pub is_lost: bool,
}

impl Invalidations {
    pub fn begin_write(&mut self, key: &str) -> u64 {
        self.last_write += 1;
        self.own_writes.push((self.last_write, key.to_owned()));
        self.last_write
    }

    /// A write that is applied after this call, as after an unknown outcome, invalidates its key.
    pub fn end_write(&mut self, id: u64) {
        self.own_writes.retain(|(other, _)| *other != id);
    }

    /// Returns the number of writes so far; `None` while one is in progress.
    pub fn writes_if_idle(&self) -> Option<u64> {
        self.own_writes.is_empty().then_some(self.last_write)
    }

    pub fn applied(&mut self, key: &str) {
        match self.own_writes.iter().position(|(_, own)| own == key) {
            Some(at) => drop(self.own_writes.remove(at)),
            None if self.keys.len() < KEYS_MAX => self.keys.push_back(key.to_owned()),
            None => self.is_lost = true,
        }
    }

    /// Returns the position after the last queued key.
    pub fn end(&self) -> u64 {
        self.sent + self.keys.len() as u64
    }

    /// Returns the first key, if it is before the position `end`.
    pub fn front(&self, end: u64) -> Option<String> {
        self.keys.front().filter(|_| self.sent < end).cloned()
    }

    pub fn pop(&mut self) {
        self.sent += u64::from(self.keys.pop_front().is_some());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_own_write_hides_one_change_until_it_ends() {
        let mut queue = Invalidations::default();
        let [_, unknown] = ["a", "b"].map(|key| queue.begin_write(key));
        queue.end_write(unknown);
        ["a", "b", "a"].iter().for_each(|key| queue.applied(key));
        assert_eq!(queue.keys, ["b", "a"]);
    }

    #[test]
    fn a_full_queue_is_lost() {
        let mut queue = Invalidations::default();
        (0..KEYS_MAX).for_each(|_| queue.applied("a"));
        assert!(!queue.is_lost);
        queue.applied("a");
        assert!(queue.is_lost);
    }
}
