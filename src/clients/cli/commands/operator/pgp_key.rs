//! Reads public PGP keys from files, for `init`, `rekey` and `generate-root`. The API expects them in base64.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::failure::Failure;
use crate::input::read_bytes;
use crate::invocation::Invocation;

/// Reads the keys of a flag, which is a list of files.
pub fn pgp_keys(run: &Invocation, flag: &str) -> Result<Vec<String>, Failure> {
    let files = run.parsed.list(flag).iter().flat_map(|list| list.split(',')).map(str::trim).filter(|file| !file.is_empty());
    let keys = files.map(pgp_key).collect::<Result<Vec<_>, _>>()?;
    // An unset shell variable must not turn encrypted shares into plain ones.
    if keys.is_empty() && run.parsed.has(flag) { Err(Failure::local(format!("-{flag} names no file"))) } else { Ok(keys) }
}

/// Reads a key from a file: binary, armored or in base64.
pub fn pgp_key(file: &str) -> Result<String, Failure> {
    let failed = |text: String| Failure::local(format!("Error reading PGP key: {text}"));
    if let Some(user) = file.strip_prefix("keybase:") {
        return Err(failed(format!("keybase: is not supported: save the public key of {user:?} to a file, and name the file")));
    }
    let key = in_base64(&read_bytes(file.strip_prefix('@').unwrap_or(file)).map_err(failed)?);
    // The API takes an empty key for none, and would return the secret in plain text.
    if key.is_empty() { Err(failed(format!("{file} contains no key"))) } else { Ok(key) }
}

fn in_base64(bytes: &[u8]) -> String {
    match str::from_utf8(bytes) {
        // The first byte of a binary key can't begin a text.
        Err(_) => STANDARD.encode(bytes),
        Ok(text) => armored(text).unwrap_or_else(|| text.split_whitespace().collect()),
    }
}

/// Returns the body of an armored key, without headers and checksum (RFC 9580, 6.2).
fn armored(text: &str) -> Option<String> {
    let mut lines = text.lines().map(str::trim).skip_while(|line| !line.starts_with("-----BEGIN PGP "));
    lines.next()?;
    let body = lines.skip_while(|line| !line.is_empty()).take_while(|line| !line.starts_with("-----") && !line.starts_with('='));
    Some(body.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_in_all_formats_are_sent_in_base64() {
        let armored = "Key of Ann\n-----BEGIN PGP PUBLIC KEY BLOCK-----\r\nComment: a: b\r\n\r\nmQEN\r\nAAE=\r\n=njUN\r\n-----END PGP PUBLIC KEY BLOCK-----\r\n";
        for bytes in [armored.as_bytes(), b"mQEN\nAAE=\n", &[0x99, 0x01, 0x0d, 0x00, 0x01]] {
            assert_eq!(in_base64(bytes), "mQENAAE=");
        }
    }

    #[test]
    fn a_file_that_yields_no_key_is_an_error() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for text in ["", " \n", "-----BEGIN PGP PUBLIC KEY BLOCK-----\r\rmQEN\r-----END PGP PUBLIC KEY BLOCK-----\r"] {
            std::fs::write(&file, text).unwrap();
            assert!(pgp_key(file.path().to_str().unwrap()).unwrap_err().text.ends_with("contains no key"), "{text:?}");
        }
    }

    #[test]
    fn keybase_users_are_rejected_with_a_hint() {
        let error = pgp_key("keybase:ann").unwrap_err();
        assert!(format!("{error:?}").contains("save the public key of \\\"ann\\\" to a file"), "{error:?}");
    }
}
