//! Information that a transaction passes to the history of changes.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use coffer_types::RowKey;

/// Prefix of the former values. The path of their row follows, then a zero byte and the stamp of the change.
pub const FORMER_VALUES: &str = "sys/history/value/";

/// The caller that made a change. All fields are empty for logins and background work.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Author {
    /// Accessor of the token; empty for a batch token.
    #[serde(rename = "a")]
    pub accessor: String,
    /// Entity of the token.
    #[serde(rename = "e", skip_serializing_if = "String::is_empty")]
    pub entity_id: String,
    /// Display name of the token.
    #[serde(rename = "n")]
    pub display_name: String,
}

/// Notes of one transaction.
#[derive(Debug, Default)]
pub struct HistoryNotes {
    /// The caller.
    pub author: Author,
    /// Identifies the undo that the writes belong to.
    pub undo_id: Option<u64>,
    /// Rows whose former values are removed, including those that the transaction replaces.
    pub purged: BTreeSet<RowKey>,
    /// Whether the writes are left out of the history.
    pub is_exempt: bool,
}
