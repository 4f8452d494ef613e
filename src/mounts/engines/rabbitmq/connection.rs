//! `config/connection`: address of RabbitMQ, the user that Coffer logs in with, and names of new users. Write-only.

use serde::{Deserialize, Serialize};
use url::Url;

use super::RabbitMq;
use coffer_crypto::entropy::random_base62;
use coffer_sdk::toolkit::username_template::{self, UsernameContext};
use coffer_sdk::{Call, EngineError, Reply, Storage};

const ROW: &str = "config/connection";

/// Default of `username_template`.
const USERNAME_TEMPLATE: &str = r#"{{ printf "%s-%s" (.DisplayName | truncate 200) (uuid) }}"#;
/// Longest name, in characters: the limit of the `user_id` of messages.
const USERNAME_MAX: usize = 255;
const PASSWORD_CHARS: usize = 36;

/// Stored connection.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ConnectionConfig {
    /// Without a slash at the end.
    pub(super) uri: String,
    pub(super) username: String,
    pub(super) password: String,
    /// Empty: the engine's default.
    password_policy: String,
    /// Empty: the engine's default.
    username_template: String,
}

impl ConnectionConfig {
    /// Loads the connection.
    ///
    /// # Errors
    /// If there is none.
    pub(super) fn required(storage: &mut Storage<'_>) -> Result<Self, EngineError> {
        storage.get_json(ROW)?.ok_or_else(|| EngineError::invalid("there is no connection: write config/connection first"))
    }

    /// Generates name and password of a new user.
    ///
    /// # Errors
    /// If the template or the password policy fails.
    pub(super) fn new_login(&self, call: &Call<'_>, role_name: &str) -> Result<(String, String), EngineError> {
        let entropy = call.mount.entropy.as_ref();
        let template = if self.username_template.is_empty() { USERNAME_TEMPLATE } else { &self.username_template };
        let username =
            username_template::generate(template, USERNAME_MAX, UsernameContext::new(call, role_name)).map_err(EngineError::Invalid)?;
        let password = match self.password_policy.as_str() {
            "" => random_base62(entropy, PASSWORD_CHARS),
            policy => call.mount.passwords.generate(policy)?.expose().clone(),
        };
        Ok((username, password))
    }
}

/// `POST config/connection`. Replaces the connection.
pub(super) async fn write(engine: &RabbitMq, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let data = call.data();
    let mut connection = ConnectionConfig {
        uri: data.required_text("connection_uri")?,
        username: data.required_text("username")?,
        password: data.required_text("password")?,
        password_policy: data.text("password_policy")?.unwrap_or_default(),
        username_template: data.text("username_template")?.unwrap_or_default(),
    };
    connection.uri = base(&connection.uri)?;
    // Reports a mistake in the template or policy at the write.
    connection.new_login(call, "app")?;
    if data.flag("verify_connection")?.unwrap_or(true) {
        engine.api(&connection).verify().await.map_err(|error| {
            EngineError::AsFailure(format!("failed to validate the connection: {error}; set verify_connection=false to store it anyway"))
        })?;
    }
    storage.put_json(ROW, &connection);
    Ok(Reply::empty())
}

/// Returns the base URL of the API.
fn base(uri: &str) -> Result<String, EngineError> {
    // URLs appear in logs and errors, so they must not contain a password.
    let is_plain = |url: &Url| ["http", "https"].contains(&url.scheme()) && url.username().is_empty() && url.password().is_none();
    let url = Url::parse(uri).ok().filter(is_plain);
    let text = "connection_uri must be http://HOST:15672 or https://…, that of the management API and without a user";
    Ok(url.ok_or_else(|| EngineError::invalid(text))?.as_str().trim_end_matches('/').to_owned())
}
