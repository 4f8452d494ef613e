//! Finds the pages that differ between two clusters. Pure.
//!
//! The secondary splits all pages into 16 parts and sends their hashes. The primary returns the parts that differ, and the secondary splits
//! those again, down to single pages. Equal clusters need one round of 256 bytes, others four rounds.
//!
//! Not here: fetching the pages (`resync`).

use std::sync::Arc;

use coffer_state_machine::{PAGES, PageId, PageSum, root_of};

/// Number of parts into which a range of pages is split.
pub const FAN_OUT: usize = 16;

/// Hash of consecutive pages; zero if all of them are empty.
pub type PartHash = [u8; 16];

/// Hashes of the parts of some ranges, which a secondary sends to be compared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageHashes {
    /// Number of the request in its comparison, from one. The response repeats it.
    pub round: u32,
    /// Number of pages in a part.
    pub part_pages: usize,
    /// The first page of each range, with the hashes of its parts.
    pub ranges: Vec<(PageId, [PartHash; FAN_OUT])>,
}

/// The primary's response to [`PageHashes`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Differences {
    /// The round of the request.
    pub round: u32,
    /// The first page of each part that differs.
    pub pages: Vec<PageId>,
}

impl PageHashes {
    /// Reports whether the hashes cover existing pages only, and at most all of them.
    pub fn is_valid(&self) -> bool {
        let range_pages = self.part_pages.saturating_mul(FAN_OUT);
        (1..=PAGES).contains(&range_pages)
            && self.ranges.len() <= PAGES / range_pages
            && self.ranges.iter().all(|(first, _)| usize::from(first.0) + range_pages <= PAGES)
    }

    /// Compares the hashes with the sums of all pages of this cluster.
    pub fn compare(&self, sums: &[PageSum]) -> Differences {
        let differing = self.ranges.iter().flat_map(|(first, theirs)| {
            let ours = part_hashes(sums, *first, self.part_pages);
            (first.0..=u16::MAX).step_by(self.part_pages).zip(ours.into_iter().zip(*theirs)).filter(|(_, (ours, theirs))| ours != theirs)
        });
        Differences { round: self.round, pages: differing.map(|(page, _)| PageId(page)).collect() }
    }
}

/// Returns the number of pages that have rows.
pub(crate) fn count_used(sums: &[PageSum]) -> usize {
    sums.iter().filter(|sum| **sum != PageSum::default()).count()
}

fn part_hashes(sums: &[PageSum], first: PageId, part_pages: usize) -> [PartHash; FAN_OUT] {
    let mut hashes = [PartHash::default(); FAN_OUT];
    let parts = sums.get(usize::from(first.0)..).unwrap_or_default().chunks(part_pages);
    for (hash, part) in hashes.iter_mut().zip(parts).filter(|(_, part)| part.iter().any(|sum| *sum != PageSum::default())) {
        hash.copy_from_slice(&root_of(part)[..size_of::<PartHash>()]);
    }
    hashes
}

/// The secondary's side: narrows the ranges that differ, round by round.
#[derive(Clone, Debug, Default)]
pub(super) struct RangeSearch {
    sums: Arc<[PageSum]>,
    part_pages: usize,
    /// Counts across scopes, so that a repeated response is never taken for that of the next request.
    round: u32,
}

/// Next step after a response.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SearchStep {
    /// Send these hashes.
    Send(PageHashes),
    /// The search is complete, with the pages that differ.
    Done(Vec<PageId>),
}

impl RangeSearch {
    /// Begins the search in a scope with these sums, and returns the first request.
    pub fn begin(&mut self, sums: Vec<PageSum>) -> PageHashes {
        (self.sums, self.part_pages) = (sums.into(), PAGES);
        self.round += 1;
        self.split(vec![PageId(0)])
    }

    /// Handles a response. Returns `None` if it belongs to another request.
    pub fn step(&mut self, Differences { round, pages }: Differences) -> Option<SearchStep> {
        if round != self.round || self.sums.is_empty() {
            return None;
        }
        self.round += 1;
        if self.part_pages == 1 || pages.is_empty() {
            self.sums = Arc::default();
            return Some(SearchStep::Done(pages));
        }
        Some(SearchStep::Send(self.split(pages)))
    }

    fn split(&mut self, firsts: Vec<PageId>) -> PageHashes {
        self.part_pages /= FAN_OUT;
        let ranges = firsts.into_iter().map(|first| (first, part_hashes(&self.sums, first, self.part_pages))).collect();
        PageHashes { round: self.round, part_pages: self.part_pages, ranges }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn sums(pages: &BTreeMap<u16, u8>) -> Vec<PageSum> {
        let mut sums = vec![PageSum::default(); PAGES];
        pages.iter().for_each(|(page, sum)| sums[usize::from(*page)] = PageSum([*sum; 32]));
        sums
    }

    /// Returns the pages that differ, and the bytes of hashes in each round.
    fn search(ours: Vec<PageSum>, theirs: &[PageSum]) -> (Vec<PageId>, Vec<usize>) {
        let (mut search, mut bytes) = (RangeSearch::default(), Vec::new());
        let mut request = search.begin(ours);
        loop {
            assert!(request.is_valid());
            bytes.push(request.ranges.len() * FAN_OUT * size_of::<PartHash>());
            let response = request.compare(theirs);
            let step = search.step(response.clone()).unwrap();
            assert_eq!(search.step(response), None, "a repeated response is ignored");
            match step {
                SearchStep::Send(next) => request = next,
                SearchStep::Done(pages) => return (pages, bytes),
            }
        }
    }

    fn some_pages() -> impl Strategy<Value = BTreeMap<u16, u8>> {
        prop::collection::btree_map(prop_oneof![0..40_u16, 65_500..=u16::MAX, any::<u16>()], 0..3_u8, 0..12)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]
        #[test]
        fn ranges_find_the_same_pages_as_all_sums(ours in some_pages(), theirs in some_pages()) {
            let (ours, theirs) = (sums(&ours), sums(&theirs));
            let differing = (0..=u16::MAX).filter(|page| ours[usize::from(*page)] != theirs[usize::from(*page)]).map(PageId);
            prop_assert_eq!(search(ours.clone(), &theirs).0, Vec::from_iter(differing));
        }
    }

    #[test]
    fn equal_clusters_need_one_round_and_one_difference_four() {
        let full = vec![PageSum([1; 32]); PAGES];
        assert_eq!(search(full.clone(), &full), (vec![], vec![256]));
        let mut changed = full.clone();
        changed[PAGES - 1] = PageSum([2; 32]);
        assert_eq!(search(changed, &full), (vec![PageId(u16::MAX)], vec![256; 4]));
    }

    #[test]
    fn a_response_for_the_previous_scope_is_ignored() {
        let (mut search, empty) = (RangeSearch::default(), sums(&BTreeMap::new()));
        let response = search.begin(empty.clone()).compare(&empty);
        assert_eq!(search.step(response.clone()), Some(SearchStep::Done(Vec::new())));
        search.begin(empty);
        assert_eq!(search.step(response), None);
    }

    #[test]
    fn ranges_beyond_the_pages_are_invalid() {
        let is_valid = |part_pages, firsts: &[u16]| {
            let ranges = firsts.iter().map(|first| (PageId(*first), Default::default())).collect();
            PageHashes { round: 1, part_pages, ranges }.is_valid()
        };
        assert!(is_valid(4096, &[0]) && is_valid(1, &[65_520]));
        assert!(!is_valid(0, &[0]) && !is_valid(usize::MAX, &[0]) && !is_valid(1, &[65_521]) && !is_valid(4096, &[0, 0]));
    }
}
