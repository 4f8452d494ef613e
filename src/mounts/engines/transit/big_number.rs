//! Big numbers in JSON: backups have keys as numbers with hundreds of digits, and `serde_json` supports 64 bits only.
//!
//! So they are quoted before parsing, and unquoted after serialization.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use x509_parser::num_bigint::BigUint;

use coffer_types::Secret;

/// Shorter numbers fit into 64 bits.
const SHORT_DIGITS_MAX: usize = 19;
/// Marks texts to unquote: no other text of a backup begins with it.
const MARK: char = '#';

/// A number in big-endian bytes, without leading zeros.
#[derive(Clone, Default)]
pub(super) struct BigNumber(pub(super) Secret<Vec<u8>>);

impl From<&[u8]> for BigNumber {
    fn from(bytes: &[u8]) -> Self {
        Self(Secret::new(bytes.to_vec()))
    }
}

impl Serialize for BigNumber {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&format!("{MARK}{}", BigUint::from_bytes_be(self.0.expose())))
    }
}

impl<'de> Deserialize<'de> for BigNumber {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Digits {
            Long(String),
            Short(u64),
        }
        let number = match Digits::deserialize(deserializer)? {
            Digits::Long(digits) => BigUint::parse_bytes(digits.as_bytes(), 10).ok_or_else(|| de::Error::custom("invalid number"))?,
            Digits::Short(number) => BigUint::from(number),
        };
        Ok(Self(Secret::new(number.to_bytes_be())))
    }
}

/// Quotes all big numbers in JSON.
pub(super) fn quote(json: &str) -> String {
    let (mut out, mut rest) = (String::with_capacity(json.len() + 64), json);
    while let Some(first) = rest.chars().next() {
        let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
        let len = if first == '"' { text_len(rest) } else { digits.max(first.len_utf8()) };
        let (part, after) = rest.split_at(len);
        if digits > SHORT_DIGITS_MAX {
            out.extend(["\"", part, "\""]);
        } else {
            out.push_str(part);
        }
        rest = after;
    }
    out
}

/// Returns the length of the string at the beginning of `json`, with its quotes.
fn text_len(json: &str) -> usize {
    let mut is_escaped = true;
    for (at, byte) in json.bytes().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => return at + 1,
            _ => {}
        }
    }
    json.len()
}

/// Unquotes all [`BigNumber`]s in JSON.
pub(super) fn unquote(json: &str) -> String {
    let marked = format!("\"{MARK}");
    let mut parts = json.split(&marked);
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (digits, rest) = part.split_once('"').unwrap_or((part, ""));
        out.extend([digits, rest]);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_numbers_are_read_and_written_to_the_last_digit() {
        let json = r#"{"a":"1234567890123456789 \" \\","n":123456789012345678901234567890,"e":65537,"z":[98765432109876543210]}"#;
        let quoted = quote(json);
        assert_eq!(
            quoted,
            r#"{"a":"1234567890123456789 \" \\","n":"123456789012345678901234567890","e":65537,"z":["98765432109876543210"]}"#
        );
        let read: std::collections::BTreeMap<String, serde_json::Value> = serde_json::from_str(&quoted).unwrap();
        let number = |name: &str| serde_json::from_value::<BigNumber>(read[name].clone()).unwrap();
        assert_eq!(number("e").0.expose(), &[1, 0, 1]);
        assert_eq!(unquote(&serde_json::to_string(&[number("n"), number("e")]).unwrap()), "[123456789012345678901234567890,65537]");
        assert!(serde_json::from_str::<BigNumber>("\"12a\"").is_err());
    }

    #[test]
    fn invalid_json_does_not_panic() {
        for text in ["", "\"", "\"\\", "12345678901234567890", "é\"é"] {
            assert!(quote(text).len() >= text.len());
        }
    }
}
