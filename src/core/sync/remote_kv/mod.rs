//! The destination `vault`: a KV mount of version 2 at another Coffer set, Vault or OpenBao, through its ordinary API.
//!
//! A destination is not trusted: its responses are bounded, and change no secret of the source.

mod connection;
mod plan;
mod session;
mod settings;
mod transfer;

pub use connection::Connection;
pub use session::Session;
pub use settings::{FIELDS, VaultSettings};
