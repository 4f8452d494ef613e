//! The format of ciphertexts, signatures and HMACs: `vault:v3:` with the version of the key, and base64.

use super::transit_key::TransitKey;
use coffer_sdk::{EngineError, base64};

/// The kind of a payload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PayloadKind {
    Ciphertext,
    Signature,
    Hmac,
}

const PREFIX: &str = "vault:v";

pub(super) fn write(version: u32, bytes: &[u8]) -> String {
    base64::encode_after(&write_encoded(version, ""), bytes)
}

/// Formats a payload that is encoded already.
pub(super) fn write_encoded(version: u32, encoded: &str) -> String {
    format!("{PREFIX}{version}:{encoded}")
}

/// Parses `text` into the version of the key and the payload, and checks that the version may be used.
pub(super) fn read<'t>(kind: PayloadKind, text: &'t str, ring: &TransitKey) -> Result<(u32, &'t str), EngineError> {
    let (subject, unknown, too_old) = match kind {
        PayloadKind::Ciphertext => {
            ("invalid ciphertext", "invalid ciphertext", "ciphertext or signature version is disallowed by policy (too old)")
        }
        PayloadKind::Signature => {
            ("invalid signature", "invalid signature", "ciphertext or signature version is disallowed by policy (too old)")
        }
        PayloadKind::Hmac => ("invalid HMAC", "invalid HMAC to verify", "cannot verify HMAC: version is too old (disallowed by policy)"),
    };
    let failure = |subject: &str, what: &str| EngineError::invalid(format!("{subject}: {what}"));
    let rest = text.strip_prefix(PREFIX).ok_or_else(|| failure(unknown, "no prefix"))?;
    let (version, created) = rest.split_once(':').ok_or_else(|| failure(subject, "wrong number of fields"))?;
    let version: i64 = version.parse().map_err(|_| failure(subject, "version number could not be decoded"))?;
    // The format before keys had versions.
    let version = if version == 0 && kind == PayloadKind::Ciphertext { 1 } else { version };
    if version > i64::from(ring.latest) {
        return Err(failure(subject, "version is too new"));
    }
    let version = u32::try_from(version).ok().filter(|version| *version >= ring.min_decryption.max(ring.first()));
    Ok((version.ok_or_else(|| EngineError::invalid(too_old))?, created))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transit::key_type::KeyType;

    #[test]
    fn only_payloads_of_usable_versions_are_accepted() {
        let ring = TransitKey { latest: 3, min_decryption: 1, ..TransitKey::new(KeyType::Aes256) };
        let older = TransitKey { min_decryption: 2, ..ring.clone() };
        let too_old = Err("ciphertext or signature version is disallowed by policy (too old)");
        for (ring, text, expected) in [
            (&ring, "vault:v2:AA==", Ok((2, "AA=="))),
            (&ring, "vault:v0:AA==", Ok((1, "AA=="))),
            (&ring, "vault:v1:A:A", Ok((1, "A:A"))),
            (&ring, "v1:AA==", Err("invalid ciphertext: no prefix")),
            (&ring, "vault:v1", Err("invalid ciphertext: wrong number of fields")),
            (&ring, "vault:vx:AA==", Err("invalid ciphertext: version number could not be decoded")),
            (&ring, "vault:v4:AA==", Err("invalid ciphertext: version is too new")),
            (&ring, "vault:v-1:AA==", too_old),
            (&older, "vault:v1:AA==", too_old),
            (&older, "vault:v2:AA==", Ok((2, "AA=="))),
        ] {
            let read = read(PayloadKind::Ciphertext, text, ring).map_err(|error| error.to_string());
            assert_eq!(read, expected.map_err(str::to_owned), "{text}");
        }
        assert_eq!(write(3, b"hello"), "vault:v3:aGVsbG8=");
    }
}
