//! The overlay of a restore: rows that replace those of the snapshot on every node. Not here: which rows these are (`comparison`).

use std::sync::Arc;

use bytes::Bytes;

use super::Snapshots;
use super::comparison::{Differences, EndedToken};
use crate::access::token::{TokenEntry, TokenStore};
use crate::base::{RootKey, WriteError, keys, portable};
use crate::jobs::PagedScan;
use crate::mounts::{MountTombstone, all_paths, copy_of_retired_row};
use crate::node::seal::{RekeyTarget, ShareBackup};
use coffer_barrier::{BarrierError, Keyring, Txn};
use coffer_sdk::{EngineError, MountClass};
use coffer_snapshot::{SnapshotMetadata, SnapshotRow, Writer};
use coffer_state_machine::Op;
use coffer_storage::restore::{PIECE_BYTES, overlay_of, upload_chunk_key};
use coffer_types::{KeyPrefix, RowKey, Scope};

/// Rows in one transaction, which retains the keys of all its reads.
const PAGE_ROWS: usize = 256;

/// Uploads an overlay in chunks.
struct OverlayUpload<'a> {
    snapshots: &'a Snapshots,
    name: String,
    /// The keyring after the restore.
    keyring: Arc<Keyring>,
    writer: Writer,
    rows: Vec<SnapshotRow>,
    row_bytes: usize,
    chunks: u32,
}

impl<'a> OverlayUpload<'a> {
    async fn begin(snapshots: &'a Snapshots, upload: &str, keyring: Arc<Keyring>) -> Result<Self, EngineError> {
        let (writer, head) = Writer::begin(SnapshotMetadata::default());
        let mut overlay = Self { snapshots, name: overlay_of(upload), keyring, writer, rows: Vec::new(), row_bytes: 0, chunks: 0 };
        overlay.store(&head).await?;
        Ok(overlay)
    }

    async fn push(&mut self, key: RowKey, value: Bytes) -> Result<(), EngineError> {
        self.row_bytes += key.path.len() + value.len();
        self.rows.push(SnapshotRow { key, value });
        if self.row_bytes >= PIECE_BYTES { self.flush().await } else { Ok(()) }
    }

    /// Adds the rows that `write` writes to its second transaction. The first one reads the present state.
    async fn add(&mut self, write: impl FnOnce(&mut Txn, &mut Txn) -> Result<(), EngineError>) -> Result<(), EngineError> {
        let ctx = &self.snapshots.ctx;
        let mut present = ctx.begin().map_err(WriteError::from)?;
        let mut restored = Txn::new(present.reader().clone(), self.keyring.clone(), ctx.entropy.clone());
        write(&mut present, &mut restored)?;
        for op in restored.into_batch(ctx.now()).ops {
            self.push(op.key().clone(), op.value().cloned().unwrap_or_default()).await?;
        }
        Ok(())
    }

    /// Copies the present state of each of `keys` to the row `target(key)`.
    async fn copy(&mut self, keys: &[RowKey], target: fn(&RowKey) -> RowKey) -> Result<(), EngineError> {
        for page in keys.chunks(PAGE_ROWS) {
            let copied = self.add(|present, restored| {
                for key in page {
                    match present.get(key)? {
                        Some(value) => restored.put(target(key), value),
                        None => restored.delete(target(key)),
                    }
                }
                Ok(())
            });
            copied.await?;
        }
        Ok(())
    }

    async fn copy_folder(&mut self, folder: &KeyPrefix, target: fn(&RowKey) -> RowKey) -> Result<(), EngineError> {
        let mut scan = PagedScan::new(&self.snapshots.ctx, folder);
        while let Some(page) = scan.next_page().await? {
            self.copy(&page, target).await?;
        }
        Ok(())
    }

    async fn keep_seal(&mut self) -> Result<(), EngineError> {
        let reader = self.snapshots.ctx.store.reader();
        for key in [keys::seal_config(), keys::root_key(), keys::keyring()] {
            let stored = reader.get(&key).map_err(BarrierError::from)?;
            self.push(key, stored.ok_or_else(|| EngineError::Internal("a row of the seal is missing".to_owned()))?.value).await?;
        }
        let [barrier, recovery] = [RekeyTarget::Barrier, RekeyTarget::Recovery].map(ShareBackup::row_key);
        self.copy(&[keys::join_key(), barrier, recovery], RowKey::clone).await
    }

    /// Marks tokens as revoked. The sweep deletes their rows after the restore.
    async fn end_tokens(&mut self, tokens: &[EndedToken]) -> Result<(), EngineError> {
        let now = self.snapshots.ctx.now();
        for page in tokens.chunks(PAGE_ROWS) {
            let ended = self.add(|present, restored| {
                for EndedToken { key, spares_leases } in page {
                    let Some(mut entry) = present.get_json::<TokenEntry>(&keys::token(key))? else { continue };
                    TokenStore::mark(restored, key, &mut entry, now);
                    for scope in portable::SCOPES.into_iter().filter(|_| *spares_leases) {
                        all_paths(present, &keys::token_leases(scope, key))?.into_iter().for_each(|index| restored.delete(index));
                    }
                }
                Ok(())
            });
            ended.await?;
        }
        Ok(())
    }

    /// Retires a secrets engine with leases that the snapshot lacks at its path, so that a job revokes them after the restore.
    async fn retire(&mut self, mount_id: &str, is_in_snapshot: bool) -> Result<(), EngineError> {
        let mounts = &self.snapshots.mounts;
        let Some(mounted) = mounts.router()?.by_id(mount_id).filter(|mounted| mounted.class == MountClass::Secret).cloned() else {
            return Ok(());
        };
        let mount = &mounted.mount;
        let last = MountTombstone { namespace: mount.namespace.id.clone(), path: mount.path.clone(), row: mounted.row.clone() };
        if !mounts.may_have_leases(&last)? {
            return Ok(());
        }
        let retired = self.add(|present, restored| {
            restored.put_json(keys::retired_mount(mount_id), &mounts.retired_row(present, mount.scope, &last, &mount.namespace)?);
            Ok(())
        });
        retired.await?;
        self.copy_folder(&KeyPrefix::new(Scope::Shared, format!("{mount_id}/")), copy_of_retired_row).await?;
        if !is_in_snapshot {
            self.copy_folder(&KeyPrefix::new(Scope::Local, format!("{mount_id}/")), RowKey::clone).await?;
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), EngineError> {
        let encoded = self.writer.rows(&std::mem::take(&mut self.rows));
        self.row_bytes = 0;
        self.store(&encoded).await
    }

    async fn store(&mut self, encoded: &[u8]) -> Result<(), EngineError> {
        for chunk in encoded.chunks(PIECE_BYTES) {
            self.snapshots
                .write(vec![Op::Put { key: upload_chunk_key(&self.name, self.chunks), value: Bytes::copy_from_slice(chunk) }])
                .await?;
            self.chunks += 1;
        }
        Ok(())
    }

    async fn finish(mut self) -> Result<(), EngineError> {
        self.flush().await?;
        let end = std::mem::take(&mut self.writer).end(&[]);
        self.store(&end).await
    }
}

/// The changes to a snapshot with the keys of this cluster.
pub(super) struct OverlayPlan {
    /// The keyring after the restore.
    pub keyring: Arc<Keyring>,
    /// The root key in force when the restore was planned.
    pub root: RootKey,
    /// Whether the present rows of the seal replace those of the snapshot.
    pub keeps_seal: bool,
}

impl Snapshots {
    /// Stores the overlay of `upload`. No row may change until the restore is applied.
    pub(super) async fn upload_overlay(&self, upload: &str, plan: &OverlayPlan, differences: &Differences) -> Result<(), EngineError> {
        let mut overlay = OverlayUpload::begin(self, upload, plan.keyring.clone()).await?;
        for key in &differences.dropped {
            overlay.push(key.clone(), Bytes::new()).await?;
        }
        overlay.copy(&differences.kept, RowKey::clone).await?;
        overlay.end_tokens(&differences.ended_tokens).await?;
        for mount_id in &differences.displaced_mounts {
            overlay.retire(mount_id, differences.former_mounts.contains(mount_id)).await?;
        }
        if plan.keeps_seal {
            overlay.keep_seal().await?;
        }
        overlay.finish().await
    }
}
