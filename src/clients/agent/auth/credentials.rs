//! Credentials of a login, read from their files at each login, because the files may change. Credentials of removed files stay in memory.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use serde_json::{Value, json};

use crate::config::{CloudMethod, Method};
use crate::describe;
use coffer_cli::{ApiCall, Client, members_of};
use coffer_types::{Secret, text};

/// Credentials for a login.
pub enum LoginPayload {
    /// The body of the login.
    Body(Value),
    /// The body needs credentials from a cloud.
    Cloud(CloudMethod),
    /// No login is needed.
    Token(Secret<String>),
}

/// Files of an auth method, and their last content.
#[derive(Clone)]
pub struct Credentials {
    method: Method,
    /// The role id, which is no secret.
    name: Option<String>,
    /// The secret id, the signed token or the password.
    secret_id_value: Option<Secret<String>>,
}

impl Credentials {
    /// Creates the reader.
    pub fn new(method: Method) -> Self {
        Self { method, name: None, secret_id_value: None }
    }

    /// Reads the credentials; blocks.
    ///
    /// # Errors
    /// If a file is missing and was never read.
    pub fn show(&mut self, client: &Client) -> Result<LoginPayload, String> {
        match &self.method {
            Method::AppRole { role_id, secret_id, removes, wrapped_at } => {
                if let Some(read) = read(role_id)? {
                    self.name = Some(read);
                }
                let role_id = self.name.as_ref().ok_or_else(|| format!("{} contains no role id", role_id.display()))?;
                let Some(path) = secret_id else { return Ok(LoginPayload::Body(json!({ "role_id": role_id }))) };
                if let Some(secret_id_text) = read(path)? {
                    let secret_id_text = Secret::new(secret_id_text);
                    if *removes {
                        remove(path, false);
                    }
                    self.secret_id_value = Some(match wrapped_at {
                        Some(expected_path) => unwrapped(client, &secret_id_text, expected_path)?,
                        None => secret_id_text,
                    });
                }
                let secret_id = self.secret_id_value.as_ref().ok_or_else(|| format!("{} contains no secret id", path.display()))?;
                Ok(LoginPayload::Body(json!({ "role_id": role_id, "secret_id": secret_id.expose() })))
            }
            Method::Jwt { role, path, removes, follows_link } => {
                if let Some(secret_id_text) = read(path)? {
                    self.secret_id_value = Some(Secret::new(secret_id_text));
                    if *removes {
                        remove(path, *follows_link);
                    }
                }
                let jwt = self.secret_id_value.as_ref().ok_or_else(|| format!("{} contains no token", path.display()))?;
                Ok(LoginPayload::Body(json!({ "role": role, "jwt": jwt.expose() })))
            }
            Method::Ldap { path, removes, follows_link, .. } => {
                // Blanks may be part of a password.
                if let Some(password) = read_trimmed(path, |text| text.trim_end_matches(['\r', '\n']))? {
                    self.secret_id_value = Some(Secret::new(password));
                    if *removes {
                        remove(path, *follows_link);
                    }
                }
                let password = self.secret_id_value.as_ref().ok_or_else(|| format!("{} contains no password", path.display()))?;
                Ok(LoginPayload::Body(json!({ "password": password.expose() })))
            }
            Method::Cert { name, .. } => Ok(LoginPayload::Body(name.as_ref().map_or_else(|| json!({}), |name| json!({ "name": name })))),
            Method::Cloud(method) => Ok(LoginPayload::Cloud(method.clone())),
            Method::TokenFile { path } => {
                let token = read(path)?.ok_or_else(|| format!("{} contains no token", path.display()))?;
                Ok(LoginPayload::Token(Secret::new(token)))
            }
        }
    }
}

/// Reads a file without surrounding blanks. `None`: the file is empty or missing.
fn read(path: &Path) -> Result<Option<String>, String> {
    read_trimmed(path, text::trim)
}

fn read_trimmed(path: &Path, trim: fn(&str) -> &str) -> Result<Option<String>, String> {
    let read_error = |why: String| format!("cannot read {}: {why}", path.display());
    match fs::read(path) {
        Ok(bytes) => {
            let text = text::decode(bytes).map_err(|error| read_error(error.to_string()))?;
            Ok(Some(trim(&text).to_owned()).filter(|text| !text.is_empty()))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(read_error(error.to_string())),
    }
}

fn remove(path: &Path, follows_link: bool) {
    let target = if follows_link { fs::canonicalize(path).ok() } else { None };
    if let Err(error) = fs::remove_file(target.as_deref().unwrap_or(path)) {
        tracing::warn!(%error, path = %path.display(), "failed to remove a credentials file after reading it");
    }
}

/// Unwraps a secret id. Checks the creation path first: an attacker who has replaced the wrapping token cannot forge it.
fn unwrapped(client: &Client, wrapping: &Secret<String>, expected_path: &str) -> Result<Secret<String>, String> {
    let lookup = ApiCall::put("sys/wrapping/lookup", json!({ "token": wrapping.expose() })).unwrapped();
    let wrapping_info =
        client.envelope(&lookup).map_err(|error| format!("failed to look up the wrapping token of the secret id: {}", describe(&error)))?;
    let wrapping_info = members_of(&wrapping_info.unwrap_or_default());
    let path = wrapping_info.get("creation_path").and_then(Value::as_str).unwrap_or_default();
    if path.trim_matches('/') != expected_path.trim_matches('/') {
        return Err(format!(
            "the wrapping token of the secret id was created at {path}, not at {expected_path}: the original one may have been stolen"
        ));
    }
    let client = client.clone().with_token(Some(wrapping.clone()));
    let opened = client.envelope(&ApiCall::put("sys/wrapping/unwrap", json!({})).unwrapped()).map_err(|error| describe(&error))?;
    let data = members_of(&opened.unwrap_or_default());
    let secret_id = data.get("secret_id").and_then(Value::as_str).ok_or("the wrapped response contains no secret id")?;
    Ok(Secret::new(secret_id.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_cli::{Connection, Parsed};

    #[test]
    fn credentials_of_removed_files_are_kept_and_new_files_replace_them() {
        let folder = tempfile::tempdir().unwrap();
        let (role, secret) = (folder.path().join("role"), folder.path().join("secret"));
        let method = Method::AppRole { role_id: role.clone(), secret_id: Some(secret.clone()), removes: true, wrapped_at: None };
        let client = Client::at(Connection::read(&Parsed::default()).unwrap()).unwrap();
        let mut credentials = Credentials::new(method);
        let mut credentials_text = || match credentials.show(&client) {
            Ok(LoginPayload::Body(body)) => body.to_string(),
            Ok(_) => "no body".to_owned(),
            Err(why) => why,
        };
        assert!(credentials_text().contains("no role id"));
        fs::write(&role, "r\n").unwrap();
        assert!(credentials_text().contains("no secret id"));
        fs::write(&secret, " s \r\n").unwrap();
        for _ in 0..2 {
            assert_eq!(credentials_text(), r#"{"role_id":"r","secret_id":"s"}"#);
            assert!(!secret.exists());
        }
        fs::write(&secret, "t").unwrap();
        assert_eq!(credentials_text(), r#"{"role_id":"r","secret_id":"t"}"#);
    }
}
