//! Restores a snapshot: stores its parts as rows and verifies them, and then one log entry replaces all shared and local rows.
//!
//! Nothing changes before that entry, so the operator can retry if this node fails earlier. Every node applies the entry, including nodes
//! that were unreachable.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::StreamExt;

use super::overlay::OverlayPlan;
use super::upload::drain;
use super::{SEALED_CONTEXT, Snapshots};
use crate::base::cluster_identity::ClusterIdentity;
use crate::base::{
    CommitError, EXPIRY_HOLD_WARNING, NodeCheck, RESTORE_HOLD_WARNING, ROTATION_HOLD_WARNING, RootKey, UnsealedKeys, WriteError, keys,
    stored_time,
};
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

const OTHER_CLUSTER: &str = "The snapshot has this cluster's keys, but another cluster has saved it. Its tokens are valid now, and the \
                             previous ones are deleted.";
const EXACT: &str = "Tokens, secret IDs and certificates that were revoked since the snapshot are valid again, and newer leases are \
                     forgotten.";

/// Work in external systems that a restored cluster postpones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreHold {
    /// After another cluster's snapshot: scheduled rotations, and the expiry of its leases.
    Default,
    /// After another cluster's snapshot: scheduled rotations.
    Rotations,
    /// All revocations and rotations, after any snapshot.
    All,
}

/// Options of a restore.
#[derive(Clone, Debug)]
pub struct RestoreOptions {
    /// Accepts a snapshot with other keys, the loss of rotated credentials, and the end of an upgrade.
    pub is_forced: bool,
    /// Brings back what was revoked since, and forgets newer leases.
    pub is_exact: bool,
    /// Saves no safety snapshot.
    pub skips_snapshot: bool,
    /// The hold afterwards.
    pub hold: RestoreHold,
    /// Key of the token that stays valid.
    pub caller_token: Option<String>,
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
    has_portable_leases: bool,
    /// Whether it has local leases of secrets.
    has_local_leases: bool,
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
    /// `None` for a snapshot with other keys.
    overlay: Option<OverlayPlan>,
}

impl Plan {
    fn put_time(&mut self, key: RowKey, time: Timestamp) {
        self.ops.retain(|op| *op.key() != key);
        self.ops.push(Op::Put { key, value: Bytes::copy_from_slice(&time.0.to_be_bytes()) });
    }

    fn hold(&mut self, hold: RestoreHold, is_foreign: bool, found: &SnapshotContents, now: Timestamp) {
        let (rows, warning) = match hold {
            RestoreHold::All => (vec![keys::restore_hold()], RESTORE_HOLD_WARNING),
            _ if !is_foreign => return,
            RestoreHold::Default if found.has_local_leases => (vec![keys::rotation_hold(), keys::expiry_hold()], EXPIRY_HOLD_WARNING),
            RestoreHold::Default | RestoreHold::Rotations => (vec![keys::rotation_hold()], ROTATION_HOLD_WARNING),
        };
        rows.into_iter().for_each(|row| self.put_time(row, now));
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
    pub async fn restore(&self, upload: Option<&ByteStream>, options: RestoreOptions) -> Result<Reply, EngineError> {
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
        let (plan, reply, _guards) = match self.prepare(&id, upload, options).await {
            Ok(prepared) => prepared,
            Err(error) => {
                if let Err(left) = self.clear().await {
                    tracing::warn!(error = %left, "failed to remove parts of a rejected snapshot, the next restore removes them");
                }
                return Err(error);
            }
        };
        self.put_in_place(&id, plan).await?;
        tracing::warn!(upload = id, "restored a snapshot");
        Ok(reply)
    }

    /// Does all that precedes the entry of the restore. No row changes until the returned guards are dropped.
    async fn prepare(
        &self,
        id: &str,
        upload: Option<&ByteStream>,
        mut options: RestoreOptions,
    ) -> Result<(Plan, Reply, impl Sized), EngineError> {
        self.receive(id, upload).await?;
        let uploaded = ChunkReader::new(self.ctx.store.reader(), id);
        let found = run_blocking(move || look_through(uploaded)).await.map_err(|error| EngineError::Internal(error.to_string()))??;
        let mut plan = self.plan(&found, options.is_forced).await?;
        let saved_at = Timestamp::parse_rfc3339(&found.summary.meta.created).unwrap_or_default();
        let is_foreign = plan.overlay.is_none() || self.is_of_other_cluster(&found.summary, saved_at)?;
        if plan.overlay.is_some() {
            plan.warnings.extend(if is_foreign { Some(OTHER_CLUSTER) } else { options.is_exact.then_some(EXACT) }.map(str::to_owned));
        }
        if is_foreign {
            options.is_exact = true;
            plan.put_time(keys::restored_origin(), saved_at);
            if found.has_portable_leases {
                plan.put_time(keys::foreign_restore(), self.ctx.now());
            }
        }
        plan.hold(options.hold, is_foreign, &found, self.ctx.now());

        // Writers of portable rows wait for their lock, so that applications get no error during a short restore.
        let guards = (self.ctx.rotations.write().await, self.ctx.freeze_portable_rows().await, self.close().await?);
        let mut reply = Reply::empty();
        if let Some(overlay) = &plan.overlay {
            let (report, warnings) = self.keep_present_rows(id, overlay, &options).await?;
            plan.warnings.extend(warnings.into_iter().chain(report.warnings()));
            reply = Reply::json(report.counts());
        }
        if !options.skips_snapshot {
            plan.warnings.extend(self.save_before_restore(plan.overlay.is_some()).await?);
        }
        reply.warnings = std::mem::take(&mut plan.warnings);
        Ok((plan, reply, guards))
    }

    /// Reports whether a snapshot with this cluster's keys is no earlier state of it: a copy gets a later backup of its original.
    fn is_of_other_cluster(&self, summary: &Summary, saved_at: Timestamp) -> Result<bool, EngineError> {
        let (store, cluster_id) = (&self.ctx.store, &summary.meta.cluster_id);
        let is_own = cluster_id.is_empty() || ClusterIdentity::of(&self.ctx).is_some_and(|own| own.id == *cluster_id);
        let is_replicated = store.role().set().is_some() || store.dr_role().set().is_some();
        let origin = stored_time(&mut self.ctx.begin().map_err(WriteError::from)?, &keys::restored_origin())?;
        Ok(!is_own && !is_replicated && origin.is_none_or(|origin| saved_at > origin))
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

    /// Determines the rows to write with a snapshot.
    async fn plan(&self, found: &SnapshotContents, is_forced: bool) -> Result<Plan, EngineError> {
        let mut plan = self.plan_keys(found, is_forced).await?;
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
            overlay: Some(OverlayPlan { keyring: Arc::new(if keeps_seal { all } else { restored }), root: held.root.clone(), keeps_seal }),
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
    let (mut upgraded, mut has_portable_leases, mut has_local_leases) = (None, false, false);
    let portable_leases = keys::leases(Scope::Shared, "");
    let local_leases = [keys::leases_by_token(Scope::Local), keys::local_leases_of_portable_tokens()];
    let summary = snapshot::read(uploaded, |row| {
        has_portable_leases |= portable_leases.contains(&row.key);
        has_local_leases |= local_leases.iter().any(|index| index.contains(&row.key));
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
            has_portable_leases,
            has_local_leases,
        }),
        _ => Err(EngineError::invalid("the snapshot has no keyring, so its data could never be decrypted")),
    }
}
