//! Writes a snapshot in parts: each call returns the next bytes.

use super::gzip::Gzip;
use super::{FORMAT, FORMAT_VERSION, META, SEALED, SUMS, SnapshotMetadata, SnapshotRow, rows, sha256, sum_line, tar};

/// Writer of a snapshot.
#[derive(Default)]
pub struct Writer {
    frame: Gzip,
    sums: String,
    parts: u32,
}

impl Writer {
    /// Starts a snapshot. Sets the format and version in `meta`.
    pub fn begin(meta: SnapshotMetadata) -> (Self, Vec<u8>) {
        let meta = SnapshotMetadata { format: FORMAT.to_owned(), format_version: FORMAT_VERSION, ..meta };
        let json = serde_json::to_vec_pretty(&meta).expect("texts and numbers are JSON");
        let mut writer = Self::default();
        let begin = writer.member(META, &json);
        (writer, begin)
    }

    /// Adds rows. Readers hold the rows of one call in memory, so pass a few megabytes at most.
    pub fn rows(&mut self, rows: &[SnapshotRow]) -> Vec<u8> {
        self.parts += 1;
        self.member(&format!("rows/{:08}", self.parts), &rows::encode(rows))
    }

    /// Returns the digest to encrypt for [`Writer::end`].
    pub fn digest(&self) -> [u8; 32] {
        sha256(self.sums.as_bytes())
    }

    /// Completes the snapshot. `sealed` is the encrypted digest.
    pub fn end(mut self, sealed: &[u8]) -> Vec<u8> {
        let mut archive = Vec::new();
        tar::put(SUMS, self.sums.as_bytes(), &mut archive);
        tar::put(SEALED, sealed, &mut archive);
        tar::end(&mut archive);
        let mut out = self.frame.put(&archive);
        out.extend(self.frame.end());
        out
    }

    fn member(&mut self, name: &str, content: &[u8]) -> Vec<u8> {
        self.sums.push_str(&sum_line(&sha256(content), name));
        let mut archive = Vec::with_capacity(content.len() + 1024);
        tar::put(name, content, &mut archive);
        self.frame.put(&archive)
    }
}
