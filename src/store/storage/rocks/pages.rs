//! Page sums of the Merkle trees, in memory and on disk.
//!
//! | key in `tree` | value |
//! | --- | --- |
//! | scope, branch | the sums of 256 pages; no row if all of them are empty |
//! | `0x7F`, number | changes of one write since the branches were written: scope, page, sum of each page. A later change wins |
//!
//! Separate rows for each sum would be a third of the bytes of a write. So a write appends one row of changes, and after [`FOLD_BYTES`] of
//! changes the branches are written again, in the same batch that removes the changes.
//!
//! A version has the same form in memory, so a commit copies no sums. The committing thread has an array with the newest ones, which
//! readers of the last version copy. Readers of earlier versions replay the changes.

use std::ops::Range;
use std::sync::Arc;

use parking_lot::RwLock;
use rpds::ListSync;

use super::families::{Database, Family};
use crate::StorageError;
use coffer_state_machine::{PAGES, PageId, PageSum};
use coffer_types::Scope;

const SUM_BYTES: usize = size_of::<PageSum>();
const TREE_BYTES: usize = PAGES * SUM_BYTES;
const BRANCH_BYTES: usize = TREE_BYTES / 256;
/// Scopes with a tree: node rows have none.
const SCOPES: [Scope; 2] = [Scope::Shared, Scope::Local];

/// Key prefix of changes: greater than every scope, so changes sort after branches.
const CHANGES: u8 = 0x7F;
/// Size of a change: scope, page, sum.
const CHANGE_BYTES: usize = 3 + SUM_BYTES;

/// Changes before compaction, as large as the branches: this limits the write amplification to two. Smaller in tests.
pub(super) const FOLD_BYTES: u64 = if cfg!(test) { 2048 } else { 4 * 1024 * 1024 };

/// Sums of all pages of all [`SCOPES`].
#[derive(Clone)]
struct Sums(Vec<u8>);

/// Returns the location in [`Sums`] of `len` bytes from `page` on.
fn locate(scope: u8, page: PageId, len: usize) -> Option<Range<usize>> {
    let start = SCOPES.iter().position(|known| *known as u8 == scope)? * TREE_BYTES + usize::from(page.0) * SUM_BYTES;
    Some(start..start + len)
}

impl Sums {
    fn empty() -> Self {
        Self(vec![0; SCOPES.len() * TREE_BYTES])
    }

    fn apply(&mut self, changes: &PageChanges) {
        for [scope, high, low, sum @ ..] in changes.0.as_chunks::<CHANGE_BYTES>().0 {
            if let Some(location) = locate(*scope, PageId(u16::from_be_bytes([*high, *low])), SUM_BYTES) {
                self.0[location].copy_from_slice(sum);
            }
        }
    }
}

/// Changed sums of one write, encoded as they are stored.
#[derive(Default)]
pub(super) struct PageChanges(Vec<u8>);

impl PageChanges {
    pub(super) fn with_capacity(pages: usize) -> Self {
        Self(Vec::with_capacity(pages * CHANGE_BYTES))
    }

    pub(super) fn push(&mut self, scope: Scope, page: PageId, sum: PageSum) {
        let [high, low] = page.0.to_be_bytes();
        self.0.extend_from_slice(&[scope as u8, high, low]);
        self.0.extend_from_slice(&sum.0);
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

struct NewestSums {
    sums: Sums,
    /// [`Trees::next`] of their version.
    next: u64,
}

/// Trees of a version.
#[derive(Clone)]
pub(super) struct Trees {
    branches: Arc<Sums>,
    /// Changes since the branches were written, newest first.
    changes: ListSync<PageChanges>,
    /// Sums after the last commit, shared by all versions since the last wipe.
    newest: Arc<RwLock<NewestSums>>,
    /// Number of the next row of changes, and bytes of changes since the last compaction.
    next: u64,
    unfolded: u64,
}

/// A row of the family `tree`: written, or deleted if it has no value.
pub(super) type TreeRow = (Vec<u8>, Option<Vec<u8>>);

impl Trees {
    fn empty(next: u64) -> Self {
        Self {
            branches: Arc::new(Sums::empty()),
            changes: ListSync::new_sync(),
            newest: Arc::new(NewestSums { sums: Sums::empty(), next }.into()),
            next,
            unfolded: 0,
        }
    }

    /// Loads the trees of an opened database.
    pub(super) fn load(database: &Database) -> Result<Self, StorageError> {
        let corrupt = || StorageError::Corrupt("decode a page of the Merkle tree");
        let mut trees = Self::empty(0);
        let mut rows = database.db.raw_iterator_cf(Family::Tree.handle(&database.db));
        rows.seek_to_first();
        while let Some((key, row)) = rows.item() {
            match *key {
                [CHANGES, ref number @ ..] => {
                    let (changes, rest) = row.as_chunks::<CHANGE_BYTES>();
                    if !rest.is_empty() || changes.iter().any(|change| Scope::from_u8(change[0]).is_none()) {
                        return Err(corrupt());
                    }
                    trees.next = u64::from_be_bytes(number.try_into().map_err(|_| corrupt())?);
                    trees.append(PageChanges(row.to_vec()));
                }
                [scope, branch] if row.len() == BRANCH_BYTES => {
                    let location = locate(scope, PageId(u16::from_be_bytes([branch, 0])), BRANCH_BYTES).ok_or_else(corrupt)?;
                    Arc::make_mut(&mut trees.branches).0[location.clone()].copy_from_slice(row);
                    trees.newest.write().sums.0[location].copy_from_slice(row);
                }
                _ => return Err(corrupt()),
            }
            rows.next();
        }
        rows.status().map_err(StorageError::rocks("read the tree"))?;
        Ok(trees)
    }

    /// Returns the sums of all pages of `scope` in this version.
    pub(super) fn pages(&self, scope: Scope) -> Arc<[PageSum]> {
        let Some(location) = locate(scope as u8, PageId(0), TREE_BYTES) else { return vec![PageSum::default(); PAGES].into() };
        let copy = |sums: &Sums| sums.0[location].as_chunks().0.iter().copied().map(PageSum).collect();
        let newest = self.newest.read();
        if newest.next == self.next {
            return copy(&newest.sums);
        }
        drop(newest);
        let mut sums = Sums::clone(&self.branches);
        self.changes.iter().collect::<Vec<_>>().into_iter().rev().for_each(|changes| sums.apply(changes));
        copy(&sums)
    }

    /// Returns the sum of a page after the last commit, which may be later than this version.
    pub(super) fn newest(&self, scope: Scope, page: PageId) -> PageSum {
        let mut sum = PageSum::default();
        if let Some(location) = locate(scope as u8, page, SUM_BYTES) {
            sum.0.copy_from_slice(&self.newest.read().sums.0[location]);
        }
        sum
    }

    /// Clears the trees after all rows were deleted.
    pub(super) fn clear(&mut self) {
        *self = Self::empty(self.next);
    }

    /// Returns the key of the next row of changes.
    pub(super) fn next_key(&self) -> Vec<u8> {
        changes_key(self.next)
    }

    /// Adds the changes of one write. Idempotent for the newest sums, so a write that failed can be repeated.
    pub(super) fn append(&mut self, changes: PageChanges) {
        self.next += 1;
        let mut newest = self.newest.write();
        newest.sums.apply(&changes);
        newest.next = self.next;
        self.unfolded += changes.0.len() as u64;
        self.changes.push_front_mut(changes);
    }

    /// After enough changes, returns all branches, and the range of changes that they replace.
    pub(super) fn compact(&mut self) -> Option<(Vec<TreeRow>, [Vec<u8>; 2])> {
        if self.unfolded < FOLD_BYTES {
            return None;
        }
        self.branches = Arc::new(self.newest.read().sums.clone());
        (self.changes, self.unfolded) = (ListSync::new_sync(), 0);
        let keys = SCOPES.into_iter().flat_map(|scope| (0..=u8::MAX).map(move |number| vec![scope as u8, number]));
        let rows = self.branches.0.chunks(BRANCH_BYTES).map(|sums| (sums != [0; BRANCH_BYTES]).then(|| sums.to_vec()));
        Some((keys.zip(rows).collect(), [changes_key(0), changes_key(self.next)]))
    }
}

fn changes_key(number: u64) -> Vec<u8> {
    [&[CHANGES][..], &number.to_be_bytes()].concat()
}
