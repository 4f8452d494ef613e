//! Filters that change at any time: a copy that claims a position has exactly the rows that the filter selects there.

use std::sync::Arc;

use bytes::Bytes;

use super::{ModelBudget, ModelEvent, Scenario, World, explore};
use crate::primary::filter::{self, RowFilter};
use coffer_state_machine::{Op, PAGES, PageSum, WalLog};
use coffer_storage::{ReadView, StateStore};
use coffer_types::{Position, Scope};

/// Excludes one of the written rows.
struct WithoutOne;

impl RowFilter for WithoutOne {
    fn id(&self) -> [u8; 32] {
        [1; 32]
    }
    fn encoded(&self) -> Bytes {
        Bytes::new()
    }
    fn selects(&self, path: &str) -> bool {
        !path.ends_with('1')
    }
    fn check_moves(&self, _: &[Op]) -> Result<(), &'static str> {
        Ok(())
    }
    fn reduce(&self, ops: Vec<Op>) -> Result<Vec<Op>, &'static str> {
        Ok(ops.into_iter().filter(|op| self.selects(&op.key().path)).collect())
    }
}

/// Returns the filter of the secondary.
pub(super) fn filter_of(is_filtered: bool) -> Option<Arc<dyn RowFilter>> {
    is_filtered.then(|| Arc::new(WithoutOne) as Arc<dyn RowFilter>)
}

/// Returns the position of the secondary's copy when its primary is at `position`.
pub(super) fn filtered(filter: Option<&Arc<dyn RowFilter>>, position: Position) -> Position {
    filter.map_or(position, |filter| position.filtered(&filter.id()))
}

/// Returns the page hashes of the selected shared rows.
pub(super) fn sums(reader: &Arc<dyn ReadView>, filter: Option<&Arc<dyn RowFilter>>) -> Vec<PageSum> {
    filter.map_or_else(|| reader.pages(Scope::Shared).to_vec(), |filter| filter::page_sums(reader, filter.as_ref()).unwrap())
}

impl World {
    /// The operator sets the filter of the secondary, or removes it. That closes the link.
    pub(super) fn change_filter(&mut self) {
        self.left.filters -= 1;
        self.is_filtered = !self.is_filtered;
        self.sides[1].cut();
    }

    /// Checks that the secondary has the selected rows if it claims the position of its primary.
    pub(super) fn check_filtered_rows(&self) -> Result<(), String> {
        let [primary, secondary] = &self.sides;
        let ours = secondary.store.reader().pages(Scope::Shared).to_vec();
        debug_assert_eq!(ours.len(), PAGES);
        for filter in [filter_of(true), None] {
            let claims = secondary.at() == filtered(filter.as_ref(), primary.at());
            if claims && !self.is_comparing() && sums(&primary.store.reader(), filter.as_ref()) != ours {
                return Err("the secondary claims a position whose rows it does not have".to_owned());
            }
        }
        Ok(())
    }

    /// Reports whether the secondary has reached the position of its primary.
    pub(super) fn is_in_sync(&self) -> bool {
        self.sides[1].at() == filtered(filter_of(self.is_filtered).as_ref(), self.sides[0].at())
    }
}

/// The event is part of no other play.
#[test]
fn filters_change_only_while_allowed() {
    let world = World::new(WalLog::Performance, Scenario::InOrder, ModelBudget::default());
    assert!(!world.can(ModelEvent::Filter(1)));
}

mod slow {
    use super::*;

    #[test]
    fn a_changed_filter_never_leaves_wrong_rows() {
        let left = ModelBudget { writes: 3, filters: 2, ..ModelBudget::default() };
        let states = explore(WalLog::Performance, Scenario::Filters, left).unwrap();
        assert!(states > 500, "only {states} states were reached");
    }
}
