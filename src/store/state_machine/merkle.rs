//! Merkle tree over the ciphertext of one scope.
//!
//! Clusters with equal shared rows have equal roots. If the roots differ, the differing pages locate the rows to compare. Leaves cover
//! (path, ciphertext), so no keyring is needed.
//!
//! The hash of a page is the sum, modulo 2^256, of the hashes of its rows. An update subtracts the old row's hash and adds the new one's,
//! in any order, without walking a tree (Bellare and Micciancio 1997, AdHash). This detects every accident and every lost or duplicated
//! row. It does not withstand an attacker who can choose ciphertexts *and* act as a cluster, which mutual TLS prevents.
//!
//! Invariant: a page is stored in the same write as its rows, so a crash cannot separate them. Not here: when to compare
//! (`shipping::secondary`), how pages are sent (`cluster`).

use std::sync::LazyLock;

/// Number of pages of a scope's tree. With ten million rows, a page covers about 150 rows: the cost of comparing one page.
pub const PAGES: usize = 1 << 16;

/// Number of a page.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct PageId(pub u16);

/// Sum of the hashes of a page's rows; zero for an empty page.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct PageSum(pub [u8; 32]);

impl PageSum {
    /// Adds a row.
    pub fn add(&mut self, item: [u8; 32]) {
        let ([low, high], [item_low, item_high]) = (halves(self.0), halves(item));
        let (low, carry) = low.overflowing_add(item_low);
        self.set(low, high.wrapping_add(item_high).wrapping_add(carry.into()));
    }
    /// Removes a row.
    pub fn subtract(&mut self, item: [u8; 32]) {
        let ([low, high], [item_low, item_high]) = (halves(self.0), halves(item));
        let (low, borrow) = low.overflowing_sub(item_low);
        self.set(low, high.wrapping_sub(item_high).wrapping_sub(borrow.into()));
    }
    fn set(&mut self, low: u128, high: u128) {
        self.0.copy_from_slice([low.to_le_bytes(), high.to_le_bytes()].as_flattened());
    }
}

/// Splits a little-endian number into its low and its high half.
fn halves(number: [u8; 32]) -> [u128; 2] {
    std::array::from_fn(|half| u128::from_le_bytes(number.as_chunks().0[half]))
}

/// The page that covers the row at `path`.
pub fn page_of(path: &str) -> PageId {
    let hash = blake3::hash(path.as_bytes());
    PageId(u16::from_be_bytes([hash.as_bytes()[0], hash.as_bytes()[1]]))
}

/// The hasher after the context string, which is hashed once.
static ITEM: LazyLock<blake3::Hasher> = LazyLock::new(|| blake3::Hasher::new_derive_key("coffer merkle item v1"));

/// The hash of one row.
pub fn item_hash(path: &str, value: &[u8]) -> [u8; 32] {
    let mut hasher = ITEM.clone();
    hasher.update(&(path.len() as u64).to_be_bytes());
    hasher.update(path.as_bytes());
    hasher.update(value);
    *hasher.finalize().as_bytes()
}

/// Hashes all pages, in order, to the root. This hashes 2 MiB, so the root is computed on request and not with each write.
pub fn root_of(pages: &[PageSum]) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new_derive_key("coffer merkle root v1");
    // BLAKE3 needs 16 KiB at once to use all SIMD lanes.
    for batch in pages.chunks(512) {
        hasher.update(Vec::from_iter(batch.iter().map(|page| page.0)).as_flattened());
    }
    *hasher.finalize().as_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_does_not_depend_on_the_order_of_its_rows() {
        let rows: Vec<[u8; 32]> = (0..20).map(|n| item_hash(&format!("k{n}"), b"v")).collect();
        let mut forward = PageSum::default();
        rows.iter().for_each(|row| forward.add(*row));
        let mut backward = PageSum::default();
        rows.iter().rev().for_each(|row| backward.add(*row));
        assert_eq!(forward, backward);
        rows.iter().for_each(|row| forward.subtract(*row));
        assert_eq!(forward, PageSum::default());
    }

    #[test]
    fn sums_are_little_endian_and_wrap_around() {
        let number = |bytes: &[u8]| std::array::from_fn(|at| bytes.get(at).copied().unwrap_or(0));
        for len in [1, 8, 16, 17, 32] {
            let (before, after) = (number(&vec![0xFF; len]), number(&[vec![0; len], vec![1]].concat()));
            let mut sum = PageSum(before);
            sum.add(number(&[1]));
            assert_eq!(sum.0, after);
            sum.subtract(number(&[1]));
            assert_eq!(sum.0, before);
        }
    }

    #[test]
    fn a_row_is_hashed_with_its_path_and_its_value() {
        assert_ne!(item_hash("a", b"bc"), item_hash("ab", b"c"));
        assert_ne!(item_hash("a", b"1"), item_hash("a", b"2"));
    }
}
