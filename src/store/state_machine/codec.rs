//! Encodes commands, records and roles as stored and shipped bytes.
//!
//! Protocol Buffers (`proto/machine.proto`): fields may be added, and old bytes stay readable. Decoded values share the buffer, without a
//! copy. Golden files in `tests/golden/` pin the format.

mod dr;
mod rows;

use bytes::Bytes;
use prost::Message;

use super::{
    Batch, Command, DrCommand, DrRecord, DrState, KeyTerm, KeyUse, Op, Precondition, PrimaryState, ReplicationRole, Restore,
    ShippedDrRecord, SyncState,
};
pub use dr::{decode_dr_record, decode_dr_state, decode_shipped_dr_record, encode_dr_record, encode_dr_state, encode_shipped_dr_record};
pub(crate) use rows::encode_record_of;
pub use rows::{decode_record, encode_record};

use coffer_types::{Generation, HistoryHash, Position, Revision, RowKey, Scope, SetId, Timestamp, WalIndex};

#[allow(dead_code, missing_docs, clippy::all, reason = "generated from proto/machine.proto")]
mod pb {
    include!("../../../proto/generated/coffer.machine.v1.rs");
}

/// An error for bytes that are no command, record or role of a version that this build knows.
#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    /// Not Protocol Buffers, or not of this message.
    #[error("read encoded bytes")]
    Malformed(#[from] prost::DecodeError),
    /// A required part is missing, or a number has no meaning.
    #[error("encoded {0} is missing or unknown")]
    Unknown(&'static str),
}

/// Encodes the command of a log entry.
pub fn encode_command(command: &Command) -> Bytes {
    use pb::command::Kind;
    let kind = match command {
        Command::Write(batch) => return rows::encode_write(batch),
        Command::Ship { generation, after, records } => {
            Kind::Ship(pb::Ship { generation: generation.0, after: Some(position_out(*after)), records: records.clone() })
        }
        Command::SetRole { role, batch } => Kind::SetRole(pb::SetRole { role: Some(role_out(role)), batch: Some(batch_out(batch)) }),
        Command::Adopt { role, ops, encrypted } => {
            Kind::Adopt(pb::Adopt { role: Some(role_out(role)), ops: ops_out(ops), encrypted: use_out(*encrypted) })
        }
        Command::Repair { ops, done, at, set, generation } => {
            let (done, set) = (done.map(position_out), set.to_string());
            Kind::Repair(pb::Repair { ops: ops_out(ops), done, generation: generation.0, set, at_ms: at.0 })
        }
        Command::Restore(Restore { upload, ops, uses, at }) => {
            Kind::Restore(pb::Restore { upload: upload.clone(), ops: ops_out(ops), uses: uses_out(uses), at_ms: at.0 })
        }
        Command::Dr(command) => Kind::Dr(dr::command_out(command)),
    };
    pb::Command { kind: Some(kind) }.encode_to_vec().into()
}

/// Reports whether these are the bytes of a [`Command::Restore`]. The first byte, which holds the field's number, tells. Such an entry is
/// applied alone.
pub fn is_restore(bytes: &[u8]) -> bool {
    const FIELD: u8 = 6;
    const LENGTH_DELIMITED: u8 = 2;
    bytes.first() == Some(&(FIELD << 3 | LENGTH_DELIMITED))
}

/// Decodes the result of [`encode_command`].
///
/// # Errors
/// If the bytes are not a command: the disk is damaged, or the entry is of a newer version.
pub fn decode_command(bytes: &Bytes) -> Result<Command, CodecError> {
    use pb::command::Kind;
    if let Some(batch) = rows::decode_write(bytes) {
        return batch.map(Command::Write);
    }
    let command = pb::Command::decode(bytes.clone())?;
    Ok(match command.kind.ok_or(CodecError::Unknown("command"))? {
        Kind::Write(batch) => Command::Write(batch_in(batch)?),
        Kind::Ship(ship) => Command::Ship {
            generation: Generation(ship.generation),
            after: position_in(&ship.after.ok_or(CodecError::Unknown("position"))?)?,
            records: ship.records,
        },
        Kind::SetRole(set) => Command::SetRole {
            role: role_in(set.role.ok_or(CodecError::Unknown("role"))?)?,
            batch: batch_in(set.batch.unwrap_or_default())?,
        },
        Kind::Adopt(adopt) => Command::Adopt {
            role: role_in(adopt.role.ok_or(CodecError::Unknown("role"))?)?,
            ops: ops_in(adopt.ops)?,
            encrypted: use_in(adopt.encrypted),
        },
        Kind::Repair(repair) => Command::Repair {
            ops: ops_in(repair.ops)?,
            done: repair.done.as_ref().map(position_in).transpose()?,
            at: Timestamp(repair.at_ms),
            set: SetId::new(repair.set),
            generation: Generation(repair.generation),
        },
        Kind::Restore(restore) => Command::Restore(Restore {
            upload: restore.upload,
            ops: ops_in(restore.ops)?,
            uses: uses_in(restore.uses),
            at: Timestamp(restore.at_ms),
        }),
        Kind::Dr(command) => Command::Dr(dr::command_in(command)?),
    })
}

/// Encodes a role.
pub fn encode_role(role: &ReplicationRole) -> Vec<u8> {
    role_out(role).encode_to_vec()
}

/// Decodes the result of [`encode_role`].
///
/// # Errors
/// If the bytes are not a role.
pub fn decode_role(bytes: &[u8]) -> Result<ReplicationRole, CodecError> {
    role_in(pb::Role::decode(bytes)?)
}

fn batch_out(batch: &Batch) -> pb::Batch {
    let guards = batch
        .preconditions
        .iter()
        .map(|Precondition::Unchanged { key, since }| pb::Guard {
            scope: key.scope as u32,
            path: key.path.to_string(),
            since: since.map(|revision| revision.0),
        })
        .collect();
    pb::Batch { guards, ops: ops_out(&batch.ops), at_ms: batch.at.0, encrypted: use_out(batch.encrypted) }
}

fn batch_in(batch: pb::Batch) -> Result<Batch, CodecError> {
    let guards = batch
        .guards
        .into_iter()
        .map(|guard| Ok(Precondition::Unchanged { key: key_in(guard.scope, guard.path)?, since: guard.since.map(Revision) }))
        .collect::<Result<_, CodecError>>()?;
    Ok(Batch { preconditions: guards, ops: ops_in(batch.ops)?, at: Timestamp(batch.at_ms), encrypted: use_in(batch.encrypted) })
}

fn use_out(used: KeyUse) -> Option<pb::KeyUse> {
    (used != KeyUse::default()).then_some(pb::KeyUse { term: used.term.0, values: used.values })
}

fn use_in(used: Option<pb::KeyUse>) -> KeyUse {
    used.map_or_else(KeyUse::default, |used| KeyUse { term: KeyTerm(used.term), values: used.values })
}

fn uses_out(uses: &[KeyUse]) -> Vec<pb::KeyUse> {
    uses.iter().map(|used| pb::KeyUse { term: used.term.0, values: used.values }).collect()
}

fn uses_in(uses: Vec<pb::KeyUse>) -> Vec<KeyUse> {
    uses.into_iter().map(|used| use_in(Some(used))).collect()
}

fn ops_out(ops: &[Op]) -> Vec<pb::Op> {
    ops.iter().map(|op| pb::Op { scope: op.key().scope as u32, path: op.key().path.to_string(), value: op.value().cloned() }).collect()
}

fn ops_in(ops: Vec<pb::Op>) -> Result<Vec<Op>, CodecError> {
    ops.into_iter()
        .map(|op| {
            let key = key_in(op.scope, op.path)?;
            Ok(match op.value {
                Some(value) => Op::Put { key, value },
                None => Op::Delete { key },
            })
        })
        .collect()
}

fn key_in(scope: u32, path: String) -> Result<RowKey, CodecError> {
    let scope = u8::try_from(scope).ok().and_then(Scope::from_u8).ok_or(CodecError::Unknown("scope"))?;
    Ok(RowKey::new(scope, path))
}

fn position_out(position: Position) -> pb::Position {
    pb::Position { wal: position.wal.0, history: Bytes::copy_from_slice(&position.history.0) }
}

fn position_in(position: &pb::Position) -> Result<Position, CodecError> {
    let history = position.history.as_ref().try_into().map_err(|_| CodecError::Unknown("history hash"))?;
    Ok(Position { wal: WalIndex(position.wal), history: HistoryHash(history) })
}

fn role_out(role: &ReplicationRole) -> pb::Role {
    use pb::role::Kind;
    let kind = match role {
        ReplicationRole::Alone => Kind::Alone,
        ReplicationRole::Primary { .. } => Kind::Primary,
        ReplicationRole::Secondary { .. } => Kind::Secondary,
    };
    pb::Role {
        kind: kind.into(),
        set: role.set().map(ToString::to_string).unwrap_or_default(),
        generation: role.generation().0,
        fenced_by: role.rejects_writes_for().map(|generation| generation.0),
        filling: role.sync() == Some(SyncState::Initial),
        mixed: role.sync() == Some(SyncState::Repairing),
        lost_tie: role.fenced_by() == Some(role.generation()),
    }
}

fn role_in(role: pb::Role) -> Result<ReplicationRole, CodecError> {
    use pb::role::Kind;
    let kind = Kind::try_from(role.kind).map_err(|_| CodecError::Unknown("role"))?;
    let (set, generation) = (SetId::new(role.set), Generation(role.generation));
    let state = match role.fenced_by.map(Generation) {
        None => PrimaryState::Active,
        Some(by) if by < generation || by == generation && !role.lost_tie => PrimaryState::Demoting,
        Some(by) => PrimaryState::Fenced(by),
    };
    let sync = match (role.filling, role.mixed) {
        (true, _) => SyncState::Initial,
        (false, true) => SyncState::Repairing,
        (false, false) => SyncState::Streaming,
    };
    Ok(match kind {
        Kind::Alone => ReplicationRole::Alone,
        Kind::Primary => ReplicationRole::Primary { set, generation, state },
        Kind::Secondary => ReplicationRole::Secondary { set, generation, sync },
    })
}
