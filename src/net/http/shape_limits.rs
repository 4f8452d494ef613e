//! A listener's limits for tokens and for the shape of JSON bodies. They can only tighten those of the parser, which runs later, and maybe
//! on another node. So this check scans the body without building its values.

use super::parse;
use super::response::HttpResponse;
use coffer_core::RawRequest;
use coffer_types::limits::{JSON_DEPTH_MAX, JSON_ELEMENTS_MAX, JSON_ITEMS_MAX, JSON_STRING_BYTES_MAX, TOKEN_BYTES_MAX};
use coffer_types::text::strip_bom;

/// `max_json_*` and `max_token_header_size`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShapeLimits {
    /// Levels of nesting.
    pub depth: usize,
    /// Bytes of a string or key. An escaped character counts once.
    pub string_bytes: usize,
    /// Entries of one object.
    pub entries: usize,
    /// Elements of one array.
    pub elements: usize,
    /// Values, keys and punctuation marks of a body.
    pub json_tokens: usize,
    /// Bytes of the client's token.
    pub token_bytes: usize,
}

impl Default for ShapeLimits {
    fn default() -> Self {
        Self {
            depth: JSON_DEPTH_MAX,
            string_bytes: JSON_STRING_BYTES_MAX,
            entries: JSON_ITEMS_MAX,
            elements: JSON_ELEMENTS_MAX,
            json_tokens: usize::MAX,
            token_bytes: TOKEN_BYTES_MAX,
        }
    }
}

fn within(count: usize, limit: usize, text: &str) -> Result<(), String> {
    if count > limit { Err(format!("{text} of {limit}")) } else { Ok(()) }
}

impl ShapeLimits {
    pub(super) fn check(&self, raw: &RawRequest) -> Result<(), HttpResponse> {
        if *self == Self::default() {
            return Ok(());
        }
        let token_bytes = parse::token(raw)?.map_or(0, |token| token.expose().len());
        within(token_bytes, self.token_bytes, "authentication token exceeds maximum allowed header size")
            .map_err(|text| format!("{text} bytes"))
            .and_then(|()| self.check_json(strip_bom(&raw.body).trim_ascii_start()))
            .map_err(|text| HttpResponse::error(400, text))
    }

    fn check_json(&self, body: &[u8]) -> Result<(), String> {
        if !body.starts_with(b"{") {
            return Ok(());
        }
        let (mut bytes, mut open, mut tokens) = (body.iter().copied().peekable(), Vec::new(), 0);
        while let Some(byte) = bytes.find(|byte| !byte.is_ascii_whitespace()) {
            match byte {
                b'{' => open.push((1, self.entries, "JSON object exceeds allowed entry count")),
                b'[' => open.push((1, self.elements, "JSON array exceeds allowed element count")),
                b'}' | b']' => open.pop().map_or(Ok(()), |(items, limit, text)| within(items, limit, text))?,
                b',' => open.last_mut().into_iter().for_each(|(items, ..)| *items += 1),
                b':' => {}
                b'"' => within(skip_string(&mut bytes), self.string_bytes, "JSON string value exceeds allowed length")?,
                _ => while bytes.next_if(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(byte)).is_some() {},
            }
            tokens += 1;
            within(open.len(), self.depth, "JSON input exceeds allowed nesting depth")?;
            within(tokens, self.json_tokens, "JSON payload exceeds allowed token count")?;
        }
        Ok(())
    }
}

/// Returns the length of a string whose opening quote is consumed.
fn skip_string(bytes: &mut impl Iterator<Item = u8>) -> usize {
    let mut length = 0;
    while let Some(byte) = bytes.next().filter(|byte| *byte != b'"') {
        if byte == b'\\' && bytes.next() == Some(b'u') {
            bytes.nth(3);
        }
        length += 1;
    }
    length
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_limit_is_exact() {
        let limits = ShapeLimits { depth: 2, string_bytes: 3, entries: 2, elements: 3, json_tokens: 15, ..ShapeLimits::default() };
        assert_eq!(limits.check_json(br#"{"[[,": [true, -1.5e3, null], "b": "\"\u0041\\"}"#), Ok(()));
        for (body, text) in [
            (r#"{"a":{"b":{}}}"#, "nesting depth of 2"),
            (r#"{"abcd":1}"#, "length of 3"),
            (r#"{"a":1,"b":1,"c":1}"#, "entry count of 2"),
            (r#"{"a":[1,2,3,4]}"#, "element count of 3"),
            (r#"{"a":[1,2,3],"b":[]}"#, "token count of 15"),
        ] {
            assert!(limits.check_json(body.as_bytes()).unwrap_err().ends_with(text), "{body}");
        }
    }
}
