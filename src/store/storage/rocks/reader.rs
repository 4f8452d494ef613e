//! Read view of the state on disk: a RocksDB snapshot and the version in memory.

use std::sync::Arc;

use bytes::Bytes;
use rocksdb::{DBRawIterator, ReadOptions};

use self::held::OwnedDbSnapshot;
use super::families::{Family, decode_path, decode_row, meta_key, page_key};
use super::listing_cache::ListingKey;
use super::version::{StateVersion, path_after};
use crate::{ReadView, StorageError};
use coffer_state_machine::{KeyUses, PageId, PageSum, ReplicationRole, StoredRow, WalPositions};
use coffer_types::{KeyPrefix, RowKey, Scope};

#[expect(clippy::mem_forget, reason = "self_cell forgets a guard of its own")]
mod held {
    use rocksdb::Snapshot;
    use self_cell::self_cell;

    use crate::rocks::families::Shared;

    self_cell!(
        /// RocksDB snapshot that keeps its database open.
        pub struct OwnedDbSnapshot {
            owner: Shared,
            #[covariant]
            dependent: Snapshot,
        }
    );
}

/// Read view of the state on disk.
pub(super) struct RocksReader {
    pub(super) at: StateVersion,
    held: OwnedDbSnapshot,
}

const READ: &str = "read the state database";

impl RocksReader {
    /// Creates the read view of `at`. Requires that there was no commit after `at`.
    pub(super) fn new(at: StateVersion) -> Self {
        let held = OwnedDbSnapshot::new(at.database.clone(), |database| database.db.snapshot());
        Self { at, held }
    }

    /// Returns the row at `key`, and caches it.
    pub(super) fn row(&self, key: &RowKey, caches_absence: bool) -> Result<Option<StoredRow>, StorageError> {
        let cache = &self.at.database.row_cache;
        if let Some(cached) = cache.get(key, self.at.commit) {
            return Ok(cached);
        }
        let handle = Family::of(key.scope).handle(&self.at.database.db);
        let get = |options| self.held.borrow_dependent().get_pinned_cf_opt(handle, key.path.as_bytes(), options);
        let row = self.at.database.read_offloader.read(get).map_err(StorageError::rocks(READ))?;
        let row = row.map(|row| decode_row(Bytes::copy_from_slice(&row))).transpose()?;
        if row.is_some() || caches_absence {
            cache.add(key, row.as_ref(), self.at.commit);
        }
        Ok(row)
    }

    fn scan_children(&self, under: &KeyPrefix, after: Option<&str>, limit: usize) -> Result<Vec<String>, StorageError> {
        let prefix = under.path.as_bytes();
        let start = match after {
            None => prefix.to_vec(),
            Some(after) => beyond(prefix, after),
        };
        let mut rows = self.from(Family::of(under.scope), prefix, &start);
        let mut names: Vec<String> = Vec::new();
        while names.len() < limit {
            let Some(key) = rows.key() else { break };
            let rest = path_after(key, prefix.len())?;
            match rest.split_once('/') {
                None => {
                    if after.is_none_or(|after| rest > after) {
                        names.push(rest.to_owned());
                    }
                    rows.next();
                }
                Some((folder, _)) => {
                    let name = format!("{folder}/");
                    rows.seek(beyond(prefix, &name));
                    if after.is_none_or(|after| name.as_str() > after) {
                        names.push(name);
                    }
                }
            }
        }
        rows.status().map_err(StorageError::rocks(READ))?;
        Ok(names)
    }

    fn value(&self, family: Family, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>, StorageError> {
        let handle = family.handle(&self.at.database.db);
        self.held.borrow_dependent().get_cf(handle, key).map_err(StorageError::rocks(READ))
    }

    /// Iterates over keys of `family` with `prefix`, starting at `start`.
    fn from(&self, family: Family, prefix: &[u8], start: &[u8]) -> DBRawIterator<'_> {
        let mut options = ReadOptions::default();
        options.set_total_order_seek(family.prefix_bytes().is_none_or(|bytes| prefix.len() < bytes));
        if let Some(end) = successor(prefix) {
            options.set_iterate_upper_bound(end);
        }
        let mut rows = self.held.borrow_dependent().raw_iterator_cf_opt(family.handle(&self.at.database.db), options);
        rows.seek(start);
        rows
    }
}

/// Returns the smallest key after all keys with `prefix`; `None` if there is none.
fn successor(prefix: &[u8]) -> Option<Vec<u8>> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            return Some(end);
        }
    }
    None
}

impl ReadView for RocksReader {
    fn get(&self, key: &RowKey) -> Result<Option<StoredRow>, StorageError> {
        self.row(key, true)
    }

    fn list(&self, under: &KeyPrefix, after: Option<&str>, limit: usize) -> Result<Vec<Arc<str>>, StorageError> {
        let prefix = under.path.as_bytes();
        // `after` with a zero byte is the smallest path after `after`.
        let start = after.map_or_else(|| prefix.to_vec(), |after| [after.as_bytes(), &[0]].concat().max(prefix.to_vec()));
        let mut rows = self.from(Family::of(under.scope), prefix, &start);
        let mut paths = Vec::new();
        while paths.len() < limit {
            let Some(key) = rows.key() else { break };
            paths.push(Arc::from(decode_path(key)?));
            rows.next();
        }
        rows.status().map_err(StorageError::rocks(READ))?;
        Ok(paths)
    }

    fn children(&self, under: &KeyPrefix, after: Option<&str>, limit: usize) -> Result<Vec<String>, StorageError> {
        let cache = &self.at.database.listing_cache;
        let key = ListingKey { under: under.clone(), after: after.map(str::to_owned), limit };
        if let Some(names) = cache.get(&key, self.at.commit) {
            return Ok(names);
        }
        self.scan_children(under, after, limit).inspect(|names| cache.add(key, names, self.at.commit))
    }

    fn page_rows(&self, scope: Scope, page: PageId) -> Result<Vec<(Arc<str>, StoredRow)>, StorageError> {
        let prefix = page_key(scope, page);
        let mut index = self.from(Family::PageIndex, &prefix, &prefix);
        let mut rows = Vec::new();
        while let Some(key) = index.key() {
            let path = path_after(key, prefix.len())?;
            let row = self.value(Family::of(scope), path)?.ok_or(StorageError::Corrupt("an index of a page names no row"))?;
            rows.push((Arc::from(path), decode_row(row.into())?));
            index.next();
        }
        index.status().map_err(StorageError::rocks(READ))?;
        Ok(rows)
    }

    fn rows(&self, scope: Scope, after: Option<&str>, bytes_max: usize) -> Result<Vec<(Arc<str>, StoredRow)>, StorageError> {
        let start = after.map_or_else(Vec::new, |after| [after.as_bytes(), &[0]].concat());
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        options.set_total_order_seek(true);
        let mut rows = self.held.borrow_dependent().raw_iterator_cf_opt(Family::of(scope).handle(&self.at.database.db), options);
        rows.seek(start);
        let (mut rows_found, mut bytes) = (Vec::new(), 0);
        while let Some((key, row)) = rows.item().filter(|_| bytes < bytes_max || rows_found.is_empty()) {
            bytes += key.len() + row.len();
            rows_found.push((Arc::from(decode_path(key)?), decode_row(Bytes::copy_from_slice(row))?));
            rows.next();
        }
        rows.status().map_err(StorageError::rocks(READ))?;
        Ok(rows_found)
    }

    fn meta(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError> {
        self.value(Family::Meta, meta_key(name))
    }

    fn pages(&self, scope: Scope) -> Arc<[PageSum]> {
        self.at.trees.pages(scope)
    }

    fn positions(&self) -> WalPositions {
        self.at.positions
    }

    fn key_uses(&self) -> KeyUses {
        self.at.key_uses
    }

    fn role(&self) -> ReplicationRole {
        self.at.role.clone()
    }

    fn dr_role(&self) -> ReplicationRole {
        self.at.dr_role.clone()
    }
}

/// Returns the smallest key after `name`, and after its rows if it is a folder.
fn beyond(prefix: &[u8], name: &str) -> Vec<u8> {
    let mut start = [prefix, name.as_bytes()].concat();
    if name.ends_with('/') {
        start.pop();
        start.push(b'/' + 1);
    } else {
        start.push(0);
    }
    start
}
