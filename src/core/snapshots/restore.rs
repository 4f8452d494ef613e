//! Restores a snapshot: stores its parts as rows and verifies them, and then one log entry replaces all shared and local rows.
//!
//! Nothing changes before that entry, so the operator can retry if this node fails earlier. Every node applies the entry, including nodes
//! that were unreachable.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use tokio::sync::RwLockWriteGuard;

use super::portable::{OverlayPlan, is_outdated};
use super::upload::drain;
use super::{SEALED_CONTEXT, Snapshots};
use crate::base::cluster_identity::ClusterIdentity;
use crate::base::{CommitError, NodeCheck, RESTORE_HOLD_WARNING, ROTATION_HOLD_WARNING, RootKey, UnsealedKeys, keys};
use coffer_barrier::{BarrierError, Keyring, Txn};
use coffer_crypto::entropy::random_uuid;
use coffer_pool::run_blocking;
use coffer_sdk::{ByteStream, ChunkStream, EngineError, Reply};
use coffer_snapshot as snapshot;
use coffer_snapshot::{SnapshotError, Summary};
use coffer_state_machine::{ApplyOutcome, Batch, Command, KeyTerm, KeyUse, Op, PrimaryState, ReplicationRole, Restore};
use coffer_storage::restore::{ChunkReader, PIECE_BYTES, upload_chunk_key, upload_chunks};
use coffer_types::limits::BATCH_OPS_MAX;
use coffer_types::release::upgraded_row;
use coffer_types::{KeyPrefix, Revision, RowKey, Scope, Timestamp};

/// How long this node waits until the snapshot is applied, and how often it checks.
const IN_PLACE_MAX: Duration = Duration::from_secs(3600);
const IN_PLACE_STEP: Duration = Duration::from_millis(100);

const NOTHING: &str = "the request has no snapshot as its body";
const WRONG_KEYS: &str = "could not verify hash file, possibly the snapshot is using a different set of unseal keys; use the snapshot-force API to \
                          bypass this check";
const CHANGED: &str =
    "the snapshot was changed after it was made, or its seal is damaged; use the snapshot-force API to restore it all the same";
const OTHER_SHARES: &str = "The unseal keys have changed since this snapshot was created. The keys from that time are valid again.";
const PRESENT_KEYS: &str = "The root key was replaced after this snapshot was created. The present root key and unseal keys stay valid.";
const ENDS_UPGRADE: &str = "the snapshot is of a cluster whose upgrade is finished, so the previous release could no longer start after this \
                            restore. Run `coffer operator finish-upgrade` first, or force the restore";
const UPGRADE_ENDED: &str = "The restore has finished the upgrade: the previous release can no longer start or join.";
const LOST_KEY: &str = "the snapshot has an earlier root key, and an encryption key that a restore or a failover has since removed from the \
                        set. Secondaries could not decrypt it: restore it in a cluster without replication";
const SEALED: &str = "The snapshot comes from a cluster with other keys. All nodes are sealed now: unseal them with the unseal keys of that \
                      cluster. The tokens of the snapshot are valid now, and the previous ones are deleted.";

const AUTO_UNSEALED: &str = "The snapshot comes from a cluster with other keys, which this cluster's seal has decrypted. All nodes unseal \
                             themselves again. The tokens and recovery keys of the snapshot are valid now, and the previous ones are deleted.";

/// Options of a restore.
#[derive(Clone, Copy, Debug)]
pub struct RestoreOptions {
    /// Accepts a snapshot with other keys, the loss of rotated credentials, and the end of an upgrade.
    pub is_forced: bool,
    /// Leaves the cluster held.
    pub is_held: bool,
}

/// Contents of a verified snapshot.
struct SnapshotContents {
    summary: Summary,
    keyring: Bytes,
    root_key: Bytes,
    former_keys: Option<Bytes>,
    auto_seal: Option<Bytes>,
    /// Whether it was saved after the upgrade to this release was finished.
    is_upgraded: bool,
    /// See [`OverlayPlan`].
    outdated: Vec<RowKey>,
    lease_counts: Vec<RowKey>,
    mounts: Vec<(RowKey, Bytes)>,
}

impl SnapshotContents {
    /// Checks that the holder of `root` has created the snapshot as it is.
    fn check_unchanged(&self, root: &RootKey) -> Result<(), EngineError> {
        let digest = root.cipher.decrypt(SEALED_CONTEXT, &self.summary.sealed);
        let is_unchanged = digest.is_ok_and(|digest| digest.expose()[..] == self.summary.digest);
        if is_unchanged { Ok(()) } else { Err(EngineError::invalid(CHANGED)) }
    }
}

/// Rows to write with it, and warnings.
struct Plan {
    ops: Vec<Op>,
    uses: Vec<KeyUse>,
    warnings: Vec<String>,
    overlay: Option<OverlayPlan>,
}

impl Plan {
    fn hold(&mut self, key: RowKey, warning: &str, now: Timestamp) {
        self.ops.retain(|op| *op.key() != key);
        self.ops.push(Op::Put { key, value: Bytes::copy_from_slice(&now.0.to_be_bytes()) });
        self.warnings.push(warning.to_owned());
    }
}

fn unavailable(error: &dyn std::fmt::Display) -> EngineError {
    EngineError::Unavailable(error.to_string())
}

impl Snapshots {
    /// Receives `upload` and replaces everything shared and local with it. Unless `is_forced`, the current root key must decrypt the
    /// snapshot's keyring, or the configured unsealer its auto-unseal key.
    ///
    /// # Errors
    /// With a text for the operator. Nothing was changed, unless the text says that the outcome is unknown.
    pub async fn restore(
        &self,
        upload: Option<&ByteStream>,
        RestoreOptions { is_forced, is_held }: RestoreOptions,
    ) -> Result<Reply, EngineError> {
        match self.ctx.store.role() {
            ReplicationRole::Secondary { .. } => {
                return Err(EngineError::invalid("this cluster is a replication secondary: restore the snapshot on its primary"));
            }
            ReplicationRole::Primary { state: PrimaryState::Fenced(by), .. } => {
                return Err(EngineError::Invalid(format!(
                    "this primary was replaced: generation {by} took over, restore the snapshot there"
                )));
            }
            ReplicationRole::Primary { state: PrimaryState::Demoting, .. } => {
                return Err(EngineError::invalid("this primary is being demoted: restore the snapshot on the next primary"));
            }
            ReplicationRole::Primary { .. } | ReplicationRole::Alone => {}
        }
        let one = self.restoring.try_lock();
        let _one = one.map_err(|_| EngineError::Unavailable("another snapshot is being restored, try again later".to_owned()))?;
        self.clear().await?;
        let id = random_uuid(self.ctx.entropy.as_ref());
        tracing::warn!(upload = id, "receiving a snapshot");
        let prepare = async {
            self.receive(&id, upload).await?;
            let mut plan = self.plan(&id, is_forced).await?;
            if is_held {
                plan.hold(keys::restore_hold(), RESTORE_HOLD_WARNING, self.ctx.now());
            } else if plan.overlay.is_none() {
                plan.hold(keys::rotation_hold(), ROTATION_HOLD_WARNING, self.ctx.now());
            }
            let freeze_guard = self.keep_present_rows(&id, &mut plan, is_forced).await?;
            Ok((plan, freeze_guard))
        };
        let (plan, _freeze_guard) = match prepare.await {
            Ok(prepared) => prepared,
            Err(error) => {
                if let Err(left) = self.clear().await {
                    tracing::warn!(error = %left, "failed to remove parts of a rejected snapshot, the next restore removes them");
                }
                return Err(error);
            }
        };
        let warnings = plan.warnings.clone();
        self.put_in_place(&id, plan).await?;
        tracing::warn!(upload = id, "restored a snapshot");
        Ok(Reply { warnings, ..Reply::empty() })
    }

    /// Uploads the overlay. Its rows don't change until the guards are dropped.
    async fn keep_present_rows(&self, id: &str, plan: &mut Plan, is_forced: bool) -> Result<Vec<RwLockWriteGuard<'_, ()>>, EngineError> {
        let Some(overlay) = plan.overlay.take() else { return Ok(Vec::new()) };
        let rotation_guard = self.ctx.rotations.write().await;
        if self.ctx.keys().map_err(|sealed| unavailable(&sealed))?.root != overlay.root {
            return Err(unavailable(&"the root key was replaced during the upload, and nothing has changed: restore the snapshot again"));
        }
        let credentials = self.newer_credentials(id, &overlay.keyring).await?;
        if !is_forced {
            credentials.check_none_dropped()?;
        }
        plan.warnings.extend(credentials.warning());
        plan.warnings.extend(self.warn_of_ended_tokens(id, &overlay).await?);
        let portable_guard = self.ctx.freeze_portable_rows().await;
        self.upload_overlay(id, overlay, credentials.rows).await?;
        Ok(vec![rotation_guard, portable_guard])
    }

    /// Removes all stored parts.
    pub(super) async fn clear(&self) -> Result<(), EngineError> {
        loop {
            let paths = self.ctx.store.reader().list(&upload_chunks(), None, BATCH_OPS_MAX).map_err(BarrierError::from)?;
            if paths.is_empty() {
                return Ok(());
            }
            let ops = paths.into_iter().map(|path| Op::Delete { key: RowKey::node(path) }).collect();
            self.write(ops).await?;
        }
    }

    pub(super) async fn write(&self, ops: Vec<Op>) -> Result<(), EngineError> {
        let batch = Batch { ops, at: self.ctx.now(), ..Batch::default() };
        match self.ctx.raft.propose(&Command::Write(batch)).await {
            Ok(ApplyOutcome::Committed(_)) => Ok(()),
            Ok(ApplyOutcome::Refused(refusal)) => Err(unavailable(&refusal)),
            Ok(ApplyOutcome::Conflict(_)) => Err(EngineError::Internal("a write without preconditions had a conflict".to_owned())),
            // Don't return an error that the client would retry on the next leader, because the body can't be read again.
            Err(error) => Err(EngineError::Unavailable(format!("the snapshot was not received, and nothing has changed: {error}"))),
        }
    }

    async fn receive(&self, id: &str, upload: Option<&ByteStream>) -> Result<(), EngineError> {
        let mut parts = upload.and_then(ByteStream::take).ok_or_else(|| EngineError::invalid(NOTHING))?;
        let received = self.receive_parts(id, &mut parts).await;
        if received.is_err() {
            drain(&mut parts).await;
        }
        received
    }

    async fn receive_parts(&self, id: &str, parts: &mut ChunkStream) -> Result<(), EngineError> {
        let (mut gathered, mut number) = (BytesMut::new(), 0);
        loop {
            let part = parts.next().await.transpose();
            let part = part.map_err(|error| EngineError::Invalid(format!("the snapshot was not received completely: {error}")))?;
            let is_last = part.is_none();
            gathered.extend_from_slice(&part.unwrap_or_default());
            while gathered.len() >= PIECE_BYTES || is_last && !gathered.is_empty() {
                let value = gathered.split_to(gathered.len().min(PIECE_BYTES)).freeze();
                if number == 0 {
                    refuse_foreign(&value)?;
                }
                self.write(vec![Op::Put { key: upload_chunk_key(id, number), value }]).await?;
                number += 1;
            }
            if is_last {
                return if number == 0 { Err(EngineError::invalid(NOTHING)) } else { Ok(()) };
            }
        }
    }

    /// Reads all parts, and determines the rows to write with them.
    async fn plan(&self, id: &str, is_forced: bool) -> Result<Plan, EngineError> {
        let uploaded = ChunkReader::new(self.ctx.store.reader(), id);
        let found = run_blocking(move || look_through(uploaded)).await.map_err(|error| EngineError::Internal(error.to_string()))??;
        let mut plan = self.plan_keys(&found, is_forced).await?;
        if found.is_upgraded && !self.ctx.is_upgraded()? {
            if !is_forced {
                return Err(EngineError::invalid(ENDS_UPGRADE));
            }
            self.ctx.require_all_nodes(NodeCheck::Upgraded).await?;
            plan.warnings.push(UPGRADE_ENDED.to_owned());
        }
        Ok(plan)
    }

    async fn plan_keys(&self, found: &SnapshotContents, is_forced: bool) -> Result<Plan, EngineError> {
        let held = self.ctx.keys().map_err(|sealed| unavailable(&sealed))?;
        if let Ok((root, keyring)) = held.root.open_keyring(&found.keyring) {
            if !is_forced {
                found.check_unchanged(&root)?;
            }
            return self.plan_for_same_keys(&held, &root, &keyring, found);
        }
        match self.root_key_by_unsealer(found).await {
            Some(root) => self.plan_for_same_unsealer(&root, found, is_forced).await,
            None if is_forced => self.plan_for_other_keys(found),
            None => Err(EngineError::invalid(WRONG_KEYS)),
        }
    }

    /// Returns the root key of the snapshot, if the configured unsealer decrypts it.
    async fn root_key_by_unsealer(&self, found: &SnapshotContents) -> Option<RootKey> {
        let row = found.auto_seal.as_ref().filter(|_| self.seals.current.is_auto())?;
        let opened = self.seals.open_snapshot(row, &found.keyring).await;
        opened.inspect_err(|reason| tracing::warn!(reason, "the seal of this cluster does not open the snapshot")).ok()
    }

    /// Like [`Self::plan_for_other_keys`], and adds the rows with which the nodes unseal themselves.
    async fn plan_for_same_unsealer(&self, root: &RootKey, found: &SnapshotContents, is_forced: bool) -> Result<Plan, EngineError> {
        if !is_forced {
            found.check_unchanged(root)?;
        }
        let keyring = Keyring::decrypt(&root.cipher, &found.keyring);
        let keyring = keyring.map_err(|error| EngineError::Invalid(format!("the snapshot's keyring cannot be read: {error}")))?;
        let mut plan = self.plan_for_other_keys(found)?;
        let mut txn = Txn::new(self.ctx.store.reader(), Arc::new(keyring), self.ctx.entropy.clone());
        self.seals.write_auto_seal(&self.ctx, &mut txn, root).await.map_err(EngineError::Unavailable)?;
        plan.ops.extend(txn.into_batch(self.ctx.now()).ops);
        Ok(Plan { warnings: vec![AUTO_UNSEALED.to_owned()], ..plan })
    }

    /// Keeps the cluster's own rows, and the keys that encrypt them. `root` and `keyring` are those of the snapshot. If they are of an
    /// earlier epoch, a stolen site may have them, so the cluster keeps its present seal.
    fn plan_for_same_keys(
        &self,
        held: &UnsealedKeys,
        root: &RootKey,
        keyring: &Keyring,
        found: &SnapshotContents,
    ) -> Result<Plan, EngineError> {
        let keeps_seal = *root != held.root;
        if keeps_seal && self.ctx.store.role().is_primary() && !held.keyring.contains(keyring) {
            return Err(EngineError::invalid(LOST_KEY));
        }
        let damaged =
            |error: coffer_barrier::KeyringError| EngineError::Invalid(format!("the snapshot's former keys cannot be read: {error}"));
        let restored = match &found.former_keys {
            Some(former) => root.add_former_keys(keyring, former).map_err(damaged)?,
            None => keyring.clone(),
        };
        let all = held.keyring.with_former_keys_of(&restored);
        let former_keys = held.former_keys_row(&all, self.ctx.entropy.as_ref());
        let before = self.ctx.store.get(&keys::root_key()).map_err(BarrierError::from)?;
        let is_rekeyed = before.is_none_or(|stored| stored.value != found.root_key);
        let warning = if keeps_seal { Some(PRESENT_KEYS) } else { is_rekeyed.then_some(OTHER_SHARES) };
        let counted = self.ctx.store.key_uses();
        let uses = uses_of(&found.summary).map(|used| KeyUse { values: used.values.max(counted.of(used.term)), ..used });
        Ok(Plan {
            ops: vec![Op::Put { key: keys::former_keys(), value: former_keys.into() }],
            uses: uses.collect(),
            warnings: Vec::from_iter(warning.map(str::to_owned)),
            overlay: Some(OverlayPlan {
                keyring: if keeps_seal { all } else { restored },
                root: held.root.clone(),
                keeps_seal,
                outdated: found.outdated.clone(),
                lease_counts: found.lease_counts.clone(),
                mounts: found.mounts.clone(),
            }),
        })
    }

    /// Removes the cluster's own rows, which can no longer be decrypted. The first active node creates them again (`node::authority`).
    fn plan_for_other_keys(&self, found: &SnapshotContents) -> Result<Plan, EngineError> {
        if self.ctx.store.role().is_primary() {
            let text = "this cluster is a replication primary, and the snapshot has other keys than its secondaries: disable replication first \
                        (sys/replication/performance/primary/disable)";
            return Err(EngineError::invalid(text));
        }
        if self.ctx.store.dr_role().is_primary() {
            let text = "this cluster is a DR primary, and the snapshot has other keys than its DR secondaries: disable DR replication first \
                        (sys/replication/dr/primary/disable)";
            return Err(EngineError::invalid(text));
        }
        if !self.ctx.store.reader().list(&keys::diverged(), None, 1).map_err(BarrierError::from)?.is_empty() {
            let text = "this cluster has diverged writes, which could no longer be decrypted: hand them over, or export and discard them, first \
                        (sys/replication/performance/divergence)";
            return Err(EngineError::invalid(text));
        }
        let own = self.ctx.store.reader().list(&KeyPrefix::new(Scope::Node, ""), None, usize::MAX).map_err(BarrierError::from)?;
        let own = own.into_iter().map(RowKey::node).filter(|key| !upload_chunks().contains(key));
        let mut ops: Vec<Op> = own.map(|key| Op::Delete { key }).collect();
        if let Some(cluster) = ClusterIdentity::of(&self.ctx) {
            ops.push(Op::Put { key: keys::cluster_identity_plaintext(), value: Bytes::copy_from_slice(cluster.row().expose()) });
        }
        if found.outdated.iter().any(|key| keys::split_lease(&key.path).is_some()) {
            ops.push(Op::Put { key: keys::foreign_restore(), value: Bytes::copy_from_slice(&self.ctx.now().0.to_be_bytes()) });
        }
        if let Some(former) = &found.former_keys {
            ops.push(Op::Put { key: keys::former_keys(), value: former.clone() });
        }
        Ok(Plan { ops, uses: uses_of(&found.summary).collect(), warnings: vec![SEALED.to_owned()], overlay: None })
    }

    async fn put_in_place(&self, id: &str, plan: Plan) -> Result<(), EngineError> {
        let before = self.seal_written()?;
        let restore = Restore { upload: id.to_owned(), ops: plan.ops, uses: plan.uses, at: self.ctx.now() };
        match self.ctx.raft.propose(&Command::Restore(restore)).await {
            Ok(ApplyOutcome::Committed(_)) => Ok(()),
            Ok(ApplyOutcome::Refused(refusal)) => Err(unavailable(&refusal)),
            Ok(ApplyOutcome::Conflict(_)) => Err(EngineError::Internal("a restore had a conflict".to_owned())),
            // A large snapshot takes longer than the time limit of a write.
            Err(CommitError::Unknown) => self.is_in_place(id, before).await,
            Err(error) => Err(EngineError::Unavailable(format!("the snapshot was not restored, and nothing has changed: {error}"))),
        }
    }

    /// Returns the revision of the seal configuration, which changes when a snapshot is restored.
    fn seal_written(&self) -> Result<Option<Revision>, EngineError> {
        let stored = self.ctx.store.get(&keys::seal_config()).map_err(BarrierError::from)?;
        Ok(stored.map(|stored| stored.revision))
    }

    /// Waits until the parts are gone: either the seal has changed since `before`, or the next active node has removed them.
    async fn is_in_place(&self, id: &str, before: Option<Revision>) -> Result<(), EngineError> {
        let decided = async {
            while !matches!(self.ctx.store.get(&upload_chunk_key(id, 0)), Ok(None)) {
                tokio::time::sleep(IN_PLACE_STEP).await;
            }
        };
        let unknown = "the outcome of the restore is unknown: check the data, and restore the snapshot again if necessary";
        tokio::time::timeout(IN_PLACE_MAX, decided).await.map_err(|_| EngineError::AsFailure(unknown.to_owned()))?;
        if self.seal_written()? == before {
            let text = "the active node changed before the snapshot was restored, and nothing has changed: restore it again";
            return Err(EngineError::Unavailable(text.to_owned()));
        }
        Ok(())
    }
}

fn uses_of(summary: &Summary) -> impl Iterator<Item = KeyUse> {
    summary.meta.key_uses.iter().map(|(term, values)| KeyUse { term: KeyTerm(*term), values: *values })
}

/// Checks the beginning of an upload, before a file of another kind is sent to all nodes.
fn refuse_foreign(beginning: &[u8]) -> Result<(), EngineError> {
    match snapshot::read(beginning, |_| Ok::<(), SnapshotError>(())) {
        Err(error @ (SnapshotError::Foreign | SnapshotError::OfVault | SnapshotError::Newer(_))) => {
            Err(EngineError::Invalid(error.to_string()))
        }
        Ok(_) | Err(SnapshotError::Damaged(_) | SnapshotError::Unreadable(_)) => Ok(()),
    }
}

fn look_through(uploaded: ChunkReader) -> Result<SnapshotContents, EngineError> {
    let (mut keyring, mut root_key, mut seal_config, mut former_keys, mut auto_seal) = (None, None, None, None, None);
    let (mut outdated, mut lease_counts, mut mounts) = (Vec::new(), Vec::new(), Vec::new());
    let mut upgraded = None;
    let mount_table = keys::all_mounts(Scope::Shared);
    let initial_counts = keys::leases_before("").path;
    let summary = snapshot::read(uploaded, |row| {
        if is_outdated(&row.key) {
            outdated.push(row.key.clone());
        } else if row.key.path.starts_with(&*initial_counts) {
            lease_counts.push(row.key.clone());
        } else if row.key.scope == Scope::Shared && row.key.path.starts_with(&*mount_table.path) {
            mounts.push((row.key.clone(), row.value.clone()));
        }
        for (key, found) in [
            (keys::keyring(), &mut keyring),
            (keys::root_key(), &mut root_key),
            (keys::seal_config(), &mut seal_config),
            (keys::former_keys(), &mut former_keys),
            (keys::auto_seal(), &mut auto_seal),
            (upgraded_row(), &mut upgraded),
        ] {
            if row.key == key {
                *found = Some(row.value.clone());
            }
        }
        Ok::<(), SnapshotError>(())
    });
    let summary = summary.map_err(|error| EngineError::Invalid(error.to_string()))?;
    match (keyring, root_key, seal_config) {
        (Some(keyring), Some(root_key), Some(_)) => Ok(SnapshotContents {
            summary,
            keyring,
            root_key,
            former_keys,
            auto_seal,
            is_upgraded: upgraded.is_some(),
            outdated,
            lease_counts,
            mounts,
        }),
        _ => Err(EngineError::invalid("the snapshot has no keyring, so its data could never be decrypted")),
    }
}
