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

#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used, reason = "tests")]
pub mod inputs {
    //! Generators of inputs that are nearly valid, which reach more of a parser than random bytes.

    use std::fs;
    use std::path::PathBuf;

    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::{Index, select};
    use proptest::test_runner::{Config, RngSeed, TestRunner};

    /// Checks `property` with the files in `tests/fuzz/seeds/NAME` and with `count` variations of them, the same in each run.
    #[track_caller]
    pub fn check(property: fn(&[u8]), cases: u32, name: &str) {
        // Not `CARGO_MANIFEST_DIR`: checkouts share their builds, so it may name another one.
        let package = std::env::current_dir().unwrap();
        let folder = package.ancestors().map(|root| root.join("tests/fuzz/seeds")).find(|seeds| seeds.is_dir()).unwrap().join(name);
        let mut files: Vec<PathBuf> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
        files.sort_unstable();
        let samples: Vec<Vec<u8>> = files.iter().map(|file| fs::read(file).unwrap()).collect();
        samples.iter().for_each(|sample| property(sample));
        let edits = vec((any::<Index>(), 0..5_u8, any::<Index>(), any::<u8>()), 1..6);
        let inputs = (select(samples.clone()), select(samples), edits).prop_map(|(sample, other, edits)| edited(sample, &other, &edits));
        always(inputs, cases, |bytes| property(&bytes));
    }

    /// Checks `property` with generated values, the same in each run.
    #[track_caller]
    pub fn always<S: Strategy>(values: S, cases: u32, property: impl Fn(S::Value)) {
        let config = Config { cases, failure_persistence: None, rng_seed: RngSeed::Fixed(0xC0FFE5), ..Config::default() };
        let result = TestRunner::new(config).run(&values, |value| {
            property(value);
            Ok(())
        });
        if let Err(error) = result {
            panic!("{error}");
        }
    }

    fn edited(mut bytes: Vec<u8>, other: &[u8], edits: &[(Index, u8, Index, u8)]) -> Vec<u8> {
        for (at, edit, to, byte) in edits {
            let at = at.index(bytes.len() + 1);
            let end = at + to.index(bytes.len() - at + 1);
            match edit {
                0 => bytes.insert(at, *byte),
                1 => bytes.truncate(at),
                2 => drop(bytes.drain(at..end)),
                3 => {
                    let from = to.index(other.len() + 1);
                    bytes.splice(at..at, other[from..].iter().copied());
                }
                _ => bytes[at..end].iter_mut().take(1).for_each(|there| *there = *byte),
            }
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use inputs::check;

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
