//! Failures of whole sites, and notifications of promotions between clusters: two running clusters never both accept shared writes.
//!
//! The notifications (`core::set`) are reduced to what matters here, without time: a running cluster can be reached at any later
//! point.

use super::{ModelBudget, ModelEvent, Scenario, World, explore};
use coffer_rules::RoleEvent;
use coffer_state_machine::WalLog;
use coffer_types::Generation;

impl World {
    /// Reports whether clusters notify each other of promotions.
    pub(super) fn fences(&self) -> bool {
        self.scenario != Scenario::Sites { fences: false }
    }

    /// Operators promote the remaining cluster, or one that has all records of its primary. A notified primary accepts no more shared
    /// writes by then.
    pub(super) fn may_replace(&self, at: usize) -> bool {
        let (side, other) = (&self.sides[at], &self.sides[1 - at]);
        !other.is_up || side.follows && !self.fences() || !other.writes() && other.at().wal <= side.at().wal
    }

    pub(super) fn allows_site_event(&self, at: usize, act: ModelEvent) -> bool {
        let (side, other) = (&self.sides[at], &self.sides[1 - at]);
        match act {
            ModelEvent::Fail(_) => self.left.failures > 0,
            ModelEvent::Announce(_) => {
                let is_secondary = side.role().is_secondary() && side.follows && other.admits;
                self.scenario == Scenario::Sites { fences: true }
                    && self.left.promotions > 0
                    && is_secondary
                    && other.is_up
                    && other.writes()
            }
            ModelEvent::Warn(_) => side.replaced && other.is_up,
            // Clusters that can notify each other do so before the time limit.
            ModelEvent::GiveUp(_) => side.asks && !(other.is_up && (side.replaced || other.replaced || other.follows && side.admits)),
            _ => true,
        }
    }

    pub(super) fn does_of_sites(&mut self, act: ModelEvent) {
        match act {
            ModelEvent::Fail(at) => {
                self.left.failures -= 1;
                self.sides.iter_mut().for_each(super::ModelCluster::cut);
                (self.sides[at].is_up, self.sides[at].asks) = (false, false);
            }
            ModelEvent::Return(at) => {
                let asks = self.fences() && self.sides[at].writes() && (self.sides[at].admits || self.sides[at].replaced);
                (self.sides[at].is_up, self.sides[at].asks) = (true, asks);
            }
            ModelEvent::Announce(at) => {
                let next = Generation(self.sides[at].role().generation().0 + 1);
                self.hear(1 - at, next);
            }
            ModelEvent::Warn(at) => {
                self.hear(1 - at, self.sides[at].role().latest());
                self.hear(at, self.sides[1 - at].role().latest());
                (self.sides[at].replaced, self.sides[at].asks) = (false, false);
            }
            ModelEvent::GiveUp(at) => self.sides[at].asks = false,
            _ => {}
        }
    }

    /// Notifies cluster `at` that the generation `by` has begun elsewhere.
    fn hear(&mut self, at: usize, by: Generation) {
        self.change_role(at, &RoleEvent::PromotedElsewhere(by));
    }

    /// The secondary `at` has sent its greeting. If it keeps following its primary, that one was not replaced by it.
    pub(super) fn heard_by(&mut self, at: usize) {
        let follows = self.sides[at].line.as_ref().is_some_and(|line| line.shipper.state_name() != "idle");
        self.sides[1 - at].asks &= !follows;
    }
}

const FAILURES: ModelBudget = ModelBudget { writes: 2, demotions: 0, promotions: 2, cuts: 0, failures: 2, rewinds: 0, filters: 0 };

#[test]
fn two_sites_never_both_accept_shared_writes() {
    let states = explore(WalLog::Performance, Scenario::Sites { fences: true }, FAILURES).unwrap();
    assert!(states > 500, "only {states} states were reached");
}

#[test]
fn without_notifications_a_returning_site_causes_a_split_brain() {
    let violation = explore(WalLog::Performance, Scenario::Sites { fences: false }, FAILURES).unwrap_err();
    assert!(violation.starts_with("two clusters accept shared writes"), "{violation}");
}

mod slow {
    use super::*;

    #[test]
    fn two_sites_with_dr_replication_never_both_accept_writes() {
        let states = explore(WalLog::Dr, Scenario::Sites { fences: true }, FAILURES).unwrap();
        assert!(states > 300, "only {states} states were reached");
    }
}
