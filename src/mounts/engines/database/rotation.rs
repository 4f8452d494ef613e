//! Password rotation: static roles, and the user that Coffer logs in with.
//!
//! Not here: the schedule of rotations, and how no password is lost (`sdk::toolkit`).

use std::sync::Arc;

use async_trait::async_trait;
use serde::Deserialize as _;
use serde_json::{Map, Value, json};

use super::connection::ConnectionConfig;
use super::plugin::Plugin;
use super::static_role::StaticRole;
use super::{Database, DatabaseTask, connection, password, statement};
use coffer_sdk::root_rotation::{CredentialFields, RootCredential};
use coffer_sdk::toolkit::{PasswordRotation, StoredObject};
use coffer_sdk::{EngineError, ExternalTask, Mount, Reply, Storage};
use coffer_types::{Timestamp, Ttl, fields_of, object};

/// Opens the database to change the password of a static role: as Coffer's user, or as the role's own.
pub(super) fn plugin(
    engine: &Database,
    connection: &ConnectionConfig,
    role: &StaticRole,
    storage: &mut Storage<'_>,
) -> Result<Arc<dyn Plugin>, EngineError> {
    if !connection.is_self_managed() {
        return engine.plugins.open(storage, &role.db_name);
    }
    engine.plugins.open_new(&role.db_name, &connection.as_user(&role.username, &role.password, role.next_password.clone()))
}

/// Returns whether the current password of a static role is still valid.
async fn is_unchanged(engine: &Database, connection: &ConnectionConfig, role: &StaticRole) -> bool {
    let opened = engine.plugins.open_new(&role.db_name, &connection.as_user(&role.username, &role.password, None));
    match opened {
        Ok(plugin) => !role.password.is_empty() && plugin.verify().await.is_ok(),
        Err(_) => false,
    }
}

/// Logs in before the former password is dropped: statements can succeed, and change another account.
async fn verify_new_password(engine: &Database, name: &str, connection: &ConnectionConfig) -> Result<(), EngineError> {
    engine.plugins.open_new(name, connection)?.verify().await.map_err(|error| {
        let advice = "Both passwords are kept, and the rotation is retried: check that its statements change this account";
        EngineError::AsFailure(format!("database {name:?}: the login with the new password failed: {error}. {advice}"))
    })
}

/// External task: sets the next password of a static role.
pub(super) async fn run_role_rotation(
    engine: &Database,
    name: &str,
    now: Timestamp,
    storage: &mut Storage<'_>,
) -> Result<Map<String, Value>, EngineError> {
    let Some(role) = StaticRole::load(storage, name)? else { return Ok(Map::new()) };
    let (Some(next), Some(revision)) = (role.next_password.clone(), storage.revision(&StaticRole::row(name))?) else {
        return Ok(Map::new());
    };
    // Without the lock, the role has changed since the read: the commit would conflict, and the task runs again.
    let Some(_lock) = engine.rotation_locks.lock_if_current(&StaticRole::row(name), revision).await else { return Ok(Map::new()) };
    let connection = connection::required(storage, &role.db_name)?;
    let due = role.schedule.due(now.secs(), now.secs());
    let mut after = StaticRole { next_password: None, too_late: None, due, ..role.clone() };
    // After its window a rotation waits for the next one, unless an earlier attempt has already changed the password.
    if role.too_late.is_some_and(|end| now.secs() > end) && is_unchanged(engine, &connection, &role).await {
        after.store(storage, name, Some(&role));
        return Ok(object(json!({ ExternalTask::MISSED_WINDOW: true })));
    }
    if connection.is_self_managed() {
        check_statements(&connection, &role.rotation_statements)?;
    }
    let plugin = plugin(engine, &connection, &role, storage)?;
    let changed = plugin.set_password(&role.username, &next, &role.rotation_statements).await;
    changed.map_err(|error| error.of(&role.db_name).into_retryable())?;
    // A user may be unable to log in to the connection's database, so only a former password that still works is evidence.
    let is_suspect =
        !role.rotation_statements.is_empty() && !connection.is_self_managed() && is_unchanged(engine, &connection, &role).await;
    if connection.is_self_managed() || is_suspect {
        verify_new_password(engine, &role.db_name, &connection.as_user(&role.username, &next, None)).await?;
    }
    (after.password, after.rotated) = (next, now.secs());
    after.store(storage, name, Some(&role));
    Ok(Map::new())
}

#[async_trait]
impl RootCredential for Database {
    fn config_pattern(&self) -> &'static str {
        "config/:name"
    }

    fn fields(&self) -> CredentialFields {
        CredentialFields::new("username", "password").stored_at("/details").rotation_state(&["next_password"])
    }

    fn servers(&self, config: &Value) -> Vec<String> {
        ConnectionConfig::deserialize(config).iter().map(ConnectionConfig::server).collect()
    }

    fn static_roles(&self) -> Option<&'static str> {
        Some(StaticRole::PREFIX)
    }

    fn check_rotation(&self, path: &str, _: Ttl, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        rotatable(storage, path.trim_start_matches(ConnectionConfig::PREFIX)).map(drop).map_err(|error| match error {
            EngineError::AsFailure(text) => EngineError::Invalid(text),
            other => other,
        })
    }

    async fn start_rotation(&self, path: &str, mount: &Mount, _: Timestamp, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
        rotate_root(path.trim_start_matches(ConnectionConfig::PREFIX), mount, storage)
    }
}

/// Loads a connection whose password Coffer can change.
fn rotatable(storage: &mut Storage<'_>, name: &str) -> Result<ConnectionConfig, EngineError> {
    let connection = connection::required(storage, name)?;
    for field in ["username", "password"] {
        if connection.text(field).is_empty() {
            return Err(EngineError::invalid_as_failure(format!("unable to rotate root credentials: no {field} in configuration")));
        }
    }
    let url = connection.text("connection_url");
    if !url.is_empty() && !url.contains("{{password}}") {
        let text = "unable to rotate root credentials: connection_url lacks the placeholder {{password}}";
        return Err(EngineError::invalid(text));
    }
    check_statements(&connection, &connection.root_rotation_statements)?;
    Ok(connection)
}

/// The login after a rotation would find such a mistake too late: no stored password would be valid.
fn check_statements(connection: &ConnectionConfig, statements: &[String]) -> Result<(), EngineError> {
    if !connection.is_external && statement::alters_password(statements) {
        let text = "the rotation statements would set another password than Coffer stores: write '{{password}}' alone in its quotes";
        return Err(EngineError::invalid_as_failure(text));
    }
    Ok(())
}

/// `POST rotate-root/:name`: changes the password of Coffer's user to one that only Coffer knows.
pub(super) fn rotate_root(name: &str, mount: &Mount, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let mut connection = rotatable(storage, name)?;
    if connection.next_password.is_none() {
        connection.next_password = Some(password::generate(mount, &connection)?);
    }
    storage.put_json(&ConnectionConfig::row(name), &connection);
    Ok(Reply::empty().with_external_task(fields_of(&DatabaseTask::RotateRoot { name: name.to_owned() })))
}

/// External task: sets the next password of Coffer's user.
pub(super) async fn run_root_rotation(engine: &Database, name: &str, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let row = ConnectionConfig::row(name);
    let Some(mut connection) = storage.get_json::<ConnectionConfig>(&row)? else { return Ok(()) };
    let (Some(next), Some(revision)) = (connection.next_password.clone(), storage.revision(&row)?) else { return Ok(()) };
    let Some(_lock) = engine.rotation_locks.lock_if_current(&row, revision).await else { return Ok(()) };
    check_statements(&connection, &connection.root_rotation_statements)?;
    let plugin = engine.plugins.open(storage, name)?;
    let changed = plugin.set_password(connection.text("username"), &next, &connection.root_rotation_statements).await;
    changed.map_err(|error| error.of(name).into_retryable())?;
    connection.take_next_password();
    verify_new_password(engine, name, &connection).await?;
    storage.put_json(&row, &connection);
    Ok(())
}
