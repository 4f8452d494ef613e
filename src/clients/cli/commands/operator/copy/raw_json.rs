//! Finds a member in JSON without parsing it, because parsed numbers lose digits.

/// Returns the text of the member `name` of `object`, which must be valid JSON. Finds only names without escapes.
pub(super) fn member<'j>(object: &'j [u8], name: &str) -> Option<&'j [u8]> {
    let key = format!("\"{name}\"");
    let (mut depth, mut is_in_text, mut is_escaped) = (0_usize, false, false);
    let (mut start, mut is_match) = (0, false);
    for (at, byte) in object.iter().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' if is_in_text => is_escaped = true,
            b'"' => is_in_text = !is_in_text,
            _ if is_in_text => {}
            b',' | b'}' if depth == 1 && is_match => return Some(object.get(start..at)?.trim_ascii()),
            b':' if depth == 1 => (is_match, start) = (object.get(start..at)?.trim_ascii() == key.as_bytes(), at + 1),
            b',' if depth == 1 => start = at + 1,
            b'{' if depth == 0 => (depth, start) = (1, at + 1),
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.checked_sub(1)?,
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_member_keeps_its_text() {
        let member = |json: &'static str| super::member(json.as_bytes(), "data").map(|text| std::str::from_utf8(text).unwrap());
        assert_eq!(member(r#"{"a":{"data":1},"b":"\",\"data\":\\", "data" : {"n":1.10,"s":"},"} }"#), Some(r#"{"n":1.10,"s":"},"}"#));
        assert_eq!(member(r#"{"data":[123456789012345678901234567890],"a":1}"#), Some("[123456789012345678901234567890]"));
        assert_eq!(member(r#"{"a":["data",{"data":1}],"b":"data"}"#), None);
    }
}
