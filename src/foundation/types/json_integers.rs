//! Integers of a JSON body. Those beyond 64 bits would be stored as rounded floats, and are often identifiers, so they are rejected.
//!
//! Fractions and exponents are floats for every JSON parser (RFC 8259, section 6), and only secrets keep their digits (`exact_numbers`).
//! Not here: whether the text is JSON (`json_object` has parsed it before).

/// Checks all integers of `json`, which is well-formed.
///
/// # Errors
/// If an integer doesn't fit in 64 bits. The text doesn't contain the integer.
pub fn check_integers(json: &[u8]) -> Result<(), &'static str> {
    let mut rest = json;
    while let Some(start) = rest.iter().position(|byte| *byte == b'"' || *byte == b'-' || byte.is_ascii_digit()) {
        let token = &rest[start..];
        let end = if token[0] == b'"' { string_len(token) } else { number_len(token) };
        if token[0] != b'"' && !is_exact(&token[..end]) {
            return Err("an integer has more than 64 bits and would be rounded: send it as a string");
        }
        rest = &token[end..];
    }
    Ok(())
}

/// Bytes of the string at the beginning of `text`, with its quotes.
fn string_len(text: &[u8]) -> usize {
    let mut is_escaped = true;
    let closing = text.iter().position(|byte| {
        let is_end = *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        is_end
    });
    closing.map_or(text.len(), |closing| closing + 1)
}

fn number_len(text: &[u8]) -> usize {
    text.iter().position(|byte| !matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E')).unwrap_or(text.len())
}

/// Accepts floats, and integers of at most 64 bits.
fn is_exact(number: &[u8]) -> bool {
    let number = std::str::from_utf8(number).unwrap_or_default();
    number.contains(['.', 'e', 'E']) || number.parse::<i64>().is_ok() || number.parse::<u64>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_are_exact_and_fractions_are_floats() {
        for number in ["0", "-9223372036854775808", "18446744073709551615", "2.50", "0.1000000000000000055", "1e-400", "1.5E+30"] {
            assert_eq!(check_integers(number.as_bytes()), Ok(()), "{number}");
        }
        for number in ["18446744073709551616", "-9223372036854775809", "[1, 123456789012345678901234567890]"] {
            assert!(check_integers(number.as_bytes()).is_err(), "{number}");
        }
    }

    #[test]
    fn strings_are_skipped() {
        let long = "18446744073709551616";
        assert_eq!(check_integers(format!(r#"{{"{long}": "{long}", "a\\\"{long}": [0.5, "\\", -3]}}"#).as_bytes()), Ok(()));
        assert!(check_integers(format!(r#"{{"a": "\\", "b": {long}}}"#).as_bytes()).is_err());
    }
}
