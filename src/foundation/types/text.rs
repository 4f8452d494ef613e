//! Text as people save it: with a byte-order mark, in UTF-16, with the line ends of any system; and globs over names. Pure.
//!
//! Wherever a file, standard input or a policy comes in, it comes through here. Not here: what the text means.

use std::borrow::Cow;

/// The byte-order mark, with which some editors begin a file. It identifies the encoding and isn't part of the text.
pub const BYTE_ORDER_MARK: char = '\u{feff}';

/// Bytes that are neither UTF-8 nor marked as UTF-16.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "line {line} is not UTF-8, as when a file is saved in a Windows code page: save it as UTF-8 (encode binary data, for example as base64)"
)]
pub struct NotUtf8 {
    /// The first is 1.
    pub line: usize,
}

/// The text of a file: UTF-8, or UTF-16 with its mark, as PowerShell's `>` writes it.
///
/// # Errors
/// If it is in another encoding, or no text.
pub fn decode(bytes: Vec<u8>) -> Result<String, NotUtf8> {
    match bytes.as_slice() {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        _ => {
            let mut text = String::from_utf8(bytes)
                .map_err(|error| NotUtf8 { line: line_after(&error.as_bytes()[..error.utf8_error().valid_up_to()]) })?;
            if text.starts_with(BYTE_ORDER_MARK) {
                text.drain(..BYTE_ORDER_MARK.len_utf8());
            }
            Ok(text)
        }
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, NotUtf8> {
    let (pairs, odd) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(pairs.len());
    for c in char::decode_utf16(pairs.iter().map(|pair| unit(*pair))) {
        text.push(c.map_err(|_| NotUtf8 { line: line_after(text.as_bytes()) })?);
    }
    if odd.is_empty() { Ok(text) } else { Err(NotUtf8 { line: line_after(text.as_bytes()) }) }
}

fn line_after(text: &[u8]) -> usize {
    1 + text.iter().filter(|byte| **byte == b'\n').count()
}

/// Decodes bytes such as JSON, or PEM with comments in any encoding: only a byte-order mark changes them.
pub fn strip_bom(bytes: &[u8]) -> Cow<'_, [u8]> {
    match bytes {
        [0xef, 0xbb, 0xbf, rest @ ..] => Cow::Borrowed(rest),
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => decode(bytes.to_vec()).map_or(Cow::Borrowed(bytes), |text| Cow::Owned(text.into_bytes())),
        _ => Cow::Borrowed(bytes),
    }
}

/// The text without a mark at its beginning, and with `\n` as the end of each line.
pub fn normalize_newlines(text: &str) -> Cow<'_, str> {
    let text = text.trim_start_matches(BYTE_ORDER_MARK);
    if text.contains('\r') { Cow::Owned(text.replace("\r\n", "\n").replace('\r', "\n")) } else { Cow::Borrowed(text) }
}

/// A setting, key or token without what a file leaves around it: blanks, line ends, a mark.
pub fn trim(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || c == BYTE_ORDER_MARK)
}

/// Explains a text that is neither JSON nor HCL, if a parser's own message would not help.
pub fn explain_unparsable(text: &str, line: usize) -> Option<String> {
    if trim(text).starts_with("```") {
        return Some("this is Markdown: remove the lines with ```".to_owned());
    }
    if text.contains('\0') {
        return Some("this is binary, or UTF-16 without a byte-order mark: save it as UTF-8".to_owned());
    }
    let is_comment = |line: &&str| ["//", "/*", "#"].iter().any(|mark| line.trim_start().starts_with(mark));
    let first_code = text.lines().find(|line| !line.trim().is_empty() && !is_comment(line));
    let is_json = first_code.is_some_and(|line| line.trim_start().starts_with('{'));
    if is_json && text.lines().take(line).any(|line| is_comment(&line)) {
        return Some("JSON has no comments".to_owned());
    }
    // Outside quotes, these characters are no part of a secret.
    let mut unquoted = text.lines().nth(line.checked_sub(1)?)?.split('"').step_by(2).flat_map(str::chars);
    unquoted.find_map(|c| match c {
        '\u{2018}'..='\u{201f}' => Some(format!("unexpected {c:?}: replace curly quotes with \"")),
        '\u{a0}' | '\u{202f}' if is_json => Some(format!("unexpected no-break space U+{:04X}: replace it with a blank", u32::from(c))),
        _ => None,
    })
}

/// Returns a number with its noun.
pub fn count(number: usize, singular: &str, plural: &str) -> String {
    format!("{number} {}", if number == 1 { singular } else { plural })
}

/// Parses a size: a number of bytes, also with `kb`, `mb`, `gb` or their binary forms.
pub fn parse_bytes(text: &str) -> Option<u64> {
    let text = text.trim().to_ascii_lowercase();
    let digits = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let number: u64 = text[..digits].parse().ok()?;
    let unit = match text[digits..].trim() {
        "" | "b" => 1,
        "k" | "kb" => 1000,
        "kib" => 1 << 10,
        "m" | "mb" => 1_000_000,
        "mib" => 1 << 20,
        "g" | "gb" => 1_000_000_000,
        "gib" => 1 << 30,
        _ => return None,
    };
    number.checked_mul(unit)
}

/// Matches `text` against `pattern`, in which every `*` stands for any characters.
pub fn glob(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == text };
    let Some(mut text) = text.strip_prefix(first) else { return false };
    let mut parts: Vec<&str> = rest.split('*').collect();
    let last = parts.pop().unwrap_or("");
    for part in parts {
        match text.find(part) {
            Some(at) => text = &text[at + part.len()..],
            None => return false,
        }
    }
    text.ends_with(last)
}

/// Checks that `name` can be a part of a path: ASCII letters, digits and `_`, with any of `between` inside.
pub fn is_name(name: &str, between: &str) -> bool {
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    name.starts_with(is_word) && name.ends_with(is_word) && name.chars().all(|c| is_word(c) || between.contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn all_encodings_result_in_the_same_text() {
        let text = "path \"ü\" {}\n😀";
        for bytes in
            [text.as_bytes().to_vec(), format!("\u{feff}{text}").into_bytes(), utf16(text, u16::to_le_bytes), utf16(text, u16::to_be_bytes)]
        {
            assert_eq!(decode(bytes.clone()).as_deref(), Ok(text), "{bytes:?}");
        }
        assert_eq!(decode(Vec::new()).as_deref(), Ok(""));
    }

    #[test]
    fn errors_contain_the_line_of_invalid_text() {
        for (bytes, line) in [(&b"a\nb\nM\xfcller\n"[..], 3), (b"\xff\xfea\0\n\0\0\xd8b\0", 2), (b"\xff\xfea\0b", 1), (b"\x80", 1)] {
            assert_eq!(decode(bytes.to_vec()), Err(NotUtf8 { line }), "{bytes:?}");
        }
    }

    #[test]
    fn binary_data_may_be_raw_or_encoded() {
        let pem = "# CA\n-----BEGIN";
        assert_eq!(*strip_bom(&utf16(pem, u16::to_le_bytes)), *pem.as_bytes());
        assert_eq!(*strip_bom(format!("\u{feff}{pem}").as_bytes()), *pem.as_bytes());
        for other in [&b"# M\xfcller\n-----BEGIN"[..], b"\xff\xfe\0", b""] {
            assert_eq!(*strip_bom(other), *other);
        }
    }

    #[test]
    fn names_contain_words_and_few_separators() {
        for (name, expected) in
            [("a", true), ("web_1.eu-west@b", true), ("", false), ("-a", false), ("a.", false), ("a b", false), ("ä", false)]
        {
            assert_eq!(is_name(name, "-.@"), expected, "{name:?}");
        }
        assert!(!is_name("web@b", "-."));
    }

    #[test]
    fn line_ends_and_surrounding_blanks_are_normalized() {
        assert_eq!(normalize_newlines("\u{feff}a\r\nb\rc\n\r\n"), "a\nb\nc\n\n");
        assert_eq!(trim("\u{feff} hvs.A \r\n"), "hvs.A");
    }

    #[test]
    fn globs_match_names() {
        assert!(glob("a*", "abc") && glob("*c", "abc") && glob("*b*", "abc") && glob("abc", "abc") && glob("*", ""));
        assert!(!glob("a*", "b") && !glob("abc", "ab") && !glob("a*a", "a") && !glob("", "a"));
        assert!(glob("a*b*c", "axxbyyc") && !glob("a*b*c", "axxcyyb"));
    }
}
