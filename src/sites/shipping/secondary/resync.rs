//! Anti-entropy: makes the rows equal to a snapshot of the primary: shared ones, and of a DR secondary all. Compares pages, fetches those
//! that differ, and repairs them. Pure.
//!
//! A comparison can be interrupted at any point. Each part of a repair brings the rows closer to the snapshot, and the next attempt fetches
//! only what still differs. The rows of a window are proposed once all have arrived and no proposal is in flight, so progress is made even
//! if no attempt lasts long enough to fill a part. The position is set with the last part only, so an incomplete copy never claims to be
//! complete.
//!
//! Not here: the stream (`applier`), reading our own rows (`session`).

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use crate::link::FromSecondary;
use crate::page_hashes::{Differences, RangeSearch, SearchStep, count_used};
use coffer_state_machine::{Command, DrCommand, DrState, Op, PAGES, PageId, PageSum};
use coffer_types::limits::{BATCH_OPS_MAX, FRAME_BYTES_MAX};
use coffer_types::{Generation, Position, RowKey, Scope, SetId, Timestamp};

/// Number of pages after which their rows are proposed, even if they fill no part.
const WINDOW: usize = 128;

/// Maximum number of pages in one request. Two requests are in flight, so the line never idles. Flow control bounds the rows in memory.
const REQUEST_PAGES_MAX: usize = 8192;

/// Maximum size of a row in a command besides path and value.
const ROW_OVERHEAD_BYTES: usize = 32;

/// Progress of the repair.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Number of pages that were repaired.
    pub pages_done: usize,
    /// Number of pages that differed; zero while comparing.
    pub pages_total: usize,
    /// Number of rows that were written or deleted.
    pub rows: u64,
}

/// The next action.
#[derive(Clone, Debug, PartialEq)]
pub enum ResyncAction {
    /// Read the page hashes of this cluster.
    OwnSums(Scope),
    /// Send this message.
    Send(FromSecondary),
    /// Propose this command. There is one proposal at a time.
    Propose(Command),
}

/// The snapshot that a comparison leads to.
#[derive(Clone, Debug, PartialEq)]
pub struct SyncTarget {
    /// Position in the log.
    pub position: Position,
    /// Replication set of the primary.
    pub set: SetId,
    /// Generation of the primary.
    pub generation: Generation,
    /// Of a DR primary: its state besides rows.
    pub state: Option<Box<DrState>>,
    /// Number of its pages with shared rows; zero if it is unknown.
    pub used_pages: usize,
}

impl SyncTarget {
    fn scopes(&self) -> VecDeque<Scope> {
        if self.state.is_some() { Scope::ALL.into() } else { [Scope::Shared].into() }
    }

    /// Reports whether a copy with these sums of shared rows lacks nearly all of many pages. A search would cost it four round trips and a
    /// megabyte of hashes, only to leave out pages that are empty.
    fn needs_all_pages(&self, own_sums: &[PageSum]) -> bool {
        self.used_pages >= PAGES / 4 && count_used(own_sums) <= self.used_pages / 64
    }

    /// The command that repairs rows. The last one sets the position.
    fn repair(&self, ops: Vec<Op>, is_last: bool) -> Command {
        let Self { position, set, generation, state, .. } = self.clone();
        match state {
            None => Command::Repair { ops, done: is_last.then_some(position), at: Timestamp(0), set, generation },
            Some(state) => Command::Dr(DrCommand::Repair { ops, done: is_last.then_some(*state), set, generation }),
        }
    }
}

/// An error for rows that a correct primary would not send.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("received rows of a page that was not requested")]
pub struct UnexpectedRows;

/// One comparison with one snapshot.
#[derive(Clone, Debug)]
pub struct Resync {
    target: SyncTarget,
    /// The scope that is compared now, and those that follow.
    scope: Scope,
    next_scopes: VecDeque<Scope>,
    search: RangeSearch,
    /// Pages that are fetched before all others, and so proposed together.
    first: Arc<[PageId]>,
    to_fetch: VecDeque<PageId>,
    /// Requested pages, in the order in which their rows arrive.
    asked: VecDeque<PageId>,
    is_compared: bool,
    /// Our rows of the current page. Those that are left at the end do not exist on the primary.
    own: Option<BTreeMap<Arc<str>, Bytes>>,
    parts: VecDeque<Vec<Op>>,
    part: Vec<Op>,
    part_bytes: usize,
    is_proposing: bool,
    is_last_proposed: bool,
    progress: Progress,
}

impl Resync {
    /// Begins a comparison with `target`. Pages of shared rows in `first` are repaired before all others, in one proposal if they are small.
    pub fn begin(target: SyncTarget, first: Arc<[PageId]>, out: &mut Vec<ResyncAction>) -> Self {
        let next_scopes = target.scopes();
        let mut resync = Self {
            target,
            scope: Scope::Shared,
            next_scopes,
            search: RangeSearch::default(),
            first,
            to_fetch: VecDeque::new(),
            asked: VecDeque::new(),
            is_compared: false,
            own: None,
            parts: VecDeque::new(),
            part: Vec::new(),
            part_bytes: 0,
            is_proposing: false,
            is_last_proposed: false,
            progress: Progress::default(),
        };
        resync.compare_next_scope(out);
        resync
    }

    fn compare_next_scope(&mut self, out: &mut Vec<ResyncAction>) {
        let Some(scope) = self.next_scopes.pop_front() else { return };
        self.scope = scope;
        self.is_compared = false;
        match scope {
            Scope::Shared | Scope::Local => out.push(ResyncAction::OwnSums(scope)),
            // These rows have no page hashes: they are few, and fetched completely.
            Scope::Node => self.differing(vec![PageId(0)], out),
        }
    }

    /// The scope that is compared now.
    pub fn scope(&self) -> Scope {
        self.scope
    }

    /// Handles this cluster's page hashes.
    pub fn own_sums(&mut self, pages: Vec<PageSum>, out: &mut Vec<ResyncAction>) {
        if self.scope == Scope::Shared && self.target.needs_all_pages(&pages) {
            return self.differing((0..=u16::MAX).map(PageId).collect(), out);
        }
        let hashes = self.search.begin(pages);
        out.push(ResyncAction::Send(FromSecondary::ComparePages { scope: self.scope, hashes }));
    }

    /// Handles the primary's response to page hashes.
    pub fn compared(&mut self, differences: Differences, out: &mut Vec<ResyncAction>) {
        match self.search.step(differences) {
            Some(SearchStep::Send(hashes)) => out.push(ResyncAction::Send(FromSecondary::ComparePages { scope: self.scope, hashes })),
            Some(SearchStep::Done(pages)) => self.differing(pages, out),
            None => {}
        }
    }

    /// Begins to fetch the pages that differ.
    fn differing(&mut self, mut pages: Vec<PageId>, out: &mut Vec<ResyncAction>) {
        self.is_compared = true;
        if self.scope == Scope::Shared {
            pages.sort_by_cached_key(|page| self.first.iter().position(|first| first == page).unwrap_or(usize::MAX));
        }
        self.progress.pages_total += pages.len();
        self.to_fetch = pages.into();
        self.advance(out);
    }

    /// Reports whether our own rows of `page` must be read before [`Self::rows`].
    pub fn needs_local_rows(&self, page: PageId) -> bool {
        self.own.is_none() && self.asked.front() == Some(&page)
    }

    /// Handles our own rows of the current page.
    pub fn own_rows(&mut self, rows: impl IntoIterator<Item = (Arc<str>, Bytes)>) {
        self.own = Some(rows.into_iter().collect());
    }

    /// Handles rows of a page from the primary.
    ///
    /// # Errors
    /// If the page is not the next one that was requested.
    pub fn rows(
        &mut self,
        page: PageId,
        rows: Vec<(String, Bytes)>,
        is_last: bool,
        out: &mut Vec<ResyncAction>,
    ) -> Result<(), UnexpectedRows> {
        if self.asked.front() != Some(&page) {
            return Err(UnexpectedRows);
        }
        let mut own = self.own.take().ok_or(UnexpectedRows)?;
        for (path, value) in rows {
            let ours = own.remove(path.as_str());
            if ours.as_ref() != Some(&value) {
                self.gather(Op::Put { key: RowKey::new(self.scope, path), value });
            }
        }
        if is_last {
            self.asked.pop_front();
            self.progress.pages_done += 1;
            for path in own.into_keys() {
                self.gather(Op::Delete { key: RowKey::new(self.scope, path) });
            }
            let ends_window = self.progress.pages_done.is_multiple_of(WINDOW) && !self.asked.is_empty();
            if ends_window && !self.is_proposing && self.parts.is_empty() && !self.part.is_empty() {
                self.close_part();
            }
        } else {
            self.own = Some(own);
        }
        self.advance(out);
        Ok(())
    }

    /// Handles a commit. Returns true if that was the last part: the copy is equal to the snapshot.
    pub fn committed(&mut self, out: &mut Vec<ResyncAction>) -> bool {
        self.is_proposing = false;
        if self.is_last_proposed {
            return true;
        }
        self.advance(out);
        false
    }

    /// Progress of the repair.
    pub fn progress(&self) -> Progress {
        self.progress
    }

    /// Approximate size of the rows that wait to be proposed, in bytes.
    pub fn waiting_bytes(&self) -> usize {
        self.parts.len() * FRAME_BYTES_MAX + self.part_bytes
    }

    fn gather(&mut self, op: Op) {
        let bytes = op.key().path.len() + op.value().map_or(0, Bytes::len) + ROW_OVERHEAD_BYTES;
        if !self.part.is_empty() && (self.part_bytes + bytes > FRAME_BYTES_MAX || self.part.len() == BATCH_OPS_MAX) {
            self.close_part();
        }
        self.part_bytes += bytes;
        self.part.push(op);
        self.progress.rows += 1;
        // An open part is not proposed, so one large row in it could stop the stream indefinitely.
        if self.part_bytes > FRAME_BYTES_MAX {
            self.close_part();
        }
    }

    fn close_part(&mut self) {
        self.parts.push_back(std::mem::take(&mut self.part));
        self.part_bytes = 0;
    }

    fn advance(&mut self, out: &mut Vec<ResyncAction>) {
        while self.asked.len() <= REQUEST_PAGES_MAX && !self.to_fetch.is_empty() {
            let pages = Vec::from_iter(self.to_fetch.drain(..self.to_fetch.len().min(REQUEST_PAGES_MAX)));
            self.asked.extend(&pages);
            out.push(ResyncAction::Send(FromSecondary::FetchPages { scope: self.scope, pages }));
        }
        let is_all_here = self.is_compared && self.asked.is_empty() && self.to_fetch.is_empty();
        if is_all_here && !self.next_scopes.is_empty() {
            return self.compare_next_scope(out);
        }
        if self.is_proposing {
            return;
        }
        let (ops, is_last) = match self.parts.pop_front() {
            Some(ops) => (ops, false),
            None if is_all_here => (std::mem::take(&mut self.part), true),
            None => return,
        };
        if is_last {
            self.part_bytes = 0;
            self.is_last_proposed = true;
        }
        self.is_proposing = true;
        out.push(ResyncAction::Propose(self.target.repair(ops, is_last)));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use coffer_state_machine::{item_hash, page_of};

    type Rows = BTreeMap<String, Bytes>;

    fn target() -> SyncTarget {
        SyncTarget { position: Position::default(), set: SetId::new("set"), generation: Generation(1), state: None, used_pages: 0 }
    }

    #[test]
    fn only_a_first_copy_of_many_pages_fetches_them_without_a_search() {
        let first_message = |own_pages: usize, used_pages: usize| {
            let (mut sums, mut needs) = (vec![PageSum::default(); PAGES], Vec::new());
            sums[..own_pages].fill(PageSum([1; 32]));
            let mut resync = Resync::begin(SyncTarget { used_pages, ..target() }, [PageId(7)].into(), &mut Vec::new());
            resync.own_sums(sums, &mut needs);
            match needs.remove(0) {
                ResyncAction::Send(FromSecondary::FetchPages { pages, .. }) => Some((pages[0], resync.progress().pages_total)),
                _ => None,
            }
        };
        assert_eq!(first_message(20, PAGES / 4), Some((PageId(7), PAGES)));
        assert_eq!(first_message(20, PAGES / 8), None, "most pages are empty");
        assert_eq!(first_message(PAGES / 2, PAGES), None, "an interrupted copy continues");
    }

    fn sums(rows: &Rows) -> BTreeMap<PageId, PageSum> {
        let mut sums: BTreeMap<PageId, PageSum> = BTreeMap::new();
        for (path, value) in rows {
            sums.entry(page_of(path)).or_default().add(item_hash(path, value));
        }
        sums
    }
    fn page_of_rows(rows: &Rows, page: PageId) -> Vec<(String, Bytes)> {
        rows.iter().filter(|(path, _)| page_of(path) == page).map(|(path, value)| (path.clone(), value.clone())).collect()
    }

    /// Compares `ours` with `theirs` until the end, or until `stop_after` proposals. Returns the number of fetched pages, and whether the
    /// comparison has finished.
    fn run(ours: &mut Rows, theirs: &Rows, part: usize, stop_after: usize) -> (usize, bool) {
        let mut needs = Vec::new();
        let mut resync = Resync::begin(target(), Arc::default(), &mut needs);
        let mut fetched = 0;
        let mut proposals = 0;
        let mut done = false;
        while let Some(need) = (!needs.is_empty()).then(|| needs.remove(0)) {
            match need {
                ResyncAction::OwnSums(_) => resync.own_sums(Vec::new(), &mut needs),
                ResyncAction::Send(FromSecondary::ComparePages { .. }) => {
                    let (mine, other) = (sums(ours), sums(theirs));
                    let mut pages: Vec<PageId> = mine.keys().chain(other.keys()).copied().collect();
                    pages.sort_unstable();
                    pages.dedup();
                    pages.retain(|page| mine.get(page).copied().unwrap_or_default() != other.get(page).copied().unwrap_or_default());
                    resync.differing(pages, &mut needs);
                }
                ResyncAction::Send(FromSecondary::FetchPages { pages, .. }) => {
                    for page in pages {
                        fetched += 1;
                        let rows = page_of_rows(theirs, page);
                        assert!(resync.needs_local_rows(page));
                        resync.own_rows(page_of_rows(ours, page).into_iter().map(|(path, value)| (Arc::from(path), value)));
                        for chunk in rows.chunks(part) {
                            resync.rows(page, chunk.to_vec(), false, &mut needs).unwrap();
                        }
                        resync.rows(page, Vec::new(), true, &mut needs).unwrap();
                    }
                }
                ResyncAction::Send(_) => unreachable!("nothing else is sent"),
                ResyncAction::Propose(Command::Repair { ops, done: at, .. }) => {
                    if proposals == stop_after {
                        return (fetched, false);
                    }
                    proposals += 1;
                    for op in ops {
                        match op {
                            Op::Put { key, value } => ours.insert(key.path.to_string(), value),
                            Op::Delete { key } => ours.remove(&*key.path),
                        };
                    }
                    done = resync.committed(&mut needs);
                    assert_eq!(done, at.is_some());
                }
                ResyncAction::Propose(other) => panic!("{other:?}"),
            }
        }
        (fetched, done)
    }

    fn some_rows() -> impl Strategy<Value = Rows> {
        prop::collection::btree_map("[a-d]{1,3}", prop::collection::vec(0..3u8, 0..3).prop_map(Bytes::from), 0..40)
    }

    proptest! {
        #[test]
        fn every_copy_becomes_equal_to_every_snapshot(mut ours in some_rows(), theirs in some_rows(), part in 1..5usize) {
            let (_, done) = run(&mut ours, &theirs, part, usize::MAX);
            prop_assert!(done);
            prop_assert_eq!(&ours, &theirs);
            prop_assert_eq!(run(&mut ours, &theirs, part, usize::MAX), (0, true));
        }
    }

    #[test]
    fn an_interrupted_comparison_continues_with_the_remaining_differences() {
        let value = Bytes::from(vec![7; FRAME_BYTES_MAX / 2]);
        let theirs: Rows = (0..20).map(|n| (format!("k{n}"), value.clone())).collect();
        let mut ours = Rows::new();
        let (all, done) = run(&mut ours, &theirs, 9, 3);
        assert!(!done && !ours.is_empty());
        let (rest, done) = run(&mut ours, &theirs, 9, usize::MAX);
        assert!(done && rest < all);
        assert_eq!(ours, theirs);
    }

    #[test]
    fn pages_with_few_rows_are_not_fetched_again() {
        let theirs: Rows = (0..9 * WINDOW).map(|n| (format!("k{n}"), Bytes::new())).collect();
        let mut ours = Rows::new();
        let (_, done) = run(&mut ours, &theirs, 9, 1);
        assert!(!done && !ours.is_empty());
    }

    #[test]
    fn the_next_request_is_sent_before_the_last_one_is_complete() {
        let mut actions = Vec::new();
        let mut resync = Resync::begin(target(), Arc::default(), &mut actions);
        resync.differing((0..=u16::MAX).map(PageId).collect(), &mut actions);
        for page in 0..u16::try_from(3 * REQUEST_PAGES_MAX).unwrap() {
            resync.own_rows([]);
            resync.rows(PageId(page), Vec::new(), true, &mut actions).unwrap();
            assert!((REQUEST_PAGES_MAX..=2 * REQUEST_PAGES_MAX).contains(&resync.asked.len()));
        }
    }

    #[test]
    fn rows_with_keys_are_repaired_first_and_together() {
        let mut needs = Vec::new();
        let mut resync = Resync::begin(target(), Arc::from([PageId(9), PageId(7)]), &mut needs);
        resync.differing((1..=9).map(PageId).collect(), &mut needs);
        let Some(ResyncAction::Send(FromSecondary::FetchPages { pages, .. })) = needs.pop() else { panic!("{needs:?}") };
        assert_eq!(pages[..3], [PageId(9), PageId(7), PageId(1)]);
        let value = Bytes::from(vec![7; FRAME_BYTES_MAX / 4]);
        for page in pages {
            resync.own_rows([]);
            resync.rows(page, vec![(page.0.to_string(), value.clone())], true, &mut needs).unwrap();
        }
        let Some(ResyncAction::Propose(Command::Repair { ops, .. })) = needs.pop() else { panic!("{needs:?}") };
        let paths: Vec<&str> = ops.iter().map(|op| &*op.key().path).collect();
        assert_eq!(paths, ["9", "7", "1"]);
    }

    #[test]
    fn unrequested_rows_are_an_error() {
        let mut needs = Vec::new();
        let mut resync = Resync::begin(target(), Arc::default(), &mut needs);
        assert_eq!(resync.rows(PageId(1), Vec::new(), true, &mut needs), Err(UnexpectedRows));
    }

    #[test]
    fn no_part_exceeds_the_maximum_size_of_a_message() {
        let mut needs = Vec::new();
        let mut resync = Resync::begin(target(), Arc::default(), &mut needs);
        resync.differing(vec![PageId(1)], &mut needs);
        resync.own_rows([]);
        let rows = (0..BATCH_OPS_MAX + 1).map(|n| (format!("{n}"), Bytes::new())).collect();
        resync.rows(PageId(1), rows, true, &mut needs).unwrap();
        let Some(ResyncAction::Propose(Command::Repair { ops, done: None, .. })) = needs.pop() else { panic!("{needs:?}") };
        assert_eq!(ops.len(), BATCH_OPS_MAX);
        resync.committed(&mut needs);
        let Some(ResyncAction::Propose(Command::Repair { ops, done: Some(_), .. })) = needs.pop() else { panic!("{needs:?}") };
        assert_eq!(ops.len(), 1);
        assert!(resync.committed(&mut needs));
    }
}
