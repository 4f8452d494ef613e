//! The replicated state machine: commands in log entries, and their effects. Deterministic and keyless.
//!
//! Entries hold ciphertext and plain keys. [`apply()`] never decrypts, reads a clock, draws randomness or awaits. So it returns the same
//! result on every node, sealed or not, in every version, and can be tested as a table.
//!
//! Read in this order: [`Command`], [`ReplicationRole`], [`apply()`].

mod apply;
mod capabilities;
mod codec;
mod command;
mod divergence;
mod dr;
#[cfg(test)]
mod dr_tests;
mod key_uses;
mod lease_counts;
mod merkle;
#[cfg(any(test, fuzzing))]
pub mod properties;
mod role;
mod stage;
#[cfg(test)]
mod tests;
mod wal;

pub use apply::{AppliedEntry, ApplyOutcome, RejectReason, RowWrite, StateReader, StoredRow, apply, load_rows, refused};
pub use capabilities::Capabilities;
pub use codec::{
    CodecError, decode_command, decode_dr_record, decode_dr_state, decode_record, decode_role, decode_shipped_dr_record, encode_command,
    encode_dr_record, encode_dr_state, encode_record, encode_role, encode_shipped_dr_record, is_restore,
};
pub use command::{Batch, Ciphertext, Command, Op, Precondition, Restore};
pub use divergence::{DivergencePoint, DivergenceSearch, HISTORY_PROBES_MAX, HistoryRange};
pub use dr::{COPIED, DrCommand, DrRecord, DrState, ShippedDrRecord, UNCOPIED_VOTER, copied_key, copied_role};
pub use key_uses::{KeyTerm, KeyUse, KeyUses};
pub use lease_counts::{decode_lease_count, encode_lease_count, lease_count};
pub use merkle::{PAGES, PageId, PageSum, item_hash, page_of, root_of};
pub use role::{PrimaryState, ReplicationRole, SyncState};
pub use stage::StateOverlay;
pub use wal::{WalLog, WalPositions, WalRecord};
