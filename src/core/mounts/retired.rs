//! Retired mounts: a mount that is disabled, moved or filtered out stays open for revocations until this cluster has none of its leases.
//!
//! The engine reads a local copy of its shared rows, so replication can delete the originals without waiting for an external system.

use std::sync::Arc;

use super::{MountTable, MountTombstone, RetiredEngine, RetiredMount, Router, split_class};
use crate::base::{WriteError, keys};
use crate::jobs::PagedScan;
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::MountClass;
use coffer_types::{KeyPrefix, Namespace, RowKey, Scope, Secret};

/// Returns the key of the local copy of a retired mount's shared row.
pub(crate) fn copy_of_retired_row(row: &RowKey) -> RowKey {
    RowKey::of_parts(Scope::Local, &[keys::RETIRED_ROWS, &row.path])
}

impl MountTable {
    /// Reports whether this cluster may have leases of a mount, at its last path or at an earlier one.
    pub(crate) fn may_have_leases(&self, last: &MountTombstone) -> Result<bool, WriteError> {
        for &scope in self.context.swept_scopes() {
            if self.context.has_rows(&keys::leases(scope, &last.path))? {
                return Ok(true);
            }
        }
        Ok(self.context.begin()?.exists(&keys::retired_mount(&last.row.uuid))?)
    }

    /// Returns the row of a mount that leaves its path now.
    pub(crate) fn retired_row(
        &self,
        txn: &mut Txn,
        scope: Scope,
        last: &MountTombstone,
        namespace: &Namespace,
    ) -> Result<RetiredMount, BarrierError> {
        let earlier = txn.get_json::<RetiredMount>(&keys::retired_mount(&last.row.uuid))?;
        let mut left_paths = earlier.map(|earlier| earlier.left_paths).unwrap_or_default();
        left_paths.insert(last.path.clone(), self.context.now().0);
        Ok(RetiredMount { last: last.clone(), namespace_path: namespace.path.clone(), is_local: scope == Scope::Local, left_paths })
    }

    /// Retires a mount whose rows still exist. `pending` are writes of its shared rows that are not applied yet.
    pub(crate) async fn retire(
        &self,
        scope: Scope,
        last: &MountTombstone,
        pending: &[(RowKey, Secret<Vec<u8>>)],
    ) -> Result<(), WriteError> {
        let ctx = &self.context;
        let key = keys::retired_mount(&last.row.uuid);
        let namespace = self.namespace(&mut ctx.begin()?, &last.namespace)?;
        let stored = ctx.write(|txn| {
            let retired = self.retired_row(txn, scope, last, &namespace)?;
            txn.put_json(key.clone(), &retired);
            Ok(())
        });
        stored.await?;
        // Tokens are revoked without their auth method.
        if split_class(namespace.relative(&last.path)).0 == MountClass::Auth {
            return Ok(());
        }
        // A job may release the mount concurrently, and no copy must outlast that.
        let copy = |txn: &mut Txn, row: &RowKey, value| {
            if txn.exists(&key)? {
                txn.put(copy_of_retired_row(row), value);
            }
            Ok(())
        };
        let shared_rows = KeyPrefix::new(Scope::Shared, format!("{}/", last.row.uuid));
        let mut scan = PagedScan::new(ctx, &shared_rows);
        while let Some(page) = scan.next_page().await? {
            ctx.write_each(&page, |txn, row| txn.get(row)?.map_or(Ok(()), |value| copy(txn, row, value))).await?;
        }
        ctx.write_each(pending, |txn, (row, value)| copy(txn, row, value.clone())).await
    }

    /// Updates the retired mount `id` in `table`, whose other mounts are current.
    pub(super) fn read_retired(&self, txn: &mut Txn, table: &mut Router, id: &str) -> Result<(), BarrierError> {
        let row: Option<RetiredMount> = txn.get_json(&keys::retired_mount(id))?;
        let retired = row.map(|row| {
            let namespace = Arc::new(Namespace { id: row.last.namespace.clone(), path: row.namespace_path.clone() });
            let (class, path) = split_class(namespace.relative(&row.last.path));
            if class == MountClass::Auth || table.by_id(id).is_some() {
                return RetiredEngine { row, engine: None };
            }
            let scope = if row.is_local { Scope::Local } else { Scope::Shared };
            let engine = self.open(scope, &namespace, class, path, row.last.row.clone()).map(Arc::new);
            RetiredEngine { row, engine }
        });
        table.set_retired(id, retired);
        Ok(())
    }
}
