//! Merkle tree: page sums match their rows, and clusters at equal positions have equal shared rows.

use std::collections::BTreeMap;

use coffer::state_machine::{ApplyOutcome, PageId, PageSum, ReplicationRole, SyncState, item_hash, page_of};
use coffer::storage::{MemStore, StateStore};
use coffer::types::{KeyPrefix, Scope};

use super::{Commit, Invariant};
use crate::net::HostId;

/// The sum of a state's shared pages, by position.
#[derive(Default)]
pub struct EqualPositionsEqualRoots {
    sums: BTreeMap<(u64, [u8; 32]), PageSum>,
    /// Entries at which anti-entropy repairs of a cluster start (true) and end (false). During a repair the rows don't match the position.
    /// A node that installs a snapshot continues from the state at its entry.
    repairing: BTreeMap<(usize, u64), bool>,
    commits: u64,
}

/// Number of commits between two recalculations of all page sums.
const RECOUNT_EVERY: u64 = 200;

impl Invariant for EqualPositionsEqualRoots {
    fn name(&self) -> &'static str {
        "equal positions have equal roots"
    }
    fn commits(&mut self, commit: &Commit<'_>) -> Result<(), String> {
        let mut sum = total(commit.store);
        let (mut before, mut was_wiped): (BTreeMap<PageId, PageSum>, bool) = (BTreeMap::new(), false);
        for (applied, _, role) in commit.with_roles() {
            if !matches!(applied.outcome, ApplyOutcome::Committed(_)) {
                continue;
            }
            if applied.wipe {
                (sum, before, was_wiped) = (PageSum::default(), BTreeMap::new(), true);
            }
            for ((scope, page), now) in applied.pages.iter().filter(|((scope, _), _)| *scope == Scope::Shared) {
                let was = if was_wiped { PageSum::default() } else { commit.store.page(*scope, *page) };
                sum.subtract(before.insert(*page, *now).unwrap_or(was).0);
                sum.add(now.0);
            }
            let changes_shared = !applied.pages.keys().all(|(scope, _)| *scope != Scope::Shared);
            // A repair changes rows before it sets their position.
            if applied.forget_records.is_some() || (changes_shared && applied.records.is_empty()) {
                self.repairing.insert((commit.cluster, applied.at.0), applied.forget_records.is_none());
            }
            let last_change = self.repairing.range((commit.cluster, 0)..=(commit.cluster, applied.at.0)).next_back();
            let position = applied.positions.performance;
            if last_change.is_some_and(|(_, is_repairing)| *is_repairing)
                || matches!(role, ReplicationRole::Secondary { sync: SyncState::Initial, .. })
                || position.wal.0 == 0
            {
                continue;
            }
            let known = *self.sums.entry((position.wal.0, position.history.0)).or_insert(sum);
            if known != sum {
                return Err(format!("the shared rows differ from another cluster's at {position:?}"));
            }
        }
        self.commits += 1;
        if self.commits.is_multiple_of(RECOUNT_EVERY) { recount(commit.store) } else { Ok(()) }
    }
    fn rolled_back(&mut self, cluster: usize, _: &[HostId]) {
        self.repairing.retain(|(of, _), _| *of != cluster);
    }
}

fn total(store: &MemStore) -> PageSum {
    let mut total = PageSum::default();
    store.sums(Scope::Shared).into_iter().for_each(|(_, sum)| total.add(sum.0));
    total
}

/// Recalculates the page sums of `store` from its rows.
///
/// # Errors
/// If a page sum doesn't match its rows.
pub fn recount(store: &MemStore) -> Result<(), String> {
    for scope in [Scope::Shared, Scope::Local] {
        let mut counted: BTreeMap<PageId, PageSum> = BTreeMap::new();
        let reader = store.reader();
        for path in reader.list(&KeyPrefix::new(scope, ""), None, usize::MAX).map_err(|error| error.to_string())? {
            let row = reader.get(&coffer::types::RowKey::new(scope, path.clone())).map_err(|error| error.to_string())?;
            let row = row.ok_or("a listed row is missing")?;
            counted.entry(page_of(&path)).or_default().add(item_hash(&path, &row.value));
        }
        counted.retain(|_, sum| *sum != PageSum::default());
        if counted != store.sums(scope).into_iter().collect() {
            return Err(format!("the page sums of {scope:?} rows don't match the rows"));
        }
    }
    Ok(())
}
