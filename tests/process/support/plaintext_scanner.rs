//! Searches files for secrets that must not be stored in plain text: as they are, in hexadecimal, and in base64 at any offset.

use std::fs;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};

/// Shorter patterns would match by chance.
const FORM_BYTES_MIN: usize = 8;

/// Patterns to search for. Each has a name, so that a failure doesn't print the secret.
pub struct PlaintextScanner {
    forms: Vec<(&'static str, Vec<u8>)>,
    /// Two-byte prefixes of all patterns, as a fast filter.
    prefixes: Vec<bool>,
}

impl PlaintextScanner {
    pub fn new() -> Self {
        Self { forms: Vec::new(), prefixes: vec![false; 1 << 16] }
    }

    pub fn add(&mut self, name: &'static str, needle: impl AsRef<[u8]>) {
        let needle = needle.as_ref();
        let mut forms = vec![needle.to_vec(), hex::encode(needle).into_bytes(), hex::encode_upper(needle).into_bytes()];
        // Base64 of a text that contains the needle depends on the number of preceding bytes, modulo three.
        for offset in 0..3 {
            let mut text = vec![0; offset];
            text.extend_from_slice(needle);
            for coded in [STANDARD_NO_PAD.encode(&text), URL_SAFE_NO_PAD.encode(&text)] {
                let first = (offset * 8).div_ceil(6);
                let last = text.len() * 8 / 6;
                forms.push(coded.as_bytes()[first..last].to_vec());
            }
        }
        for form in forms {
            assert!(form.len() >= FORM_BYTES_MIN, "{name} is too short to be searched for");
            self.prefixes[usize::from(form[0]) << 8 | usize::from(form[1])] = true;
            self.forms.push((name, form));
        }
    }

    /// Returns the names of the secrets in `bytes`.
    pub fn matches_in(&self, bytes: &[u8]) -> Vec<&'static str> {
        let mut matches = Vec::new();
        for (at, pair) in bytes.windows(2).enumerate() {
            if self.prefixes[usize::from(pair[0]) << 8 | usize::from(pair[1])] {
                let matching_forms = self.forms.iter().filter(|(_, form)| bytes[at..].starts_with(form));
                matches.extend(matching_forms.map(|(name, _)| *name));
            }
        }
        matches.sort_unstable();
        matches.dedup();
        matches
    }

    /// Returns the secrets in all files below `folder`, with their files.
    pub fn matches_below(&self, folder: &Path) -> Vec<String> {
        let mut matches = Vec::new();
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                matches.extend(self.matches_below(&path));
            } else if let Ok(bytes) = fs::read(&path) {
                matches.extend(self.matches_in(&bytes).iter().map(|name| format!("{name} in {}", path.display())));
            }
        }
        matches
    }
}

#[test]
fn a_secret_is_found_in_all_encodings_and_positions() {
    let mut needles = PlaintextScanner::new();
    needles.add("canary", "canary-7f3a9c51d2e8");
    for offset in ["", "x", "xy", "xyz", "{\"a\":\""] {
        let text = format!("{offset}canary-7f3a9c51d2e8\"}}");
        let forms = [text.clone(), hex::encode(&text), STANDARD_NO_PAD.encode(&text), URL_SAFE_NO_PAD.encode(&text)];
        for form in forms {
            assert_eq!(needles.matches_in(form.as_bytes()), ["canary"], "{form}");
        }
    }
    assert!(needles.matches_in(b"canary-7f3a9c51d2e and others").is_empty());
}
