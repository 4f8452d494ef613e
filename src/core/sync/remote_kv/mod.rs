//! The destination `vault`: a KV mount of version 2 at another Coffer set, Vault or OpenBao, through its ordinary API.
//!
//! A destination is not trusted: its responses are bounded, and change no secret of the source.

mod connection;
mod error;
mod plan;
mod session;
mod settings;

pub use connection::Connection;
pub use error::{Failure, FailureKind, TransferError};
pub use plan::{Change, Hop, Wanted, plan};
pub use session::Session;
pub use settings::{FIELDS, VaultSettings};

/// The name of the type.
pub const KIND: &str = "vault";
