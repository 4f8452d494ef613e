//! Encoding of rows: scope (1 byte), length of the path and of the value (4 bytes each, big-endian), path, value.

use bytes::Bytes;

use coffer_types::{RowKey, Scope};

/// A row as it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotRow {
    /// Scope and path.
    pub key: RowKey,
    /// Encrypted value.
    pub value: Bytes,
}

const HEAD: usize = 9;

/// Returns the encoded size of a row.
pub fn size(row: &SnapshotRow) -> usize {
    HEAD + row.key.path.len() + row.value.len()
}

/// Encodes rows.
pub fn encode(rows: &[SnapshotRow]) -> Vec<u8> {
    let mut out = Vec::with_capacity(rows.iter().map(size).sum());
    for SnapshotRow { key, value } in rows {
        out.push(key.scope as u8);
        for length in [key.path.len(), value.len()] {
            out.extend_from_slice(&u32::try_from(length).expect("a row is bounded by BATCH_BYTES_MAX").to_be_bytes());
        }
        out.extend_from_slice(key.path.as_bytes());
        out.extend_from_slice(value);
    }
    out
}

/// Decodes rows. Yields `None` for an invalid row, and stops there.
pub fn decode(mut bytes: Bytes) -> impl Iterator<Item = Option<SnapshotRow>> {
    std::iter::from_fn(move || {
        if bytes.is_empty() {
            return None;
        }
        let row = take(&mut bytes);
        if row.is_none() {
            bytes.clear();
        }
        Some(row)
    })
}

fn take(bytes: &mut Bytes) -> Option<SnapshotRow> {
    let head: [u8; HEAD] = bytes.get(..HEAD)?.try_into().ok()?;
    let [scope, a, b, c, d, lengths @ ..] = head;
    let (path, value) = (u32::from_be_bytes([a, b, c, d]) as usize, u32::from_be_bytes(lengths) as usize);
    if bytes.len() - HEAD < path.checked_add(value)? {
        return None;
    }
    let row = bytes.split_to(HEAD + path + value).slice(HEAD..);
    let key = RowKey::new(Scope::from_u8(scope)?, std::str::from_utf8(&row[..path]).ok()?);
    Some(SnapshotRow { key, value: row.slice(path..) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_round_trip_and_truncated_rows_are_invalid() {
        let rows =
            [("a/b", "1"), ("ü", ""), ("", "three")].map(|(path, value)| SnapshotRow { key: RowKey::local(path), value: value.into() });
        let bytes = encode(&rows);
        assert_eq!(hex::encode(&bytes[..13]), "020000000300000001612f6231");
        assert_eq!(decode(bytes.clone().into()).collect::<Option<Vec<SnapshotRow>>>().unwrap(), rows);
        let ends: Vec<usize> = (0..=rows.len()).map(|count| rows[..count].iter().map(size).sum()).collect();
        for cut in 0..bytes.len() {
            let part = Bytes::copy_from_slice(&bytes[..cut]);
            assert_eq!(decode(part).all(|row| row.is_some()), ends.contains(&cut), "cut at {cut}");
        }
        let mut foreign = bytes;
        foreign[0] = 9;
        assert_eq!(decode(foreign.into()).collect::<Vec<_>>(), [None]);
    }
}
