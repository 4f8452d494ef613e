//! Texts that may hold any bytes, as Go's do: a decoded keystore, or UTF-16.
//!
//! A `String` holds UTF-8 only, so each other byte becomes one character at the end of the private use area, and a byte again when the text
//! is written, hashed or encoded.

use std::borrow::Cow;

/// The character of the byte zero, which never occurs: ASCII is always UTF-8.
const FIRST: u32 = 0x10_ff00;

/// Converts bytes to a text.
pub fn text_of(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().filter_map(|byte| char::from_u32(FIRST + u32::from(*byte))));
    }
    text
}

/// Returns the byte that a character stands for.
pub fn byte_of(c: char) -> Option<u8> {
    u32::from(c).checked_sub(FIRST).and_then(|byte| u8::try_from(byte).ok()).filter(|byte| !byte.is_ascii())
}

/// Converts a text back to its bytes.
pub fn bytes_of(text: &str) -> Cow<'_, [u8]> {
    if !text.contains(|c| byte_of(c).is_some()) {
        return Cow::Borrowed(text.as_bytes());
    }
    let mut bytes = Vec::with_capacity(text.len());
    for c in text.chars() {
        match byte_of(c) {
            Some(byte) => bytes.push(byte),
            None => bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    Cow::Owned(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn all_bytes_survive(bytes: Vec<u8>) {
            let text = text_of(&bytes);
            proptest::prop_assert_eq!(bytes_of(&text).into_owned(), bytes);
        }
    }
}
