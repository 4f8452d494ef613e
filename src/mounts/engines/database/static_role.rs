//! `static-roles/:name`: existing users whose passwords rotate.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::connection::ConnectionConfig;
use super::credential_config::CredentialConfig;
use super::role::Role;
use super::{Database, DatabaseTask, connection, name, password, rotation, statement};
use coffer_sdk::root_rotation::check_static_account;
use coffer_sdk::toolkit::{PasswordRotation, RotationTrigger, Schedule, StoredObject};
use coffer_sdk::{Call, EngineError, FieldData, Mount, Reply, Storage};
use coffer_types::{Timestamp, object};

/// Stored static role.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct StaticRole {
    pub(super) username: String,
    pub(super) db_name: String,
    #[serde(flatten)]
    pub(super) schedule: Schedule,
    pub(super) rotation_statements: Vec<String>,
    pub(super) credential_config: CredentialConfig,
    /// Empty until the first rotation, unless a request has set it.
    pub(super) password: String,
    /// Next password while a rotation is running.
    pub(super) next_password: Option<String>,
    /// Last rotation, in seconds since the epoch.
    pub(super) rotated: u64,
    /// Next rotation, in seconds since the epoch.
    pub(super) due: u64,
    /// Latest start of the current rotation, in seconds since the epoch. `None`: no limit.
    pub(super) too_late: Option<u64>,
    /// Whether the password stays until the first scheduled rotation.
    pub(super) skip_import_rotation: bool,
}

impl StaticRole {
    /// Takes the password of a request. The password for another database (`!is_same`) is cleared.
    fn learn_password(&mut self, data: &FieldData, connection: &ConnectionConfig, is_same: bool) -> Result<(), EngineError> {
        let result = data.text("password")?.or(data.text("self_managed_password")?).filter(|password| !password.is_empty());
        match result {
            Some(password) => self.password = password,
            None if is_same => {}
            None if connection.is_self_managed() => {
                let text = "has self_managed=true, so self_managed_password must be the user's current password";
                return Err(EngineError::invalid(format!("database {:?} {text}", self.db_name)));
            }
            None => self.password.clear(),
        }
        Ok(())
    }

    fn next_due(&self, rotated: u64, now: u64) -> u64 {
        self.schedule.due(if rotated == 0 { now } else { rotated }, now)
    }

    /// Adds the schedule and the last rotation to the fields of a response.
    fn with_times(&self, mut fields: Map<String, Value>) -> Map<String, Value> {
        fields.extend(self.schedule.to_response_data());
        if self.rotated > 0 {
            fields.insert("last_vault_rotation".to_owned(), json!(Timestamp::from_secs(self.rotated).rfc3339()));
        }
        fields
    }
}

impl StoredObject for StaticRole {
    const PREFIX: &'static str = "static-role/";

    fn to_response_data(&self) -> Map<String, Value> {
        let data = json!({
            "username": self.username,
            "db_name": self.db_name,
            "rotation_statements": self.rotation_statements,
            "credential_type": "password",
            "credential_config": self.credential_config,
            "skip_import_rotation": self.skip_import_rotation,
        });
        self.with_times(object(data))
    }
}

impl PasswordRotation for StaticRole {
    type Task = DatabaseTask;

    fn prepare_rotation(&mut self, trigger: RotationTrigger, mount: &Mount, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        // A retry keeps the window of its first attempt.
        self.too_late = match trigger {
            RotationTrigger::Request => None,
            RotationTrigger::Schedule if self.next_password.is_some() => self.too_late,
            RotationTrigger::Schedule => self.schedule.end_of_window(self.due),
        };
        if self.next_password.is_none() {
            self.next_password = Some(password::for_role(mount, &connection::required(storage, &self.db_name)?, &self.credential_config)?);
        }
        Ok(())
    }
    fn rotation_task(name: &str) -> DatabaseTask {
        DatabaseTask::RotateRole { name: name.to_owned() }
    }
    fn rotation_period(&self) -> u64 {
        self.schedule.rotation_period
    }
    fn due(&self) -> u64 {
        self.due
    }
    fn set_due(&mut self, due: u64) {
        self.due = due;
    }
    fn has_same_account(&self, other: &Self) -> bool {
        self.username == other.username && self.db_name == other.db_name
    }
    fn with_settings_of(self, former: &Self, now: Timestamp) -> Self {
        let is_rescheduled = self.schedule != former.schedule && self.next_password.is_none();
        let due = if is_rescheduled { former.next_due(self.rotated, now.secs()) } else { self.due };
        Self {
            password: self.password,
            next_password: self.next_password,
            rotated: self.rotated,
            too_late: self.too_late,
            due,
            ..former.clone()
        }
    }
}

/// `POST static-roles/:name`: changes the password at once, to one that only Coffer knows.
pub(super) async fn write(engine: &Database, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (name, data) = (name(call)?, call.data());
    let before = StaticRole::load(storage, name)?;
    let mut role = before.clone().unwrap_or_default();
    if storage.exists(&Role::row(name))? {
        return Err(EngineError::invalid("Role and Static Role names must be unique"));
    }
    if let Some(db_name) = data.text("db_name")? {
        role.db_name = db_name;
    }
    if role.db_name.is_empty() {
        return Err(EngineError::invalid("database name is a required field"));
    }
    let username = data.text("username")?.unwrap_or_else(|| role.username.clone());
    if username.is_empty() {
        return Err(EngineError::invalid("username is a required field to create a static account"));
    }
    if before.as_ref().is_some_and(|before| before.username != username) {
        return Err(EngineError::invalid("cannot update static account username"));
    }
    if !statement::is_safe_in_quotes(&username) {
        return Err(EngineError::invalid("username must have no quotes, dollar signs or backslashes"));
    }
    role.username = username;
    role.credential_config.update(data)?;
    role.credential_config.check_supported()?;
    role.schedule.read(data, call.now.secs())?;
    if let Some(statements) = statement::read(data, "rotation_statements")? {
        role.rotation_statements = statements;
    }
    let connection = connection::required(storage, &role.db_name)?;
    connection.check_role(name)?;
    if connection.text("username") == role.username {
        let text = "is the user that Coffer logs in with: use rotate-root to change its password";
        return Err(EngineError::invalid(format!("{:?} {text}", role.username)));
    }
    let is_same = before.as_ref().is_some_and(|before| before.db_name == role.db_name);
    if !is_same {
        check_static_account(engine, call.mount, &ConnectionConfig::row(&role.db_name), &role.username, storage)?;
    }
    role.learn_password(data, &connection, is_same)?;
    if before.is_none() || data.get("skip_import_rotation").is_some() {
        role.skip_import_rotation = data.flag("skip_import_rotation")?.unwrap_or(connection.skip_static_role_import_rotation);
    }
    let is_settled = role.next_password.is_none() && (role.skip_import_rotation || is_same && !role.password.is_empty());
    if is_same && is_settled {
        return Ok(settle(call, storage, before.as_ref(), role));
    }
    // Check first: a role that can never work must not be stored.
    let plugin = rotation::plugin(engine, &connection, &role, storage)?;
    let is_there = plugin.has_user(&role.username).await.map_err(|error| error.of(&role.db_name))?;
    if !is_there {
        return Err(EngineError::invalid(format!("database {:?} has no user {:?}: create it there first", role.db_name, role.username)));
    }
    if is_settled {
        return Ok(settle(call, storage, before.as_ref(), role));
    }
    role.start_rotation(RotationTrigger::Request, name, before.as_ref(), (call.now, call.mount), storage)
}

/// Stores a role whose password is not changed now.
fn settle(call: &Call<'_>, storage: &mut Storage<'_>, before: Option<&StaticRole>, mut role: StaticRole) -> Reply {
    role.due = role.next_due(role.rotated, call.now.secs());
    role.store(storage, call.captures.get("name"), before);
    Reply::empty()
}

/// `DELETE static-roles/:name`. The user stays, with its current password.
pub(super) fn delete(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = name(call)?;
    if let Some(role) = StaticRole::load(storage, name)? {
        role.remove(storage, name);
    }
    Ok(Reply::empty())
}

/// `GET static-creds/:name`: returns the current password.
pub(super) fn credentials(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = name(call)?;
    let role = StaticRole::load(storage, name)?.ok_or_else(|| EngineError::invalid(format!("unknown role: {name}")))?;
    connection::required(storage, &role.db_name)?.check_role(name)?;
    if role.password.is_empty() {
        return Err(StaticRole::unknown_password(name, role.next_password.is_some()));
    }
    let ttl = role.due.saturating_sub(call.now.secs());
    let login = json!({ "username": role.username, "password": role.password, "ttl": ttl });
    Ok(Reply::data(role.with_times(object(login))))
}
