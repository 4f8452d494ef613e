//! Histories that diverge: a cluster's disks are replaced by an older copy, or two clusters accept writes at the same time. An acknowledged
//! write that some cluster still has must not vanish: in the end, the primary has the row, or the cluster that had it has set it aside.
//!
//! Setting writes aside (`core::set::divergence`) is reduced to what matters here. The search for the point of divergence is the
//! product's own.

use super::{ModelBudget, ModelCluster, Scenario, World, explore};
use coffer_state_machine::{DivergencePoint, DivergenceSearch, ReplicationRole, SyncState, WalLog, decode_record};
use coffer_storage::StateStore;
use coffer_types::WalIndex;

/// Returns the position at which `ours` diverged from `theirs`.
fn divergence_point(ours: &dyn StateStore, theirs: &dyn StateStore) -> DivergencePoint {
    let mut search =
        DivergenceSearch::new(ours.history_range(WalLog::Performance).unwrap(), theirs.history_range(WalLog::Performance).unwrap());
    loop {
        let probes = search.probes();
        if probes.is_empty() {
            return search.result();
        }
        for wal in probes {
            search.compared(
                wal,
                ours.position_at(WalLog::Performance, wal).unwrap() == theirs.position_at(WalLog::Performance, wal).unwrap(),
            );
        }
    }
}

impl ModelCluster {
    fn has(&self, path: &str) -> bool {
        self.set_aside.contains(path) || self.has_row(path)
    }
}

impl World {
    /// The disks of cluster `at` are as they were when its backup was made.
    pub(super) fn rewind(&mut self, at: usize) {
        self.left.rewinds -= 1;
        self.sides.iter_mut().for_each(ModelCluster::cut);
        let side = &mut self.sides[at];
        let backup = side.backup.take().expect("only a cluster with a backup goes back");
        (side.store, side.stray) = (backup, None);
        (side.follows, side.is_demoting, side.replaced) = (false, false, false);
        side.set_aside.clear();
        // Writes that no other cluster had are lost with the disks.
        let sides = &self.sides;
        self.acknowledged.retain(|path| sides.iter().any(|side| side.has(path)));
    }

    /// Sets aside the writes of cluster `at` that its primary lacks, before the rows are made equal.
    pub(super) fn set_aside(&mut self, at: usize) {
        if self.scenario == (Scenario::Histories { sets_aside: false }) {
            return;
        }
        let theirs = self.sides[1 - at].store.crash(usize::MAX);
        let side = &mut self.sides[at];
        let ReplicationRole::Secondary { sync: SyncState::Streaming, .. } = side.role() else { return };
        if side.at().is_filtered() {
            return;
        }
        if side.log == WalLog::Dr {
            // A replaced cluster saves a snapshot of itself.
            let saved: Vec<String> = self.acknowledged.iter().filter(|path| side.has_row(path)).cloned().collect();
            return side.set_aside.extend(saved);
        }
        let after = match divergence_point(&side.store, &theirs) {
            DivergencePoint::After(wal) => wal,
            DivergencePoint::Before(wal) => WalIndex(wal.0 - 1),
            DivergencePoint::Unknown => return,
        };
        for record in side.store.records(WalLog::Performance, after, usize::MAX).unwrap().unwrap_or_default() {
            let ops = decode_record(&record).unwrap().ops;
            side.set_aside.extend(ops.iter().map(|op| op.key().path.to_string()));
        }
    }

    /// Checks that every acknowledged write is on the primary or was set aside.
    pub(super) fn check_nothing_vanished(&self) -> Result<(), String> {
        let is_kept = |path: &&String| {
            let primary = self.sides.iter().filter(|side| side.writes());
            let rows = primary.into_iter().any(|side| side.has_row(path));
            rows || self.sides.iter().any(|side| side.set_aside.contains(path.as_str()))
        };
        match self.acknowledged.iter().find(|path| !is_kept(path)) {
            Some(path) => Err(format!("the acknowledged row {path} is missing")),
            None => Ok(()),
        }
    }
}

const REWINDS: ModelBudget = ModelBudget { writes: 3, demotions: 0, promotions: 0, cuts: 0, failures: 0, rewinds: 1, filters: 0 };

#[test]
fn writes_that_a_reset_primary_lacks_are_set_aside() {
    let states = explore(WalLog::Performance, Scenario::Histories { sets_aside: true }, REWINDS).unwrap();
    assert!(states > 500, "only {states} states were reached");
}

#[test]
fn without_setting_writes_aside_a_reset_primary_loses_them() {
    let violation = explore(WalLog::Performance, Scenario::Histories { sets_aside: false }, REWINDS).unwrap_err();
    assert!(violation.contains("is missing"), "{violation}");
}

mod slow {
    use super::*;

    #[test]
    fn writes_that_a_reset_and_a_promoted_cluster_lack_are_set_aside() {
        let left = ModelBudget { writes: 2, demotions: 1, promotions: 1, cuts: 0, failures: 0, rewinds: 1, filters: 0 };
        let states = explore(WalLog::Performance, Scenario::Histories { sets_aside: true }, left).unwrap();
        assert!(states > 500, "only {states} states were reached");
    }
}
