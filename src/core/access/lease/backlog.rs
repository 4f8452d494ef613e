//! Due entries of the expiration queue that wait for a worker. Each mount has its own lanes, so it delays no other mount. Pure.

use std::collections::{BTreeMap, HashSet, VecDeque};

use super::workers::WORKERS_PER_MOUNT;
use coffer_types::RowKey;

/// Number of tokens that one transaction sweeps.
const TOKENS_PER_BATCH: usize = 4;
const TOKEN_WORKERS: usize = 4;
/// With this many batches in flight, only idle lanes start one.
const IN_FLIGHT_MAX: usize = 512;

/// Entries that share workers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lane {
    /// Tokens, and other entries that need no external system.
    Tokens,
    /// Leases of the mount with this id.
    Leases(String),
    /// External tasks of the mount with this id.
    Tasks(String),
    /// Portable tokens, which the primary sweeps.
    PortableTokens,
    /// Portable leases of one mount and one site.
    PortableLeases { mount_id: String, owner: String },
    /// Other entries that change portable leases, and need no external system.
    PortableCleanup,
}

impl Lane {
    pub fn is_portable(&self) -> bool {
        matches!(self, Self::PortableTokens | Self::PortableLeases { .. } | Self::PortableCleanup)
    }
}

/// Entries of one worker.
pub(super) struct Batch {
    pub lane: Lane,
    pub rows: Vec<RowKey>,
}

#[derive(Default)]
struct LaneState {
    waiting: VecDeque<RowKey>,
    in_flight: usize,
    takes_newest: bool,
}

impl LaneState {
    /// Alternates between both ends, so that a new revocation doesn't wait for a long backlog, and no old one starves.
    fn pop(&mut self) -> Option<RowKey> {
        self.takes_newest = !self.takes_newest;
        if self.takes_newest { self.waiting.pop_back() } else { self.waiting.pop_front() }
    }
}

#[derive(Default)]
pub(super) struct Backlog {
    lanes: BTreeMap<Lane, LaneState>,
    /// Entries that wait or are in flight.
    rows: HashSet<RowKey>,
    in_flight: usize,
}

impl Backlog {
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    pub fn push(&mut self, lane: Lane, row: RowKey) {
        if self.rows.insert(row.clone()) {
            self.lanes.entry(lane).or_default().waiting.push_back(row);
        }
    }

    /// Returns a batch for each free worker, in the lanes that are not paused.
    pub fn start_batches(&mut self, is_paused: impl Fn(&Lane) -> bool) -> Vec<Batch> {
        let mut batches = Vec::new();
        for (lane, state) in &mut self.lanes {
            let (workers, size) = match lane {
                _ if is_paused(lane) => continue,
                Lane::Tokens | Lane::PortableTokens => (TOKEN_WORKERS, TOKENS_PER_BATCH),
                Lane::Leases(_) | Lane::Tasks(_) | Lane::PortableLeases { .. } | Lane::PortableCleanup => (WORKERS_PER_MOUNT, 1),
            };
            let workers = if self.in_flight < IN_FLIGHT_MAX { workers } else { 1 };
            while state.in_flight < workers && !state.waiting.is_empty() {
                batches.push(Batch { lane: lane.clone(), rows: std::iter::from_fn(|| state.pop()).take(size).collect() });
                state.in_flight += 1;
                self.in_flight += 1;
            }
        }
        batches
    }

    /// Frees the worker of `batch`. Entries for which `is_left` returns true wait again.
    pub fn finish(&mut self, batch: Batch, is_left: impl Fn(&RowKey) -> bool) {
        let state = self.lanes.get_mut(&batch.lane).expect("a lane exists while a batch is in flight");
        state.in_flight -= 1;
        self.in_flight -= 1;
        for row in batch.rows {
            if is_left(&row) {
                state.waiting.push_back(row);
            } else {
                self.rows.remove(&row);
            }
        }
        if state.in_flight == 0 && state.waiting.is_empty() {
            self.lanes.remove(&batch.lane);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_number_of_stalled_mounts_leaves_a_worker_for_another_one() {
        let mut backlog = Backlog::default();
        for number in 0..10_000 {
            backlog.push(Lane::Leases(format!("stalled-{}", number % 100)), RowKey::local(number.to_string()));
        }
        assert!(backlog.start_batches(|_| false).len() <= IN_FLIGHT_MAX + 100);
        backlog.push(Lane::Leases("healthy".to_owned()), RowKey::local("new"));
        let rows: Vec<RowKey> = backlog.start_batches(|_| false).into_iter().flat_map(|batch| batch.rows).collect();
        assert_eq!(rows, [RowKey::local("new")]);
    }
}
