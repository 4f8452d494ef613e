//! The writes of a command that a secondary is about to apply.

use std::collections::BTreeMap;

use bytes::Bytes;

use coffer_state_machine::{Ciphertext, Command, DrCommand, Op, decode_record, decode_shipped_dr_record};
use coffer_types::RowKey;

/// Values by row; `None` for a deletion.
pub(super) type RowWrites = BTreeMap<RowKey, Option<Ciphertext>>;

/// Returns the last write of `command` to each selected shared row.
pub(super) fn last_writes(command: &Command, is_selected: impl Fn(&Op) -> bool) -> RowWrites {
    let select = |op: &Op| is_selected(op).then(|| (op.key().clone(), op.value().cloned()));
    // The state machine rejects invalid records.
    let ops_of = |record: &Bytes| decode_record(record).map(|record| record.ops).unwrap_or_default();
    match command {
        Command::Ship { records, .. } => records.iter().flat_map(ops_of).filter_map(|op| select(&op)).collect(),
        Command::Dr(DrCommand::Ship { records, .. }) => {
            let records = records.iter().filter_map(|record| decode_shipped_dr_record(record).ok()).flat_map(|record| record.performance);
            records.flat_map(|record| ops_of(&record)).filter_map(|op| select(&op)).collect()
        }
        Command::Repair { ops, .. } | Command::Dr(DrCommand::Repair { ops, .. }) => ops.iter().filter_map(select).collect(),
        _ => RowWrites::new(),
    }
}
