//! Properties of decoding that hold for any stored or shipped bytes: see `types::properties`.

use bytes::Bytes;

use super::{KeyUses, decode_command, decode_record, decode_role, encode_command, encode_record, encode_role};

/// Decoded bytes are encoded to bytes with the same meaning.
pub fn stored(bytes: &[u8]) {
    let shared = Bytes::copy_from_slice(bytes);
    if let Ok(command) = decode_command(&shared) {
        assert_eq!(decode_command(&encode_command(&command)).ok(), Some(command));
    }
    if let Ok(record) = decode_record(&shared) {
        assert_eq!(decode_record(&encode_record(&record)).ok(), Some(record));
    }
    if let Ok(role) = decode_role(bytes) {
        assert_eq!(decode_role(&encode_role(&role)).ok(), Some(role));
    }
    if let Some(uses) = KeyUses::decode(bytes) {
        assert_eq!(uses.encode(), bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_testkit::inputs::check;

    #[test]
    fn stored_bytes_have_one_meaning() {
        check(stored, 5_000, "stored");
    }
}
