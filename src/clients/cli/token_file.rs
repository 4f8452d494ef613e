//! Stored token of the user: environment variable, helper program, or `~/.vault-token`.
//!
//! The file contains only the token, has mode 0600, and is replaced atomically.
//! Not here: prompts for a token (`commands::login`).

use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use super::config::environment;
use super::failure::Failure;
use coffer_files::Access;
use coffer_types::{Secret, hcl, text};

/// Returns the token of the environment, or else the stored token.
///
/// # Errors
/// If the file or the helper program cannot be read, or the token contains invalid characters.
pub fn find() -> Result<Option<Secret<String>>, Failure> {
    let text = match environment("TOKEN") {
        Some(token) => token,
        None => stored()?,
    };
    let token = text::trim(&text).to_owned();
    if token.chars().any(|c| c.is_control() || !c.is_ascii()) {
        return Err(Failure::local("the token contains non-printable characters"));
    }
    Ok((!token.is_empty()).then(|| Secret::new(token)))
}

/// Stores a token for later calls.
///
/// # Errors
/// If the token cannot be written.
pub fn store(token: &Secret<String>) -> Result<(), Failure> {
    if let Some(program) = helper()? {
        return run_helper(&program, "store", Some(token.expose())).map(|_| ());
    }
    let path = path()?;
    coffer_files::replace(&path, token.expose().as_bytes(), Access::PRIVATE)
        .map_err(|error| Failure::local(format!("cannot write {}: {error}", path.display())))
}

fn stored() -> Result<String, Failure> {
    if let Some(program) = helper()? {
        return run_helper(&program, "get", None);
    }
    // Without a home folder there is no token. Init systems start servers this way.
    let Ok(path) = path() else { return Ok(String::new()) };
    let failed = |why: String| Failure::local(format!("cannot read the token from {}: {why}", path.display()));
    match fs::read(&path) {
        Ok(bytes) => text::decode(bytes).map_err(|error| failed(error.to_string())),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(String::new()),
        Err(error) => Err(failed(error.to_string())),
    }
}

fn home() -> Option<PathBuf> {
    std::env::var_os("HOME").filter(|home| !home.is_empty()).map(PathBuf::from)
}

/// Returns the path of the token file.
///
/// # Errors
/// If the user has no home folder.
pub fn path() -> Result<PathBuf, Failure> {
    home().map(|home| home.join(".vault-token")).ok_or_else(|| Failure::local("HOME is not set, so the token cannot be stored"))
}

/// Returns the helper program of the client configuration.
fn helper() -> Result<Option<String>, Failure> {
    let Some(path) = environment("CONFIG_PATH").map(PathBuf::from).or_else(|| home().map(|home| home.join(".vault"))) else {
        return Ok(None);
    };
    let Ok(bytes) = fs::read(&path) else { return Ok(None) };
    let failed = |what: String| Failure::local(format!("error reading the client configuration {}: {what}", path.display()));
    let text = text::decode(bytes).map_err(|error| failed(error.to_string()))?;
    let lines = hcl::read(&text).map_err(|error| failed(error.to_string()))?;
    let body = hcl::HclValue::Object(lines).into_json();
    let body = body.as_object().ok_or_else(|| failed("expected keys and values".to_owned()))?;
    if let Some(key) = body.keys().find(|key| *key != "token_helper") {
        return Err(failed(format!("invalid key {key:?}")));
    }
    match body.get("token_helper").and_then(|value| value.as_str()) {
        None | Some("") => Ok(None),
        Some(program) if program.starts_with('/') => Ok(Some(program.to_owned())),
        Some(program) => Err(failed(format!("token_helper must be an absolute path, not {program:?}"))),
    }
}

fn run_helper(program: &str, verb: &str, input: Option<&str>) -> Result<String, Failure> {
    let failed = |what: String| Failure::local(format!("token helper {program}: {what}"));
    let mut child = Command::new("/bin/sh")
        .arg("-c")
        .arg(format!("{program} {verb}"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| failed(error.to_string()))?;
    if let (Some(text), Some(mut pipe)) = (input, child.stdin.take()) {
        pipe.write_all(text.as_bytes()).map_err(|error| failed(error.to_string()))?;
    }
    let output = child.wait_with_output().map_err(|error| failed(error.to_string()))?;
    if output.status.success() { Ok(String::from_utf8_lossy(&output.stdout).into_owned()) } else { Err(failed(output.status.to_string())) }
}
