//! Snapshot file of a cluster: written while it is sent, read in one pass, never completely in memory.
//!
//! A gzipped tar archive, like Vault's, so that existing backup programs work:
//!
//! | member | content |
//! | --- | --- |
//! | `meta.json` | [`SnapshotMetadata`] |
//! | `rows/00000001`, … | rows as they are stored, so encrypted: see `rows` |
//! | `SHA256SUMS` | the SHA-256 of each member before it |
//! | `SHA256SUMS.sealed` | the SHA-256 of `SHA256SUMS`, encrypted with the root key: proves to its owner that the snapshot is unchanged |
//!
//! A truncated file lacks the last members and the checksum of the frame. Not here: selection of rows, and keys (`core`).

mod files;
mod gzip;
#[cfg(any(test, fuzzing))]
pub mod properties;
mod read;
mod rows;
mod tar;
mod write;

use serde::{Deserialize, Serialize};

pub use files::{SnapshotFile, list_files, remove_partial_files, write_file};
pub use gzip::Gunzip;
pub use read::{SnapshotOrigin, Summary, check, read, read_with_metadata};
pub use rows::SnapshotRow;
pub use tar::{TarReader, end as end_archive, put as put_file};
pub use write::Writer;

/// Newest format version that this build reads. New snapshots have this version.
pub const FORMAT_VERSION: u32 = 1;

/// Value of `format` in [`SnapshotMetadata`].
const FORMAT: &str = "coffer";
const META: &str = "meta.json";
const SUMS: &str = "SHA256SUMS";
const SEALED: &str = "SHA256SUMS.sealed";

/// Origin of a snapshot. Stored as plain text: contains no secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotMetadata {
    /// Distinguishes the archive from other archives with a `meta.json`.
    pub format: String,
    /// Version of the member format.
    pub format_version: u32,
    /// Id of the snapshot.
    pub id: String,
    /// Index of the last Raft log entry in the snapshot.
    pub index: u64,
    /// Raft term of that entry.
    pub term: u64,
    /// Version of Coffer that created the snapshot.
    pub coffer_version: String,
    /// Id of the cluster.
    pub cluster_id: String,
    /// Name of the cluster.
    pub cluster_name: String,
    /// Time of creation, as RFC 3339.
    pub created: String,
    /// Position in the shared write-ahead log: number of the last record.
    pub wal: u64,
    /// Hash of the write-ahead log up to that record, in hexadecimal.
    pub history: String,
    /// Number of values that each key of the keyring has encrypted, as (key term, count).
    pub key_uses: Vec<(u32, u64)>,
    /// In a translated backup of another server: the keyring, encrypted for a held cluster with the same unseal key, in hexadecimal.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub held_keyring: String,
}

/// Error of reading a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The file is not a snapshot.
    #[error("not a snapshot of Coffer")]
    Foreign,
    /// The file is a snapshot of Vault or OpenBao.
    #[error("this is a snapshot of Vault or OpenBao: move in with `coffer operator migrate FILE`, which translates it")]
    OfVault,
    /// A later version of Coffer created the snapshot.
    #[error(
        "the snapshot has format {0}, and this version of Coffer reads up to {FORMAT_VERSION}: use the version that made it, or a later one"
    )]
    Newer(u32),
    /// The snapshot is incomplete or was changed.
    #[error("the snapshot is incomplete or damaged: {0}")]
    Damaged(String),
    /// An I/O error.
    #[error("the snapshot cannot be read: {0}")]
    Unreadable(std::io::Error),
}

impl From<std::io::Error> for SnapshotError {
    fn from(error: std::io::Error) -> Self {
        match error.kind() {
            std::io::ErrorKind::UnexpectedEof => Self::Damaged("unexpected end of the file".to_owned()),
            std::io::ErrorKind::InvalidData => Self::Damaged(error.to_string()),
            _ => Self::Unreadable(error),
        }
    }
}

fn sha256(bytes: &[u8]) -> [u8; 32] {
    let mut sum = [0; 32];
    sum.copy_from_slice(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, bytes).as_ref());
    sum
}

/// Returns a line of `SHA256SUMS` in the format of `sha256sum -c`.
fn sum_line(sum: &[u8], name: &str) -> String {
    format!("{}  {name}\n", hex::encode(sum))
}
