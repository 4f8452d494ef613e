//! Parsed rows: each revision of a row is decrypted and parsed once.
//!
//! Readers still read the stored row through their transaction, which records the precondition and returns the revision. So a result is
//! never older than the transaction's read view, whatever the apply loop does concurrently.

use std::cell::Cell;
use std::sync::Arc;

use serde::de::DeserializeOwned;

use super::row_cache::RowCache;
use super::{ByteCache, NodeContext};
use coffer_barrier::{BarrierError, Txn};
use coffer_types::{Revision, RowKey};

const CACHE_MIB: usize = 32;

type ByKey<T> = ByteCache<RowKey, (Revision, Arc<T>), CACHE_MIB>;

/// Cache of parsed rows of one type.
pub struct ParsedRows<T> {
    ctx: Arc<NodeContext>,
    rows: RowCache<ByKey<T>>,
}

impl<T: DeserializeOwned + Send + Sync + 'static> ParsedRows<T> {
    /// Creates an empty cache. It depends on no rows, because it compares revisions.
    pub fn new(ctx: Arc<NodeContext>, name: &'static str) -> Self {
        Self { rows: RowCache::new(&ctx.caches, name, [], |_, _| {}), ctx }
    }

    /// Returns the row at `key`, as `txn` reads it.
    ///
    /// # Errors
    /// If storage cannot be read, or the row is damaged.
    pub fn get(&self, txn: &mut Txn, key: &RowKey) -> Result<Option<Arc<T>>, BarrierError> {
        let Some(revision) = txn.revision(key)? else { return Ok(txn.get_json(key)?.map(Arc::new)) };
        let stored_bytes = Cell::new(0);
        self.rows.get_or_load(
            |rows| rows.get(key).filter(|(cached, _)| *cached == revision).map(|(_, row)| Some(row.clone())),
            || {
                stored_bytes.set(txn.get_raw(key)?.map_or(0, |value| value.len()));
                Ok(txn.get_json(key)?.map(Arc::new))
            },
            |rows, row| {
                // A transaction that began before this node was sealed can still decrypt.
                if let Some(row) = row.as_ref().filter(|_| !self.ctx.is_sealed()) {
                    rows.insert(key.clone(), (revision, row.clone()), size_of::<T>() + 2 * stored_bytes.get());
                }
            },
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestNode;

    #[tokio::test]
    async fn each_transaction_gets_the_revision_of_its_read_view() {
        let (node, key) = (TestNode::new(), RowKey::local("sys/a"));
        let rows = ParsedRows::<u8>::new(node.context.clone(), "test");
        let write = async |number: u8| {
            let change = |txn: &mut Txn| {
                txn.put_json(key.clone(), &number);
                Ok(())
            };
            node.context.write(change).await.unwrap();
        };
        let begin = || node.context.begin().unwrap();
        let get = |txn: &mut Txn| rows.get(txn, &key).unwrap().as_deref().copied();
        assert_eq!(get(&mut begin()), None);
        write(1).await;
        let (mut older, mut writer) = (begin(), begin());
        assert_eq!(get(&mut older), Some(1));
        write(2).await;
        assert_eq!((get(&mut begin()), get(&mut older), get(&mut begin())), (Some(2), Some(1), Some(2)));
        writer.put_json(key.clone(), &3_u8);
        assert_eq!((get(&mut writer), get(&mut begin())), (Some(3), Some(2)));
        let cached = || rows.rows.peek(|rows| rows.count());
        assert_eq!(cached(), 1);
        node.context.drop_keys();
        assert_eq!((get(&mut older), cached()), (Some(1), 0), "a sealed node caches no decrypted row");
    }

    /// The row that decides must not change until the commit.
    #[tokio::test]
    async fn a_cached_row_is_a_precondition_too() {
        let (node, key) = (TestNode::new(), RowKey::local("sys/a"));
        let rows = ParsedRows::<u8>::new(node.context.clone(), "test");
        let write = |txn: &mut Txn| {
            txn.put_json(key.clone(), &1_u8);
            Ok(())
        };
        node.context.write(write).await.unwrap();
        let mut txn = node.context.begin().unwrap();
        for _ in 0..2 {
            txn = node.context.begin().unwrap();
            rows.get(&mut txn, &key).unwrap();
        }
        txn.put_json(RowKey::local("sys/b"), &1_u8);
        node.context.write(write).await.unwrap();
        assert!(!node.context.commit(txn, node.context.now()).await.unwrap().is_done(), "a conflict");
    }
}
