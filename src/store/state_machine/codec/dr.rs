//! Encodes commands and records of disaster recovery replication.

use bytes::Bytes;
use prost::Message;

use super::{
    CodecError, DrCommand, DrRecord, DrState, ShippedDrRecord, batch_in, batch_out, ops_in, ops_out, pb, position_in, position_out,
    role_in, role_out, use_in, use_out, uses_in, uses_out,
};
use coffer_types::{Generation, Position, SetId, Timestamp};

fn position(position: Option<pb::Position>) -> Result<Position, CodecError> {
    position_in(&position.ok_or(CodecError::Unknown("position"))?)
}

pub(super) fn command_out(command: &DrCommand) -> pb::DrCommand {
    use pb::dr_command::Kind;
    let kind = match command {
        DrCommand::Ship { generation, after, records } => {
            Kind::Ship(pb::Ship { generation: generation.0, after: Some(position_out(*after)), records: records.clone() })
        }
        DrCommand::SetRole { role, performance, batch } => Kind::SetRole(pb::DrSetRole {
            role: Some(role_out(role)),
            performance: performance.as_ref().map(role_out),
            batch: Some(batch_out(batch)),
        }),
        DrCommand::Adopt { role, ops, encrypted } => {
            Kind::Adopt(pb::Adopt { role: Some(role_out(role)), ops: ops_out(ops), encrypted: use_out(*encrypted) })
        }
        DrCommand::Repair { ops, done, set, generation } => Kind::Repair(pb::DrRepair {
            ops: ops_out(ops),
            done: done.as_ref().map(state_out),
            generation: generation.0,
            set: set.to_string(),
        }),
    };
    pb::DrCommand { kind: Some(kind) }
}

pub(super) fn command_in(command: pb::DrCommand) -> Result<DrCommand, CodecError> {
    use pb::dr_command::Kind;
    let role = |role: Option<pb::Role>| role_in(role.ok_or(CodecError::Unknown("role"))?);
    Ok(match command.kind.ok_or(CodecError::Unknown("command"))? {
        Kind::Ship(ship) => {
            DrCommand::Ship { generation: Generation(ship.generation), after: position(ship.after)?, records: ship.records }
        }
        Kind::SetRole(set) => DrCommand::SetRole {
            role: role(set.role)?,
            performance: set.performance.map(role_in).transpose()?,
            batch: batch_in(set.batch.unwrap_or_default())?,
        },
        Kind::Adopt(adopt) => DrCommand::Adopt { role: role(adopt.role)?, ops: ops_in(adopt.ops)?, encrypted: use_in(adopt.encrypted) },
        Kind::Repair(repair) => DrCommand::Repair {
            ops: ops_in(repair.ops)?,
            done: repair.done.map(state_in).transpose()?,
            set: SetId::new(repair.set),
            generation: Generation(repair.generation),
        },
    })
}

fn state_out(state: &DrState) -> pb::DrState {
    pb::DrState {
        dr: Some(position_out(state.dr)),
        dr_at_ms: state.dr_at.0,
        performance: Some(position_out(state.performance)),
        performance_at_ms: state.performance_at.0,
        uses: uses_out(&state.uses),
        role: Some(role_out(&state.role)),
    }
}

fn state_in(state: pb::DrState) -> Result<DrState, CodecError> {
    Ok(DrState {
        dr: position(state.dr)?,
        dr_at: Timestamp(state.dr_at_ms),
        performance: position(state.performance)?,
        performance_at: Timestamp(state.performance_at_ms),
        uses: uses_in(state.uses),
        role: role_in(state.role.ok_or(CodecError::Unknown("role"))?)?,
    })
}

/// Encodes the state for a DR secondary.
pub fn encode_dr_state(state: &DrState) -> Bytes {
    state_out(state).encode_to_vec().into()
}

/// Decodes the result of [`encode_dr_state`].
///
/// # Errors
/// If the bytes are not a state.
pub fn decode_dr_state(bytes: &Bytes) -> Result<DrState, CodecError> {
    state_in(pb::DrState::decode(bytes.clone())?)
}

/// Encodes a record. The history hash of the DR log covers these bytes.
pub fn encode_dr_record(record: &DrRecord) -> Bytes {
    let record = pb::DrRecord {
        at_ms: record.at.0,
        performance: Some(position_out(record.performance)),
        performance_at_ms: record.performance_at.0,
        shipped: record.shipped,
        restarts_log: record.restarts_log,
        ops: ops_out(&record.ops),
        uses: uses_out(&record.uses),
        role: record.role.as_ref().map(role_out),
    };
    record.encode_to_vec().into()
}

/// Decodes the result of [`encode_dr_record`].
///
/// # Errors
/// If the bytes are not a record.
pub fn decode_dr_record(bytes: &Bytes) -> Result<DrRecord, CodecError> {
    let record = pb::DrRecord::decode(bytes.clone())?;
    Ok(DrRecord {
        at: Timestamp(record.at_ms),
        performance: position(record.performance)?,
        performance_at: Timestamp(record.performance_at_ms),
        shipped: record.shipped,
        restarts_log: record.restarts_log,
        ops: ops_in(record.ops)?,
        uses: uses_in(record.uses),
        role: record.role.map(role_in).transpose()?,
    })
}

/// Encodes a record as it is shipped.
pub fn encode_shipped_dr_record(shipped: &ShippedDrRecord) -> Bytes {
    pb::ShippedDrRecord { record: shipped.record.clone(), performance: shipped.performance.clone() }.encode_to_vec().into()
}

/// Decodes the result of [`encode_shipped_dr_record`].
///
/// # Errors
/// If the bytes are not a shipped record.
pub fn decode_shipped_dr_record(bytes: &Bytes) -> Result<ShippedDrRecord, CodecError> {
    let pb::ShippedDrRecord { record, performance } = pb::ShippedDrRecord::decode(bytes.clone())?;
    Ok(ShippedDrRecord { record, performance })
}
