//! Keys of the old server: unseal keys from a file, standard input or prompts, or the auto-unseal service through a command.

use std::io::Write;
use std::process::{Command, Stdio};

use super::failed;
use crate::failure::Failure;
use crate::invocation::Invocation;
use crate::{named_file, prompt};
use coffer_types::Secret;
use coffer_vault_backup::{Backup, SealConfig, SealKey, UnsealedBackup, parse_key};
use data_encoding::BASE64;

/// Largest file with unseal keys. 255 shares have less than 32 KiB.
const KEYS_BYTES_MAX: usize = 64 * 1024;

/// Type of the seal with a key in the server's configuration.
const STATIC: &str = "static";

/// Unseals `backup`.
pub(super) fn unseal(run: &Invocation, backup: Backup) -> Result<UnsealedBackup, Failure> {
    let seal = backup.seal_config().map_err(failed)?;
    if let Some(command) = run.text("unwrap-command") {
        if seal.is_shamir() {
            return Err(Failure::local("-unwrap-command: the old server has no auto-unseal, so its unseal keys are required"));
        }
        return backup.unseal(SealKey::Service(&|value| unwrap(command, value))).map_err(failed);
    }
    if !seal.is_shamir() && seal.kind != STATIC {
        return Err(Failure::local(format!(
            "the old server has auto-unseal of type {:?}: pass a command that decrypts with its key, as -unwrap-command=COMMAND. Recovery keys \
             cannot decrypt a backup",
            seal.kind
        )));
    }
    let keys = match run.text("keys-file") {
        Some(path) => from_file(path)?,
        None => from_prompts(run, &seal)?,
    };
    backup.unseal(SealKey::Keys(&keys)).map_err(failed)
}

fn from_file(path: &str) -> Result<Vec<Secret<Vec<u8>>>, Failure> {
    let unreadable = |error: &dyn std::fmt::Display| Failure::local(format!("-keys-file={path}: {error}"));
    let bytes = named_file::read(path.as_ref()).map_err(|error| unreadable(&error))?;
    if bytes.expose().len() > KEYS_BYTES_MAX {
        return Err(unreadable(&"the file is too large for unseal keys"));
    }
    let text = str::from_utf8(bytes.expose()).map_err(|error| unreadable(&error))?;
    let lines = text.split(['\n', '\r']).map(str::trim).filter(|line| !line.is_empty());
    lines.map(parse_key).collect::<Result<_, _>>().map_err(|error| unreadable(&error))
}

/// Prompts until there are enough keys.
fn from_prompts(run: &Invocation, seal: &SealConfig) -> Result<Vec<Secret<Vec<u8>>>, Failure> {
    let count = if seal.is_shamir() { seal.secret_threshold.max(1) } else { 1 };
    let question = |number: usize| match seal.is_shamir() {
        true => format!("Unseal key {number} of {count} of the old server (will be hidden): "),
        false => "Key of the old server's static seal (will be hidden): ".to_owned(),
    };
    let mut keys = Vec::new();
    for number in 1..=count {
        let key = prompt::secret(&question(number), run.may_ask()).map_err(|failure| {
            match failure.text.starts_with("standard input is empty") {
                true => {
                    Failure::local(format!("standard input has {} of {count} keys of the old server: pass one in each line", keys.len()))
                }
                false => failure,
            }
        })?;
        if prompt::is_terminal() {
            eprintln!();
        }
        keys.push(parse_key(key.expose()).map_err(failed)?);
    }
    Ok(keys)
}

/// Runs `command` with `value` as its standard input, and returns its output. Most commands print base64.
fn unwrap(command: &str, value: &[u8]) -> Result<Secret<Vec<u8>>, String> {
    let start = Command::new("sh").args(["-c", command]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    let mut child = start.map_err(|error| format!("sh cannot be started: {error}"))?;
    let mut stdin = child.stdin.take().ok_or("the command has no standard input")?;
    // A command that doesn't read its input may end before. Its exit status shows whether it failed. The value is smaller than a pipe's buffer.
    let _ = stdin.write_all(value);
    drop(stdin);
    let output = child.wait_with_output().map_err(|error| error.to_string())?;
    let printed = Secret::new(output.stdout);
    if !output.status.success() {
        return Err(format!("the command failed: {}", output.status));
    }
    match BASE64.decode(printed.expose().trim_ascii()) {
        Ok(decoded) if !decoded.is_empty() => Ok(Secret::new(decoded)),
        _ => Ok(printed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_decrypt_standard_input() {
        assert_eq!(unwrap("tr a-z b-za", b"gdkkn[").unwrap().expose(), b"hello[");
        assert_eq!(unwrap("echo aGVsbG8=", b"x").unwrap().expose(), b"hello");
        assert!(unwrap("exit 3", b"x").unwrap_err().contains("exit status: 3"));
    }
}
