//! Applies a log entry: `(state, index, command) → writes`, without side effects. Optimistic concurrency: a batch whose preconditions no
//! longer hold is a conflict and writes nothing.
//!
//! This module alone guarantees the safety of one-way replication: a performance secondary never writes a shared key itself, and never
//! applies records out of order, with a gap, or from an earlier generation.
//!
//! Not here: where rows are stored (`storage`), who may request what (`core`).

mod dr;

use std::collections::BTreeMap;

use super::{
    Batch, Ciphertext, Command, KeyUse, KeyUses, Op, PageId, PageSum, Precondition, ReplicationRole, Restore, SyncState, WalPositions,
    codec, decode_lease_count, encode_lease_count, item_hash, lease_count, lease_counts, page_of,
};
use coffer_types::{Generation, Index, Position, Revision, RowKey, Scope, SetId, Timestamp, WalIndex};

/// A row as it is stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredRow {
    /// The entry that last wrote it.
    pub revision: Revision,
    /// The encrypted value.
    pub value: Ciphertext,
}

/// The state, as far as [`apply`] reads it.
pub trait StateReader {
    /// A read error. The caller must end the process: a node that skips an entry diverges from the others permanently.
    type Error;
    /// The role of this cluster.
    fn role(&self) -> ReplicationRole;
    /// The role of this cluster in disaster recovery replication.
    fn dr_role(&self) -> ReplicationRole;
    /// The current positions of its logs.
    fn positions(&self) -> WalPositions;
    /// Number of values that its keys have encrypted.
    fn key_uses(&self) -> KeyUses;
    /// The row at `key`.
    ///
    /// # Errors
    /// If the state cannot be read.
    fn stored(&self, key: &RowKey) -> Result<Option<StoredRow>, Self::Error>;
    /// The hash of a page of the tree over `scope`.
    fn page(&self, scope: Scope, page: PageId) -> PageSum;
}

/// The result of applying an entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ApplyOutcome {
    /// Applied completely. Contains the new positions.
    Committed(WalPositions),
    /// Not applied: this key has changed since the request read it. The handler may run again.
    Conflict(RowKey),
    /// Not applied. The same entry would always be rejected.
    Refused(RejectReason),
}

/// The reason why an entry was rejected.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RejectReason {
    /// The role does not allow this cluster to write the key.
    #[error("cannot write to readonly storage")]
    ReadOnlyScope(RowKey),
    /// Another cluster of the set was promoted.
    #[error("this primary was replaced: generation {0} took over")]
    Fenced(Generation),
    /// The records do not continue from this cluster's position.
    #[error("records do not continue from this cluster's WAL position")]
    OutOfOrder,
    /// The records come from a replaced primary.
    #[error("the records come from a replaced primary: its generation is {theirs}, this cluster's is {ours}")]
    OldGeneration {
        /// The sender's generation.
        theirs: Generation,
        /// The latest generation that this cluster has accepted.
        ours: Generation,
    },
    /// The promotion would not begin a later generation.
    #[error("a promotion must use a later generation than {ours}, not {theirs}: try again")]
    StaleGeneration {
        /// The generation that it would begin.
        theirs: Generation,
        /// The latest generation that this cluster has accepted.
        ours: Generation,
    },
    /// The command applies to secondaries only, and this cluster is none.
    #[error("this cluster is not a replication secondary")]
    NotSecondary,
    /// A secondary cannot restore a snapshot: it would be made equal to its primary again.
    #[error("this cluster is a replication secondary: restore the snapshot on its primary")]
    RestoreOnSecondary,
    /// The uploaded snapshot is missing or incomplete.
    #[error("the uploaded snapshot is missing or damaged")]
    BadSnapshot,
    /// A DR secondary is changed by its primary only.
    #[error("this cluster is a DR secondary: it accepts no writes until it is promoted")]
    DrSecondary,
    /// Invalid record, or a record with a key that is not shared.
    #[error("the record is invalid, or contains rows that are not shared")]
    BadRecord,
}

/// One row to write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RowWrite {
    /// The row's key.
    pub key: RowKey,
    /// The new value; `None` deletes the row.
    pub value: Option<Ciphertext>,
    /// Whether the row existed before. Always false for a node's own rows: no page covers them, so they are not read.
    pub existed: bool,
    /// The page of the Merkle tree that covers the row; `None` for a node's own rows.
    pub page: Option<PageId>,
}

/// The changes by one entry. Stored in one atomic write, with the entry's index.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AppliedEntry {
    /// Index of the entry. Becomes the revision of its rows.
    pub at: Index,
    /// First, delete all shared and local rows, pages and records.
    pub wipe: bool,
    /// Then write these rows, in order.
    pub rows: Vec<RowWrite>,
    /// The changed pages of the trees.
    pub pages: BTreeMap<(Scope, PageId), PageSum>,
    /// Delete the records that are kept for secondaries: they do not lead to the new position. Later ones continue from this position.
    pub forget_records: Option<Position>,
    /// Encoded records to keep for secondaries.
    pub records: Vec<(WalIndex, bytes::Bytes)>,
    /// Delete the records that are kept for DR secondaries. Later ones continue from this position.
    pub forget_dr_records: Option<Position>,
    /// Encoded records of the DR log, each with the position after it.
    pub dr_records: Vec<(Position, bytes::Bytes)>,
    /// The new positions.
    pub positions: WalPositions,
    /// The new number of values that the keys have encrypted.
    pub key_uses: KeyUses,
    /// The new role, if it changed.
    pub role: Option<ReplicationRole>,
    /// The new role in disaster recovery replication, if it changed.
    pub dr_role: Option<ReplicationRole>,
    /// The result. Unless it is `Committed`, no other field contains a change.
    pub outcome: ApplyOutcome,
}

/// Applies `command`. The same view, index and command have the same result on every node and in every version.
///
/// # Errors
/// Only if the view cannot be read.
pub fn apply<V: StateReader>(view: &V, at: Index, command: &Command) -> Result<AppliedEntry, V::Error> {
    let mut change = Change::new(view, at);
    let dr_role = view.dr_role();
    if let Err(refusal) = dr::check(&dr_role, command) {
        return Ok(refused(view, at, refusal));
    }
    let verdict = match command {
        Command::Write(batch) => change.write(batch)?,
        Command::Ship { generation, after, records } => change.ship(*generation, *after, records)?,
        Command::SetRole { role, batch } => change.set_role(role, batch)?,
        Command::Adopt { role, ops, encrypted } => change.adopt(role, ops, *encrypted)?,
        Command::Repair { ops, done, at, set, generation } => change.repair(ops, done.map(|done| (done, *at)), set, *generation)?,
        Command::Restore(restore) => change.restore(restore)?,
        Command::Dr(command) => change.apply_dr(command)?,
    };
    Ok(match verdict {
        Ok(()) => {
            if dr_role.is_primary() && !matches!(command, Command::Dr(_)) {
                change.record_for_dr();
            }
            change.applied.outcome = ApplyOutcome::Committed(change.applied.positions);
            change.applied
        }
        Err(outcome) => AppliedEntry { outcome, ..unchanged(view, at) },
    })
}

/// Writes `ops` to a state that is filled from another source: rows and pages only.
///
/// # Errors
/// Only if the view cannot be read.
pub fn load_rows<V: StateReader>(view: &V, at: Index, ops: &[Op]) -> Result<AppliedEntry, V::Error> {
    let mut change = Change::new(view, at);
    change.put_all(ops)?;
    Ok(change.applied)
}

/// Returns an entry without changes, for a reason that appears only while the entry is applied.
pub fn refused<V: StateReader>(view: &V, at: Index, refusal: RejectReason) -> AppliedEntry {
    AppliedEntry { outcome: ApplyOutcome::Refused(refusal), ..unchanged(view, at) }
}

fn unchanged<V: StateReader>(view: &V, at: Index) -> AppliedEntry {
    let positions = view.positions();
    AppliedEntry {
        at,
        wipe: false,
        rows: Vec::new(),
        pages: BTreeMap::new(),
        forget_records: None,
        records: Vec::new(),
        forget_dr_records: None,
        dr_records: Vec::new(),
        positions,
        key_uses: view.key_uses(),
        role: None,
        dr_role: None,
        outcome: ApplyOutcome::Committed(positions),
    }
}

/// `Err` holds the outcome of an entry that changes nothing.
type Verdict = Result<(), ApplyOutcome>;

struct Change<'v, V> {
    view: &'v V,
    applied: AppliedEntry,
    /// Rows that this entry has written so far: a batch may write a key twice.
    written: BTreeMap<RowKey, Option<Ciphertext>>,
    /// When the primary committed it, if the command contains that.
    committed_at: Timestamp,
}

impl<'v, V: StateReader> Change<'v, V> {
    fn new(view: &'v V, at: Index) -> Self {
        Self { view, applied: unchanged(view, at), written: BTreeMap::new(), committed_at: Timestamp(0) }
    }

    fn write(&mut self, batch: &Batch) -> Result<Verdict, V::Error> {
        if let Err(outcome) = self.check_guards(&batch.preconditions)? {
            return Ok(Err(outcome));
        }
        let role = self.view.role();
        if let Some(op) = batch.ops.iter().find(|op| !role.may_write(op.key().scope)) {
            let refusal = role.rejects_writes_for().map_or_else(|| RejectReason::ReadOnlyScope(op.key().clone()), RejectReason::Fenced);
            return Ok(Err(ApplyOutcome::Refused(refusal)));
        }
        self.write_all(batch)?;
        Ok(Ok(()))
    }

    fn ship(&mut self, generation: Generation, after: Position, records: &[bytes::Bytes]) -> Result<Verdict, V::Error> {
        let ReplicationRole::Secondary { generation: ours, sync: SyncState::Repairing | SyncState::Streaming, .. } = self.view.role()
        else {
            return Ok(Err(ApplyOutcome::Refused(RejectReason::NotSecondary)));
        };
        if generation < ours {
            return Ok(Err(ApplyOutcome::Refused(RejectReason::OldGeneration { theirs: generation, ours })));
        }
        if after != self.applied.positions.performance {
            return Ok(Err(ApplyOutcome::Refused(RejectReason::OutOfOrder)));
        }
        if generation > ours {
            self.accept_generation(generation);
        }
        for bytes in records {
            let Ok(record) = codec::decode_record(bytes) else {
                return Ok(Err(ApplyOutcome::Refused(RejectReason::BadRecord)));
            };
            if record.wal != self.applied.positions.performance.wal.next() {
                return Ok(Err(ApplyOutcome::Refused(RejectReason::OutOfOrder)));
            }
            if record.ops.iter().any(|op| op.key().scope != Scope::Shared) {
                return Ok(Err(ApplyOutcome::Refused(RejectReason::BadRecord)));
            }
            self.put_all(&record.ops)?;
            self.keep(record.wal, bytes.clone(), record.at);
        }
        self.count_leases()?;
        Ok(Ok(()))
    }

    fn set_role(&mut self, role: &ReplicationRole, batch: &Batch) -> Result<Verdict, V::Error> {
        if let Err(outcome) = self.check_guards(&batch.preconditions)? {
            return Ok(Err(outcome));
        }
        // The rows that describe the role are never shipped. Only a primary, or a cluster without replication, may write shared rows.
        if let Some(op) = batch.ops.iter().find(|op| !self.view.role().may_write(op.key().scope)) {
            return Ok(Err(ApplyOutcome::Refused(RejectReason::ReadOnlyScope(op.key().clone()))));
        }
        // The primary may have reported a later generation since the promotion was decided.
        if let (ReplicationRole::Secondary { generation: ours, .. }, ReplicationRole::Primary { generation, .. }) = (self.view.role(), role)
            && *generation <= ours
        {
            return Ok(Err(ApplyOutcome::Refused(RejectReason::StaleGeneration { theirs: *generation, ours })));
        }
        self.write_all(batch)?;
        self.applied.role = Some(self.view.role().keeping_fence(role.clone()));
        Ok(Ok(()))
    }

    fn adopt(&mut self, role: &ReplicationRole, ops: &[Op], encrypted: KeyUse) -> Result<Verdict, V::Error> {
        if !matches!(role, ReplicationRole::Secondary { sync: SyncState::Initial, .. }) {
            return Ok(Err(ApplyOutcome::Refused(RejectReason::NotSecondary)));
        }
        self.applied.wipe = true;
        self.applied.forget_records = Some(Position::default());
        let WalPositions { dr, dr_at, .. } = self.applied.positions;
        self.applied.positions = WalPositions { dr, dr_at, ..WalPositions::default() };
        self.applied.role = Some(role.clone());
        // The new keys may have the same numbers as the old ones.
        self.applied.key_uses = KeyUses::default().and(encrypted);
        self.put_all(ops)?;
        Ok(Ok(()))
    }

    /// The effects besides the snapshot's rows, which the caller adds (`storage::restore`).
    fn restore(&mut self, restore: &Restore) -> Result<Verdict, V::Error> {
        let refusal = match self.view.role() {
            ReplicationRole::Secondary { .. } => Some(RejectReason::RestoreOnSecondary),
            role if role.rejects_writes_for().is_some() => Some(RejectReason::Fenced(role.latest())),
            _ if restore.ops.iter().any(|op| op.key().scope != Scope::Node) => Some(RejectReason::BadRecord),
            _ => None,
        };
        if let Some(refusal) = refusal {
            return Ok(Err(ApplyOutcome::Refused(refusal)));
        }
        self.applied.wipe = true;
        // No cluster has ever been at this position, so every secondary compares its rows with the new ones.
        let positions = &mut self.applied.positions;
        positions.performance = positions.performance.then(restore.upload.as_bytes());
        positions.performance_at = restore.at;
        positions.dr.wal = positions.dr.wal.next();
        self.applied.forget_records = Some(positions.performance);
        self.applied.key_uses = restore.uses.iter().fold(KeyUses::default(), |uses, used| uses.and(*used));
        self.put_all(&restore.ops)?;
        Ok(Ok(()))
    }

    fn repair(&mut self, ops: &[Op], done: Option<(Position, Timestamp)>, of: &SetId, generation: Generation) -> Result<Verdict, V::Error> {
        let ReplicationRole::Secondary { set, generation: ours, .. } = self.view.role() else {
            return Ok(Err(ApplyOutcome::Refused(RejectReason::NotSecondary)));
        };
        // The repair may have been sent before this cluster began to follow another set.
        if *of != set && !of.as_str().is_empty() {
            return Ok(Err(ApplyOutcome::Refused(RejectReason::NotSecondary)));
        }
        if generation < ours {
            return Ok(Err(ApplyOutcome::Refused(RejectReason::OldGeneration { theirs: generation, ours })));
        }
        if ops.iter().any(|op| op.key().scope != Scope::Shared) {
            return Ok(Err(ApplyOutcome::Refused(RejectReason::BadRecord)));
        }
        self.put_all(ops)?;
        self.count_leases()?;
        if done.is_none()
            && matches!(self.view.role(), ReplicationRole::Secondary { sync: SyncState::Repairing | SyncState::Streaming, .. })
        {
            self.leave_history(ops);
        }
        if let Some((position, at)) = done {
            self.applied.positions.performance = position;
            if at > Timestamp(0) {
                self.applied.positions.performance_at = at;
            }
            self.applied.forget_records = Some(position);
            self.accept_generation(generation);
        }
        Ok(Ok(()))
    }

    /// Moves to a unique position: during a comparison, the rows match no position of either history. At the old position, another cluster
    /// would assume that the rows are still those of that position.
    fn leave_history(&mut self, ops: &[Op]) {
        let position = &mut self.applied.positions.performance;
        position.history = position.history.then(&codec::encode_record_of(position.wal, Timestamp(0), ops.iter()));
        self.applied.forget_records = Some(*position);
        if let ReplicationRole::Secondary { set, generation, sync: SyncState::Streaming } = self.view.role() {
            self.applied.role = Some(ReplicationRole::Secondary { set, generation, sync: SyncState::Repairing });
        }
    }

    /// Follows a primary of a later generation. The first synchronization has finished once the copy is complete.
    fn accept_generation(&mut self, generation: Generation) {
        if let ReplicationRole::Secondary { set, .. } = self.view.role() {
            self.applied.role = Some(ReplicationRole::Secondary { set, generation, sync: SyncState::Streaming });
        }
    }

    fn check_guards(&self, guards: &[Precondition]) -> Result<Verdict, V::Error> {
        for Precondition::Unchanged { key, since } in guards {
            let revision = self.view.stored(key)?.map(|stored| stored.revision);
            if revision != *since {
                return Ok(Err(ApplyOutcome::Conflict(key.clone())));
            }
        }
        Ok(Ok(()))
    }

    /// Writes the rows of a batch, its record, and the number of encrypted values.
    fn write_all(&mut self, batch: &Batch) -> Result<(), V::Error> {
        self.put_all(&batch.ops)?;
        self.count_leases()?;
        self.committed_at = batch.at;
        self.record(&batch.ops, batch.at);
        self.applied.key_uses = self.applied.key_uses.and(batch.encrypted);
        Ok(())
    }

    /// Updates the counts of folders in which leases were created or deleted.
    fn count_leases(&mut self) -> Result<(), V::Error> {
        if !lease_counts::any_change(&self.applied.rows) || self.value_before(&lease_count(""))?.is_none() {
            return Ok(());
        }
        let mut counts = Vec::new();
        for (folder, change) in lease_counts::changes(&self.applied.rows) {
            let key = lease_count(&folder);
            if let Some(before) = self.value_before(&key)? {
                let value = encode_lease_count(decode_lease_count(&before).saturating_add(change));
                counts.push(Op::Put { key, value });
            }
        }
        self.put_all(&counts)
    }

    fn put_all(&mut self, ops: &[Op]) -> Result<(), V::Error> {
        for op in ops {
            let key = op.key();
            let mut existed = false;
            let page = (key.scope != Scope::Node).then(|| page_of(&key.path));
            if let Some(page) = page {
                let id = (key.scope, page);
                let before = self.value_before(key)?;
                let mut page = self.page(id);
                if let Some(value) = before {
                    existed = true;
                    page.subtract(item_hash(&key.path, &value));
                }
                if let Some(value) = op.value() {
                    page.add(item_hash(&key.path, value));
                }
                self.applied.pages.insert(id, page);
            }
            self.written.insert(key.clone(), op.value().cloned());
            self.applied.rows.push(RowWrite { key: key.clone(), value: op.value().cloned(), existed, page });
        }
        Ok(())
    }

    fn value_before(&self, key: &RowKey) -> Result<Option<Ciphertext>, V::Error> {
        if let Some(value) = self.written.get(key) {
            return Ok(value.clone());
        }
        if self.applied.wipe {
            return Ok(None);
        }
        Ok(self.view.stored(key)?.map(|stored| stored.value))
    }

    fn page(&self, id: (Scope, PageId)) -> PageSum {
        match self.applied.pages.get(&id) {
            Some(page) => *page,
            None if self.applied.wipe => PageSum::default(),
            None => self.view.page(id.0, id.1),
        }
    }

    /// Advances the positions, and keeps the shared writes for secondaries.
    fn record(&mut self, ops: &[Op], at: Timestamp) {
        let shared = ops.iter().filter(|op| op.key().scope == Scope::Shared);
        if shared.clone().next().is_some() {
            let wal = self.applied.positions.performance.wal.next();
            let bytes = codec::encode_record_of(wal, at, shared);
            self.keep(wal, bytes, at);
        } else if ops.iter().any(|op| op.key().scope == Scope::Local) {
            let dr = &mut self.applied.positions.dr;
            dr.wal = dr.wal.next();
        }
    }

    fn keep(&mut self, wal: WalIndex, bytes: bytes::Bytes, at: Timestamp) {
        let positions = &mut self.applied.positions;
        positions.performance = positions.performance.then(&bytes);
        positions.performance_at = at;
        positions.dr.wal = positions.dr.wal.next();
        self.applied.records.push((wal, bytes));
    }
}
