//! Barrier: encrypts every stored value.
//!
//! A request reads and writes in a transaction ([`Txn`]), which becomes one `state_machine::Batch` of ciphertext with preconditions. An
//! engine accesses its own rows only, with a [`Storage`].
//!
//! Not here: authorization (`core`), order (`raft`), root key and unseal key (`core::node::seal`).

mod history_notes;
mod keyring;
mod mount_storage;
mod placement;
mod txn;
mod value;

pub use history_notes::{Author, FORMER_VALUES, HistoryNotes};
pub use keyring::{Keyring, KeyringError, TermInfo};
pub use mount_storage::{PORTABLE_ROWS, Page, Storage};
pub use placement::Placement;
pub use txn::{BarrierError, SharedPart, Txn, Write};
pub use value::{decrypt_value, encrypt_value};
