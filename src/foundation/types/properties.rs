//! Properties of the parsers in this folder, checked with generated inputs.
//!
//! Each folder with a parser has a file like this one. Its functions accept any bytes and panic if a property doesn't hold. Tests call them
//! with the same inputs in each run, `tests/fuzz` with those of a fuzzer.

use super::hcl::{self, HclValue};
use super::{ApiPath, Timestamp, Ttl};

/// Every parsed item has a position in the text, and the JSON form of a text parses to the same value.
pub fn hcl(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    let Ok(lines) = hcl::read(text) else { return };
    let line_ends = text.bytes().filter(|byte| matches!(byte, b'\n' | b'\r')).count();
    assert!(lines.iter().all(|line| line.line <= line_ends + 1 && !line.keys.is_empty()));
    let json = HclValue::Object(lines).into_json();
    let again = hcl::read(&json.to_string()).map(|lines| HclValue::Object(lines).into_json());
    assert_eq!(again, Ok(json));
}

/// A duration or a time is parsed from its own output.
pub fn time(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    if let Ok(ttl) = Ttl::parse(text) {
        assert_eq!(Ttl::parse(&ttl.go_string()), Ok(ttl));
    }
    if let Some(at) = Timestamp::parse_rfc3339(text) {
        assert_eq!(Timestamp::parse_rfc3339(&at.rfc3339()), Some(at));
    }
}

/// An accepted path is canonical.
pub fn path(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    let Ok(path) = ApiPath::parse(text) else { return };
    assert_eq!(ApiPath::parse(path.as_str()).as_ref(), Ok(&path));
    assert!(!path.as_str().starts_with('/') && !path.as_str().contains("//"));
    assert!(!path.as_str().split('/').any(|part| matches!(part, "." | "..")));
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_testkit::inputs::check;

    #[test]
    fn hcl_and_json_have_the_same_meaning() {
        check(hcl, 5_000, "hcl");
    }

    #[test]
    fn durations_round_trip() {
        check(time, 5_000, "time");
    }

    #[test]
    fn paths_have_one_form() {
        check(path, 5_000, "path");
    }
}
