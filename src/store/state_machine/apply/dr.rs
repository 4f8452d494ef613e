//! Applies commands of disaster recovery replication, and adds records to the log that DR secondaries follow.

use super::{ApplyOutcome, Change, RejectReason, StateReader, Verdict};
use crate::{
    Batch, COPIED, Command, DrCommand, DrRecord, DrState, KeyUse, KeyUses, Op, ReplicationRole, SyncState, WalPositions, codec, copied_key,
    copied_role,
};
use coffer_types::{Generation, Position, Scope, SetId};

/// Checks whether the role in DR replication allows a command. The role in performance replication is checked with the command.
pub(super) fn check(role: &ReplicationRole, command: &Command) -> Result<(), RejectReason> {
    let writes = |batch: &Batch| batch.ops.iter().any(|op| op.key().scope != Scope::Node);
    let changes_rows = match command {
        Command::Dr(_) => return Ok(()),
        Command::Write(batch) => writes(batch),
        // A replaced cluster may follow a primary, or be demoted.
        Command::SetRole { .. } | Command::Adopt { .. } | Command::Ship { .. } | Command::Repair { .. } => role.is_secondary(),
        Command::Restore(_) => true,
    };
    match role {
        _ if !changes_rows => Ok(()),
        ReplicationRole::Secondary { .. } => Err(RejectReason::DrSecondary),
        _ => role.rejects_writes_for().map_or(Ok(()), |by| Err(RejectReason::Fenced(by))),
    }
}

impl<V: StateReader> Change<'_, V> {
    pub(super) fn apply_dr(&mut self, command: &DrCommand) -> Result<Verdict, V::Error> {
        match command {
            DrCommand::Ship { generation, after, records } => self.ship_dr(*generation, *after, records),
            DrCommand::SetRole { role, performance, batch } => self.set_dr_role(role, performance.as_ref(), batch),
            DrCommand::Adopt { role, ops, encrypted } => self.adopt_dr(role, ops, *encrypted),
            DrCommand::Repair { ops, done, set, generation } => self.repair_dr(ops, done.as_ref(), set, *generation),
        }
    }

    /// Adds the record of this entry to the DR log, if it changed anything that a copy needs.
    pub(super) fn record_for_dr(&mut self) {
        let before = self.view.positions();
        if self.applied.wipe {
            // All rows were replaced: no record describes that, so DR secondaries compare. No cluster has ever been at this position.
            let unique = before.dr.then(&self.applied.at.0.to_be_bytes());
            self.applied.positions.dr = unique;
            self.applied.forget_dr_records = Some(unique);
            return;
        }
        let is_shipped = !self.applied.records.is_empty();
        let writes = self.applied.rows.iter().filter(|row| !(is_shipped && row.key.scope == Scope::Shared));
        let ops: Vec<Op> = writes
            .filter_map(|row| {
                let key = copied_key(&row.key)?;
                Some(match &row.value {
                    Some(value) => Op::Put { key, value: value.clone() },
                    None => Op::Delete { key },
                })
            })
            .collect();
        let uses = self.applied.key_uses.changed_since(&self.view.key_uses());
        let WalPositions { performance, performance_at, .. } = self.applied.positions;
        if ops.is_empty() && !is_shipped && performance == before.performance && uses.is_empty() && self.applied.role.is_none() {
            self.applied.positions.dr = before.dr;
            return;
        }
        let at = if self.committed_at.0 > 0 { self.committed_at } else { performance_at };
        let record = codec::encode_dr_record(&DrRecord {
            at,
            performance,
            performance_at,
            shipped: u32::try_from(self.applied.records.len()).unwrap_or(u32::MAX),
            restarts_log: self.applied.forget_records.is_some(),
            ops,
            uses,
            role: self.applied.role.clone(),
        });
        self.applied.positions.dr = before.dr.then(&record);
        self.applied.positions.dr_at = at;
        self.applied.dr_records.push((self.applied.positions.dr, record));
    }

    fn ship_dr(&mut self, generation: Generation, after: Position, records: &[bytes::Bytes]) -> Result<Verdict, V::Error> {
        let refused = |refusal| Ok(Err(ApplyOutcome::Refused(refusal)));
        let ReplicationRole::Secondary { generation: ours, sync: SyncState::Repairing | SyncState::Streaming, .. } = self.view.dr_role()
        else {
            return refused(RejectReason::NotSecondary);
        };
        if generation < ours {
            return refused(RejectReason::OldGeneration { theirs: generation, ours });
        }
        if after != self.applied.positions.dr {
            return refused(RejectReason::OutOfOrder);
        }
        if generation > ours {
            self.accept_dr_generation(generation);
        }
        let mut dr = after;
        for bytes in records {
            let Ok(shipped) = codec::decode_shipped_dr_record(bytes) else { return refused(RejectReason::BadRecord) };
            let Ok(record) = codec::decode_dr_record(&shipped.record) else { return refused(RejectReason::BadRecord) };
            if shipped.performance.len() != record.shipped as usize || !record.ops.iter().all(is_copied) {
                return refused(RejectReason::BadRecord);
            }
            for bytes in shipped.performance {
                let Ok(shared) = codec::decode_record(&bytes) else { return refused(RejectReason::BadRecord) };
                self.put_all(&shared.ops)?;
                self.keep(shared.wal, bytes, shared.at);
            }
            self.put_all(&record.ops)?;
            let positions = &mut self.applied.positions;
            if record.restarts_log {
                self.applied.records.clear();
                self.applied.forget_records = Some(record.performance);
                positions.performance = record.performance;
            }
            if positions.performance != record.performance {
                return refused(RejectReason::OutOfOrder);
            }
            positions.performance_at = record.performance_at;
            dr = dr.then(&shipped.record);
            (positions.dr, positions.dr_at) = (dr, record.at);
            self.applied.dr_records.push((dr, shipped.record));
            self.applied.key_uses = record.uses.iter().fold(self.applied.key_uses, |uses, used| uses.at_least(*used));
            if let Some(role) = &record.role {
                self.put_copied_role(role)?;
            }
        }
        Ok(Ok(()))
    }

    fn set_dr_role(&mut self, role: &ReplicationRole, performance: Option<&ReplicationRole>, batch: &Batch) -> Result<Verdict, V::Error> {
        if let Err(outcome) = self.check_guards(&batch.preconditions)? {
            return Ok(Err(outcome));
        }
        if batch.ops.iter().any(|op| op.key().scope != Scope::Node) {
            return Ok(Err(ApplyOutcome::Refused(RejectReason::BadRecord)));
        }
        let before = self.view.dr_role();
        // Other clusters lack the rows that a promotion changes, so they compare.
        let forks_history = role.is_primary() && (before.is_secondary() || before.set() != role.set());
        if let (ReplicationRole::Secondary { generation: ours, .. }, ReplicationRole::Primary { generation, .. }) = (&before, role)
            && generation <= ours
        {
            return Ok(Err(ApplyOutcome::Refused(RejectReason::StaleGeneration { theirs: *generation, ours: *ours })));
        }
        self.put_all(&batch.ops)?;
        self.applied.key_uses = self.applied.key_uses.and(batch.encrypted);
        self.applied.role = performance.cloned();
        self.applied.dr_role = Some(before.keeping_fence(role.clone()));
        if forks_history {
            // No cluster has been at this position.
            let unique = format!("{} {} {}", role.set().map(SetId::as_str).unwrap_or_default(), role.generation().0, self.applied.at.0);
            let start = self.applied.positions.dr.then(unique.as_bytes());
            self.applied.positions.dr = start;
            if before.set() == role.set() {
                // Earlier records stay, to compare histories. This one doesn't hash to its position, so no stream crosses it.
                let WalPositions { performance, performance_at, dr_at, .. } = self.applied.positions;
                let fork = DrRecord { at: dr_at, performance, performance_at, ..DrRecord::default() };
                self.applied.dr_records.push((start, codec::encode_dr_record(&fork)));
            } else {
                self.applied.forget_dr_records = Some(start);
            }
        }
        Ok(Ok(()))
    }

    fn adopt_dr(&mut self, role: &ReplicationRole, ops: &[Op], encrypted: KeyUse) -> Result<Verdict, V::Error> {
        if !matches!(role, ReplicationRole::Secondary { sync: SyncState::Initial, .. }) {
            return Ok(Err(ApplyOutcome::Refused(RejectReason::NotSecondary)));
        }
        self.applied.wipe = true;
        self.applied.positions = WalPositions::default();
        self.applied.forget_records = Some(Position::default());
        self.applied.forget_dr_records = Some(Position::default());
        self.applied.role = Some(ReplicationRole::Alone);
        self.applied.dr_role = Some(role.clone());
        self.applied.key_uses = KeyUses::default().and(encrypted);
        self.put_all(ops)?;
        Ok(Ok(()))
    }

    fn repair_dr(&mut self, ops: &[Op], done: Option<&DrState>, of: &SetId, generation: Generation) -> Result<Verdict, V::Error> {
        let refused = |refusal| Ok(Err(ApplyOutcome::Refused(refusal)));
        let ReplicationRole::Secondary { set, generation: ours, sync } = self.view.dr_role() else {
            return refused(RejectReason::NotSecondary);
        };
        if *of != set {
            return refused(RejectReason::NotSecondary);
        }
        if generation < ours {
            return refused(RejectReason::OldGeneration { theirs: generation, ours });
        }
        if !ops.iter().all(is_copied) {
            return refused(RejectReason::BadRecord);
        }
        self.put_all(ops)?;
        match done {
            Some(state) => {
                let DrState { dr, dr_at, performance, performance_at, uses, role } = state;
                self.applied.positions =
                    WalPositions { performance: *performance, performance_at: *performance_at, dr: *dr, dr_at: *dr_at };
                self.applied.forget_records = Some(*performance);
                self.applied.forget_dr_records = Some(*dr);
                self.applied.key_uses = uses.iter().fold(self.applied.key_uses, |known, used| known.at_least(*used));
                self.put_copied_role(role)?;
                self.accept_dr_generation(generation);
            }
            // Between two points in time, the rows match no position.
            None if sync == SyncState::Streaming => {
                let unique = self.applied.positions.dr.then(&self.applied.at.0.to_be_bytes());
                self.applied.positions.dr = unique;
                self.applied.forget_dr_records = Some(unique);
                self.applied.dr_role = Some(ReplicationRole::Secondary { set, generation: ours, sync: SyncState::Repairing });
            }
            None => {}
        }
        Ok(Ok(()))
    }

    fn accept_dr_generation(&mut self, generation: Generation) {
        if let ReplicationRole::Secondary { set, .. } = self.view.dr_role() {
            self.applied.dr_role = Some(ReplicationRole::Secondary { set, generation, sync: SyncState::Streaming });
        }
    }

    fn put_copied_role(&mut self, role: &ReplicationRole) -> Result<(), V::Error> {
        self.put_all(&[Op::Put { key: copied_role(), value: codec::encode_role(role).into() }])
    }
}

/// Reports whether a DR secondary may write the row for its primary.
fn is_copied(op: &Op) -> bool {
    op.key().scope != Scope::Node || op.key().path.starts_with(COPIED)
}
