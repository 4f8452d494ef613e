//! The secrets of a mount as a read returns them, for copies in other systems.

use std::collections::BTreeMap;

use coffer_types::{Secret, Timestamp};

/// Prefixes of rows, each followed by the path of a secret. Every change of a secret writes or deletes one of them.
pub const SECRET_ROWS: [&str; 2] = ["metadata/", "plain/"];

/// The newest version of a secret.
#[derive(Clone, Debug)]
pub struct CurrentSecret {
    /// Number of the version.
    pub version: u64,
    /// A JSON object, with the digits that its client has sent.
    pub json: Secret<Vec<u8>>,
    /// Custom metadata.
    pub custom_metadata: BTreeMap<String, String>,
    /// Time of a scheduled deletion.
    pub expires: Option<Timestamp>,
}
