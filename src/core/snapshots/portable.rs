//! A restore keeps the present portable rows. Those of the snapshot would revive revoked tokens at all sites, shorten renewed leases, and
//! lack the leases that were issued since. It also keeps the schedules of the set's snapshots, so that backups continue, and
//! never brings back the keys of a stolen site.

use bytes::Bytes;

use super::Snapshots;
use crate::base::{RootKey, keys, portable};
use crate::jobs::PagedScan;
use crate::node::seal::{RekeyTarget, ShareBackup};
use coffer_barrier::{BarrierError, Keyring, PORTABLE_ROWS, encrypt_value};
use coffer_sdk::EngineError;
use coffer_snapshot::{SnapshotMetadata, SnapshotRow, Writer};
use coffer_state_machine::Op;
use coffer_storage::restore::{PIECE_BYTES, overlay_of, upload_chunk_key};
use coffer_types::release::upgraded_row;
use coffer_types::{KeyPrefix, RowKey, Scope};

/// Reports whether the present state replaces this row of a snapshot.
pub(super) fn is_outdated(key: &RowKey) -> bool {
    let is_portable = key.scope == Scope::Shared && (portable::id_of_row(&key.path).is_some() || *key == keys::shared_batch_token_key());
    is_portable || keys::set_snapshots().contains(key) || keys::exposure().contains(key)
}

/// Uploads an overlay in chunks.
struct OverlayUpload<'a> {
    snapshots: &'a Snapshots,
    name: String,
    writer: Writer,
    rows: Vec<SnapshotRow>,
    row_bytes: usize,
    chunks: u32,
}

impl<'a> OverlayUpload<'a> {
    async fn begin(snapshots: &'a Snapshots, upload: &str) -> Result<Self, EngineError> {
        let (writer, head) = Writer::begin(SnapshotMetadata::default());
        let mut overlay = Self { snapshots, name: overlay_of(upload), writer, rows: Vec::new(), row_bytes: 0, chunks: 0 };
        overlay.store(&head).await?;
        Ok(overlay)
    }

    async fn push(&mut self, key: RowKey, value: Bytes) -> Result<(), EngineError> {
        self.row_bytes += key.path.len() + value.len();
        self.rows.push(SnapshotRow { key, value });
        if self.row_bytes >= PIECE_BYTES { self.flush().await } else { Ok(()) }
    }

    /// Adds the present values of `keys`, encrypted with `keyring`.
    async fn keep(&mut self, keys: Vec<RowKey>, keyring: &Keyring) -> Result<(), EngineError> {
        let ctx = &self.snapshots.ctx;
        let mut txn = ctx.begin().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        for key in keys {
            let Some(plaintext) = txn.get(&key)? else { continue };
            let value = encrypt_value(keyring, ctx.entropy.as_ref(), &key, plaintext.expose());
            self.push(key, value).await?;
        }
        Ok(())
    }

    async fn keep_seal(&mut self, keyring: &Keyring) -> Result<(), EngineError> {
        let reader = self.snapshots.ctx.store.reader();
        for key in [keys::seal_config(), keys::root_key(), keys::keyring()] {
            let stored = reader.get(&key).map_err(BarrierError::from)?;
            self.push(key, stored.ok_or_else(|| EngineError::Internal("a row of the seal is missing".to_owned()))?.value).await?;
        }
        let backups = [RekeyTarget::Barrier, RekeyTarget::Recovery].map(ShareBackup::row_key);
        for key in backups.clone() {
            self.push(key, Bytes::new()).await?;
        }
        self.keep([keys::join_key()].into_iter().chain(backups).collect(), keyring).await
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
    pub keyring: Keyring,
    /// The root key in force when the restore was planned.
    pub root: RootKey,
    /// Whether the present rows of the seal replace those of the snapshot.
    pub keeps_seal: bool,
    /// See [`is_outdated`].
    pub outdated: Vec<RowKey>,
    /// Rows with the initial counts of lease count quotas. Without them, the leases are counted again.
    pub lease_counts: Vec<RowKey>,
    /// The snapshot's shared mount table.
    pub mounts: Vec<(RowKey, Bytes)>,
}

impl Snapshots {
    /// Stores the overlay of `upload`, if it needs one. Portable rows must not change until the restore is applied.
    pub(super) async fn upload_overlay(&self, upload: &str, plan: OverlayPlan, credentials: Vec<RowKey>) -> Result<(), EngineError> {
        let mut folders = self.ctx.portable_folders()?;
        folders.extend(
            [PORTABLE_ROWS, &keys::shared_batch_token_key().path, &upgraded_row().path].map(|path| KeyPrefix::new(Scope::Shared, path)),
        );
        folders.extend([keys::set_snapshots(), keys::exposure()]);
        folders.retain(|folder| !matches!(self.ctx.has_rows(folder), Ok(false)));
        if folders.is_empty() && plan.outdated.is_empty() && credentials.is_empty() && !plan.keeps_seal {
            return Ok(());
        }
        let mut overlay = OverlayUpload::begin(self, upload).await?;
        for key in plan.outdated.into_iter().chain(plan.lease_counts) {
            overlay.push(key, Bytes::new()).await?;
        }
        for folder in &folders {
            let mut scan = PagedScan::new(&self.ctx, folder);
            while let Some(page) = scan.next_page().await? {
                overlay.keep(page, &plan.keyring).await?;
            }
        }
        if plan.keeps_seal {
            overlay.keep_seal(&plan.keyring).await?;
        }
        overlay.keep(credentials, &plan.keyring).await?;
        overlay.finish().await
    }
}
