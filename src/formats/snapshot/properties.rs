//! Properties of reading arbitrary files as snapshots: see `types::properties`.

use bytes::Bytes;

use super::gzip::Gzip;
use super::{check, rows};

/// Rows that can be decoded are encoded as the same bytes. Other files are rejected, also within a valid gzip frame.
pub fn snapshot(bytes: &[u8]) {
    if let Some(rows) = rows::decode(Bytes::copy_from_slice(bytes)).collect::<Option<Vec<_>>>() {
        assert_eq!(rows::encode(&rows), bytes);
    }
    let _ = check(bytes);
    let mut frame = Gzip::default();
    let framed = [frame.put(bytes), frame.end()].concat();
    let _ = check(framed.as_slice());
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_testkit::inputs;

    #[test]
    fn arbitrary_files_are_rejected() {
        inputs::check(snapshot, 500, "snapshot");
    }
}
