//! Prompts: hidden input on a terminal, otherwise one line of standard input.

use std::io::{self, BufRead, IsTerminal, Read, Write};

use super::failure::Failure;
use coffer_types::{Secret, text};

/// Reports whether standard input is a terminal.
pub fn is_terminal() -> bool {
    std::io::stdin().is_terminal()
}

/// Prompts for a secret without echo. Reads one line of standard input if there is no terminal.
///
/// # Errors
/// If no value can be read, or prompts are not allowed.
pub fn secret(question: &str, is_allowed: bool) -> Result<Secret<String>, Failure> {
    if !is_allowed {
        return Err(Failure::local("a value is missing, and -non-interactive forbids a prompt"));
    }
    if is_terminal() {
        // Prompt on standard error, because standard output may go to a file.
        let mut err = std::io::stderr();
        let _ = write!(err, "{question}").and_then(|()| err.flush());
        let input = rpassword::read_password().map_err(|error| Failure::local(format!("cannot read from the terminal: {error}")))?;
        return Ok(Secret::new(input.trim().to_owned()));
    }
    let line = Secret::new(line_of(&mut std::io::stdin().lock())?);
    if line.expose().is_empty() {
        return Err(Failure::local("standard input is empty and not a terminal: pass the value as an argument or through a pipe"));
    }
    Ok(line)
}

/// Prompts for `count` unseal keys.
///
/// # Errors
/// As [`secret`], and if a key is repeated.
pub fn unseal_keys(count: u8, is_allowed: bool) -> Result<Vec<Secret<String>>, Failure> {
    let mut keys: Vec<Secret<String>> = Vec::new();
    for number in 1..=count {
        let key = secret(&format!("Unseal Key {number} of {count} (will be hidden): "), is_allowed);
        if is_allowed && is_terminal() {
            eprintln!();
        }
        let key = key.map_err(|failure| failure.during(&format!("Error reading unseal key {number} of {count}")))?;
        if let Some(earlier) = keys.iter().position(|earlier| earlier.expose() == key.expose()) {
            return Err(Failure::local(format!("key {number} is the same as key {}: {count} different keys are needed", earlier + 1)));
        }
        keys.push(key);
    }
    Ok(keys)
}

/// Returns the next line that isn't empty, without surrounding blanks.
fn line_of(input: &mut dyn BufRead) -> Result<String, Failure> {
    let failed = |error: String| Failure::local(format!("cannot read standard input: {error}"));
    let is_line_end = |byte: &io::Result<u8>| matches!(byte, Ok(b'\r' | b'\n'));
    let line = input.bytes().skip_while(is_line_end).take_while(|byte| !is_line_end(byte));
    let mut bytes = line.collect::<io::Result<Vec<u8>>>().map_err(|error| failed(error.to_string()))?;
    if bytes.starts_with(&[0xff, 0xfe]) || bytes.starts_with(&[0xfe, 0xff]) {
        // In UTF-16, that byte was only a part of the line end.
        bytes.extend((bytes.len() % 2 == 1 || input.fill_buf().is_ok_and(|rest| !rest.is_empty())).then_some(b'\n'));
        input.read_to_end(&mut bytes).map_err(|error| failed(error.to_string()))?;
    }
    let text = text::decode(bytes).map_err(|error| failed(error.to_string()))?;
    Ok(text.trim().split(['\n', '\r']).next().unwrap_or_default().trim_end().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_may_have_byte_order_marks_and_other_encodings() {
        let wide: Vec<u8> = "\u{feff}key=\r\nmore\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [&b"key="[..], b" key= \r\nmore", b"key=\rmore\r", "\u{feff}key=\n".as_bytes(), &wide] {
            assert_eq!(line_of(&mut &*bytes).unwrap(), "key=", "{bytes:?}");
        }
        for mut lines in [&b"a\rb\r"[..], b"a\r\nb\r\n", b"a\n\nb"] {
            assert_eq!([(); 3].map(|()| line_of(&mut lines).unwrap()), ["a", "b", ""]);
        }
        assert!(line_of(&mut &b"M\xfcller\n"[..]).unwrap_err().text.contains("line 1 is not UTF-8"));
    }
}
