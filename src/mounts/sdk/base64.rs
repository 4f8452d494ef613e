//! Base64 with the rules and error texts of Go's standard library, which clients expect.

use base64::Engine as _;
use base64::engine::GeneralPurposeConfig;

/// Requires padding; ignores trailing bits.
const CONFIG: GeneralPurposeConfig = GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true);

cfg_select! {
    any(target_arch = "x86_64", target_arch = "aarch64") => {
        static LENIENT: std::sync::LazyLock<base64::engine::Simd> = std::sync::LazyLock::new(|| base64::engine::Simd::standard(CONFIG));
    }
    _ => {
        static LENIENT: base64::engine::GeneralPurpose = base64::engine::GeneralPurpose::new(&base64::alphabet::STANDARD, CONFIG);
    }
}

/// Invalid base64, with the offset of the first invalid byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("illegal base64 data at input byte {0}")]
pub struct BadBase64(pub usize);

/// Encodes bytes, with padding.
pub fn encode(bytes: &[u8]) -> String {
    LENIENT.encode(bytes)
}

/// Returns `prefix`, followed by the encoded bytes.
pub fn encode_after(prefix: &str, bytes: &[u8]) -> String {
    let mut text = String::with_capacity(prefix.len() + bytes.len().div_ceil(3) * 4);
    text.push_str(prefix);
    LENIENT.encode_string(bytes, &mut text);
    text
}

/// Decodes `text`. Ignores line breaks, which some tools insert.
///
/// # Errors
/// If `text` is not base64 with padding.
pub fn decode(text: &str) -> Result<Vec<u8>, BadBase64> {
    let is_line_end = |c: char| c == '\n' || c == '\r';
    LENIENT.decode(text).or_else(|error| {
        if text.contains(is_line_end) {
            return decode(&text.replace(is_line_end, ""));
        }
        Err(BadBase64(match error {
            base64::DecodeError::InvalidByte(at, _) | base64::DecodeError::InvalidLastSymbol { offset: at, .. } => at,
            // Four characters encode three bytes: the last group is incomplete.
            base64::DecodeError::InvalidLength(_) | base64::DecodeError::InvalidPadding => text.len() / 4 * 4,
        }))
    })
}

/// Serde support for bytes in JSON rows: `#[serde(with = "base64::bytes")]`.
pub mod bytes {
    use serde::{Deserialize, Deserializer, Serializer, de};

    /// Serializes bytes as base64.
    ///
    /// # Errors
    /// If the serializer fails.
    pub fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&super::encode(bytes))
    }

    /// Deserializes bytes from base64.
    ///
    /// # Errors
    /// If the text is not base64.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
        super::decode(&String::deserialize(deserializer)?).map_err(de::Error::custom)
    }
}

/// Serde support for secret bytes in JSON rows: `#[serde(with = "base64::secret")]`.
pub mod secret {
    use serde::{Deserialize, Deserializer, Serializer, de};

    use coffer_types::Secret;

    /// Serializes secret bytes as base64.
    ///
    /// # Errors
    /// If the serializer fails.
    pub fn serialize<S: Serializer>(secret: &Secret<Vec<u8>>, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(Secret::new(super::encode(secret.expose())).expose())
    }

    /// Deserializes secret bytes from base64.
    ///
    /// # Errors
    /// If the text is not base64.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Secret<Vec<u8>>, D::Error> {
        let text = Secret::new(String::deserialize(deserializer)?);
        super::decode(text.expose()).map(Secret::new).map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base64_errors_contain_the_position() {
        for (text, expected) in [
            ("aGVsbG8=", Ok(&b"hello"[..])),
            ("aGVs\r\nbG8=\n", Ok(&b"hello"[..])),
            ("", Ok(&b""[..])),
            ("!", Err(BadBase64(0))),
            ("not base64!", Err(BadBase64(3))),
            ("aGVsbG8", Err(BadBase64(4))),
        ] {
            assert_eq!(decode(text).as_deref(), expected.as_ref().map(|bytes| *bytes), "{text:?}");
        }
        let long = "QUJD".repeat(40);
        assert_eq!(decode(&format!("{long}!{long}!!!")), Err(BadBase64(160)));
        assert_eq!(encode_after("a:", &decode(&long).unwrap()), format!("a:{long}"));
        assert_eq!(BadBase64(3).to_string(), "illegal base64 data at input byte 3");
        assert_eq!(encode(b"hello"), "aGVsbG8=");
    }
}
