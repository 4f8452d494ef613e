//! The last change of the versions of a secret. It is stored with the secret's metadata, so a secondary sends the primary's event.

use prost::Message;
use serde::{Deserialize, Serialize};

/// A request that changes existing versions.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VersionChange {
    /// `DELETE data/…`.
    DeleteNewest(u64),
    /// `POST delete/…`.
    Delete(Vec<u64>),
    /// `POST undelete/…`.
    Undelete(Vec<u64>),
    /// `POST destroy/…`.
    Destroy(Vec<u64>),
}

impl VersionChange {
    /// Returns the change that has written this row of metadata.
    pub fn in_row(plaintext: &[u8]) -> Option<Self> {
        #[derive(Message)]
        struct Metadata {
            #[prost(bytes = "vec", tag = "13")]
            last_change: Vec<u8>,
        }
        /// Stored by 0.3.0.
        #[derive(Deserialize)]
        struct JsonMetadata {
            last_change: VersionChange,
        }
        if plaintext.starts_with(b"{") {
            return serde_json::from_slice(plaintext).ok().map(|metadata: JsonMetadata| metadata.last_change);
        }
        serde_json::from_slice(&Metadata::decode(plaintext).ok()?.last_change).ok()
    }
}
