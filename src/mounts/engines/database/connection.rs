//! `config/:name`: configuration of a connection, with the user that Coffer logs in with.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::plugin::DatabaseError;
use super::{Database, connection_url, fields, name, password, plugin, statement};
use coffer_sdk::toolkit::StoredObject;
use coffer_sdk::toolkit::username_template::{self, UsernameContext};
use coffer_sdk::{Call, EngineError, FieldData, Mount, Reply, Storage};
use coffer_types::{Secret, object};

/// Fields that are never returned.
const SECRETS: [&str; 7] =
    ["password", "service_account_json", "private_key", "tls_certificate_key", "client_key", "pem_bundle", "pem_json"];

/// Stored configuration of a connection.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ConnectionConfig {
    pub(super) plugin_name: String,
    pub(super) plugin_version: String,
    /// Whether the plugin is one of the catalog.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_external: bool,
    allowed_roles: Vec<String>,
    pub(super) skip_static_role_import_rotation: bool,
    pub(super) root_rotation_statements: Vec<String>,
    /// Password policy for new passwords. Empty: the engine's default.
    pub(super) password_policy: String,
    /// Fields of the plugin as the client sent them, with the password.
    details: Map<String, Value>,
    /// Next password while a rotation is running. Until it ends, either password may be valid.
    pub(super) next_password: Option<String>,
    pub(super) skips_verification: bool,
}

impl ConnectionConfig {
    /// Applies `plugin_name` and `plugin_version`. While both stay the same, so does the choice between built-in and external.
    fn select_plugin(&mut self, mount: &Mount, data: &FieldData) -> Result<(), EngineError> {
        let name = data.text("plugin_name")?.unwrap_or_else(|| self.plugin_name.clone());
        let version = match data.text("plugin_version")? {
            version if name != self.plugin_name => version.unwrap_or_default(),
            Some(version) if version != self.plugin_version => version,
            _ => return Ok(()),
        };
        let external = mount.database_plugins.as_ref().map(|catalog| catalog.select(&name, &version)).transpose()?.flatten();
        if external.is_none() && !version.is_empty() && !version.contains("+builtin") {
            return Err(EngineError::invalid("plugin_version is not supported for a built-in plugin"));
        }
        (self.plugin_name, self.is_external, self.plugin_version) = (name, external.is_some(), external.unwrap_or(version));
        Ok(())
    }

    /// Returns the fields of the plugin.
    pub(super) fn details(&self) -> FieldData {
        FieldData(self.details.clone())
    }

    /// Returns a text field of the plugin, or an empty text.
    pub(super) fn text(&self, field: &str) -> &str {
        self.details.get(field).and_then(Value::as_str).unwrap_or_default()
    }

    /// Returns a text field of the plugin that must not be empty.
    pub(super) fn required_text(&self, field: &str) -> Result<String, DatabaseError> {
        let value = self.details().text(field)?.filter(|value| !value.is_empty());
        value.ok_or_else(|| DatabaseError::Settings(format!("{field} cannot be empty")))
    }

    /// Returns the field `port`.
    pub(super) fn port(&self, default: u16) -> Result<u16, DatabaseError> {
        let port = u16::try_from(self.details().integer("port")?.unwrap_or(default.into())).ok().filter(|port| *port > 0);
        port.ok_or_else(|| DatabaseError::Settings("port must be from 1 to 65535".to_owned()))
    }

    /// Returns the password, and during a rotation the next one too.
    pub(super) fn passwords(&self) -> Result<Vec<Secret<String>>, DatabaseError> {
        Ok([Some(self.required_text("password")?), self.next_password.clone()].into_iter().flatten().map(Secret::new).collect())
    }

    /// Returns whether Coffer has no user in the database: each static role logs in as itself.
    pub(super) fn is_self_managed(&self) -> bool {
        self.details().flag("self_managed").ok().flatten().unwrap_or(false)
    }

    /// Returns whether a write or a reset logs in.
    pub(super) fn is_verified(&self) -> bool {
        !self.skips_verification && !self.is_self_managed()
    }

    /// Returns a text that identifies the server.
    pub(super) fn server(&self) -> String {
        let address = ["host", "hosts", "port", "url"].map(|field| self.details.get(field));
        serde_json::json!([address, self.server_in_url()]).to_string()
    }

    /// Returns `connection_url` without the database, where users belong to the server.
    fn server_in_url(&self) -> Vec<&str> {
        let url = self.text("connection_url");
        if url.starts_with("mongodb") || self.plugin_name.starts_with("mssql") || self.is_external {
            return vec![url];
        }
        match url.rsplit_once('@') {
            Some((_, rest)) => rest.split(['/', '?']).take(1).collect(),
            None => url.split(' ').filter(|setting| !setting.starts_with("dbname=")).collect(),
        }
    }

    /// Returns the same connection for another user.
    pub(super) fn as_user(&self, username: &str, password: &str, next_password: Option<String>) -> Self {
        let mut other = Self { next_password, ..self.clone() };
        for (field, value) in [("username", username), ("password", password)] {
            other.details.insert(field.to_owned(), Value::String(value.to_owned()));
        }
        other
    }

    /// Ends a rotation: the next password becomes the password.
    pub(super) fn take_next_password(&mut self) {
        if let Some(password) = self.next_password.take() {
            self.details.insert("password".to_owned(), Value::String(password));
        }
    }

    /// Template for names of new users. `None`: the product's default.
    pub(super) fn username_template(&self) -> Option<&str> {
        Some(self.text("username_template")).filter(|template| !template.is_empty())
    }

    /// Renders the template for names once, so that a mistake is reported at the write.
    fn check_template(&self, call: &Call<'_>) -> Result<(), EngineError> {
        let Some(template) = self.username_template() else { return Ok(()) };
        let naming = UsernameContext { display_name: "token-app", ..UsernameContext::new(call, "app") };
        let max = plugin::find(&self.plugin_name).map_err(|error| error.of(call.captures.get("name")))?.username_max;
        username_template::generate(template, max, naming).map(drop).map_err(EngineError::Invalid)
    }

    /// Checks that a role may use the connection.
    ///
    /// # Errors
    /// If `allowed_roles` lacks the role.
    pub(super) fn check_role(&self, role: &str) -> Result<(), EngineError> {
        let is_allowed = self.allowed_roles.iter().any(|pattern| matches(pattern, role));
        if is_allowed { Ok(()) } else { Err(EngineError::invalid_as_failure(format!("{role:?} is not an allowed role"))) }
    }
}

impl StoredObject for ConnectionConfig {
    const PREFIX: &'static str = "config/";

    /// Omits secrets.
    fn to_response_data(&self) -> Map<String, Value> {
        let mut details = self.details.clone();
        details.retain(|field, _| !SECRETS.contains(&field.as_str()));
        if let Some(Value::String(url)) = details.get_mut("connection_url") {
            *url = connection_url::without_password(url);
        }
        object(json!({
            "plugin_name": self.plugin_name,
            "plugin_version": self.plugin_version,
            "connection_details": details,
            "allowed_roles": self.allowed_roles,
            "skip_static_role_import_rotation": self.skip_static_role_import_rotation,
            "root_credentials_rotate_statements": self.root_rotation_statements,
            "password_policy": self.password_policy,
            "verify_connection": !self.skips_verification,
        }))
    }
}

/// Matches `text` against a pattern with `*` as a wildcard.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((head, rest)) = pattern.split_once('*') else { return pattern == text };
    let Some(mut text) = text.strip_prefix(head) else { return false };
    let (middle, tail) = rest.rsplit_once('*').unwrap_or(("", rest));
    for part in middle.split('*') {
        let Some(at) = text.find(part) else { return false };
        text = &text[at + part.len()..];
    }
    text.ends_with(tail)
}

/// Loads a connection.
///
/// # Errors
/// If the connection does not exist.
pub(super) fn required(storage: &mut Storage<'_>, name: &str) -> Result<ConnectionConfig, EngineError> {
    let text = || format!("failed to find entry for connection with name: {name:?}; create it with a write to config/{name}");
    ConnectionConfig::load(storage, name)?.ok_or_else(|| EngineError::invalid(text()))
}

/// `POST config/:name`. Omitted fields keep their values.
pub(super) async fn write(engine: &Database, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (name, data) = (name(call)?, call.data());
    let mut connection: ConnectionConfig = ConnectionConfig::load(storage, name)?.unwrap_or_default();
    connection.select_plugin(call.mount, data)?;
    let declared = if connection.is_external { fields::EXTERNAL_CONNECTION } else { fields::CONNECTION };
    declared.check(data)?;
    if connection.plugin_name.is_empty() {
        return Err(EngineError::invalid("empty plugin name"));
    }
    if let Some(roles) = data.texts("allowed_roles")? {
        connection.allowed_roles = roles;
    }
    if let Some(skips) = data.flag("skip_static_role_import_rotation")? {
        connection.skip_static_role_import_rotation = skips;
    }
    if let Some(statements) = statement::read(data, "root_rotation_statements")? {
        connection.root_rotation_statements = statements;
    }
    if let Some(policy) = data.text("password_policy")? {
        connection.password_policy = policy;
        password::generate(call.mount, &connection)?;
    }
    // A write that repeats the stored password keeps the next one, which the database may already have.
    if data.get("password").is_some_and(|password| Some(password) != connection.details.get("password")) {
        connection.next_password = None;
    }
    connection.skips_verification = data.flag("verify_connection")?.map_or(connection.skips_verification, |verifies| !verifies);
    if connection.is_external {
        return write_external(engine, call, connection, storage).await;
    }
    for field in fields::DETAILS {
        if let Some(value) = data.get(field.name) {
            connection.details.insert(field.name.to_owned(), value.clone());
        }
    }
    let failure = |error: EngineError| EngineError::invalid(format!("error creating database object: {error}"));
    // A placeholder user, so that the other settings can be checked.
    let placeholder_user = connection.is_self_managed().then(|| connection.as_user("user", "password", None));
    let plugin = engine.plugins.open_new(name, placeholder_user.as_ref().unwrap_or(&connection)).map_err(failure)?;
    connection.check_template(call)?;
    if connection.is_verified() {
        let verified = plugin.verify().await;
        verified.map_err(|error| {
            let text = "error creating database object: error verifying connection:";
            EngineError::invalid(format!("{text} {error}; set verify_connection=false to store it anyway"))
        })?;
    }
    storage.put_json(&ConnectionConfig::row(name), &connection);
    let has_password = connection_url::password(connection.text("connection_url")).is_some();
    let warning =
        "Password found in connection_url, use a templated url to enable root rotation and prevent read access to password information.";
    let reply = if has_password { Reply::empty().warn(warning) } else { Reply::empty() };
    Ok(match data.integer("protocol_version")? {
        None | Some(0 | 4) => reply,
        Some(_) => reply.warn("protocol_version has no effect: Coffer uses version 4, which Cassandra has since 2.2"),
    })
}

async fn write_external(
    engine: &Database,
    call: &Call<'_>,
    mut connection: ConnectionConfig,
    storage: &mut Storage<'_>,
) -> Result<Reply, EngineError> {
    let common = fields::EXTERNAL_CONNECTION.names().unwrap_or_default();
    connection.details.extend(call.data().0.clone().into_iter().filter(|(field, _)| field != "name" && !common.contains(&field.as_str())));
    if connection.is_self_managed() {
        return Err(EngineError::invalid("self_managed is not supported with an external plugin"));
    }
    let connected = engine.plugins.external(&connection)?.connect(connection.is_verified()).await;
    (_, connection.details) = connected.map_err(|error| EngineError::Invalid(format!("error creating database object: {error}")))?;
    storage.put_json(&ConnectionConfig::row(name(call)?), &connection);
    Ok(Reply::empty())
}

/// `DELETE config/:name`. Leases of the connection cannot be revoked until it is created again.
pub(super) fn delete(engine: &Database, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = name(call)?;
    storage.delete(&ConnectionConfig::row(name));
    engine.plugins.close(name);
    Ok(Reply::empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_matches_any_text() {
        for (pattern, text, expected) in [
            ("*", "app", true),
            ("app", "app", true),
            ("app", "apps", false),
            ("app-*", "app-1", true),
            ("*-ro", "app-ro", true),
            ("a*b*c", "a-b-c", true),
            ("a*b*c", "a-c", false),
            ("a*b*b", "ab", false),
            ("", "app", false),
        ] {
            assert_eq!(matches(pattern, text), expected, "{pattern} {text}");
        }
    }
}
