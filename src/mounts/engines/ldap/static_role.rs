//! `static-role/:name`: existing accounts whose passwords rotate.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::account::{self, Account};
use super::{Ldap, LdapTask, config, name, password};
use coffer_sdk::toolkit::{PasswordRotation, RotationTrigger, StoredObject};
use coffer_sdk::{Call, EngineError, Mount, Reply, Storage};
use coffer_types::{Timestamp, object};

/// Shortest time between two rotations, in seconds: the interval of the periodic function.
const PERIOD_MIN: u64 = 5;

/// Stored static role. Durations are in seconds, times in seconds since the epoch.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct StaticRole {
    #[serde(flatten)]
    pub(super) account: Account,
    pub(super) rotation_period: u64,
    /// Last rotation. Zero: never.
    pub(super) rotated: u64,
    pub(super) due: u64,
}

impl StaticRole {
    fn with_period(self, rotation_period: u64) -> Self {
        // During a rotation, the role is scheduled for its retry.
        let is_rotating = self.account.next_password.is_some();
        let due = if is_rotating { self.due } else { self.due.saturating_sub(self.rotation_period) + rotation_period };
        Self { rotation_period, due, ..self }
    }

    /// Adds the account and the last rotation to the fields of a response.
    fn with_account(&self, mut fields: Map<String, Value>) -> Map<String, Value> {
        let account = json!({ "username": self.account.username, "dn": self.account.dn, "rotation_period": self.rotation_period });
        fields.extend(object(account));
        if self.rotated > 0 {
            fields.insert("last_vault_rotation".to_owned(), json!(Timestamp::from_secs(self.rotated).rfc3339()));
        }
        fields
    }
}

impl StoredObject for StaticRole {
    const PREFIX: &'static str = "static-role/";

    fn name(call: &Call<'_>) -> Result<String, EngineError> {
        super::name(call)
    }
    fn to_response_data(&self) -> Map<String, Value> {
        self.with_account(Map::new())
    }
}

impl PasswordRotation for StaticRole {
    type Task = LdapTask;

    fn prepare_rotation(&mut self, _: RotationTrigger, mount: &Mount, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        self.account.set_next(password::generate(mount, &config::required(storage)?)?);
        Ok(())
    }
    fn rotation_task(name: &str) -> LdapTask {
        LdapTask::RotateRole { name: name.to_owned() }
    }
    fn rotation_period(&self) -> u64 {
        self.rotation_period
    }
    fn due(&self) -> u64 {
        self.due
    }
    fn set_due(&mut self, due: u64) {
        self.due = due;
    }
    fn has_same_account(&self, other: &Self) -> bool {
        self.account.username.eq_ignore_ascii_case(&other.account.username)
    }
    fn with_settings_of(self, former: &Self, _: Timestamp) -> Self {
        self.with_period(former.rotation_period)
    }
    fn reclaim_account(&mut self, name: &str, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        account::claim(storage, &self.account.username, &Self::row(name))
    }
}

/// `POST static-role/:name`: a new role changes the password at once, to one that only Coffer knows.
pub(super) async fn write(engine: &Ldap, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (name, data, now) = (name(call)?, call.data(), call.now.secs());
    let before = StaticRole::load(storage, &name)?;
    let mut role = before.clone().unwrap_or_default();
    match (data.text("username")?, &before) {
        (None, None) => return Err(EngineError::invalid("username is a required field to manage a static account")),
        (Some(username), Some(before)) if username != before.account.username => {
            return Err(EngineError::invalid("cannot update static account username"));
        }
        (username, _) => role.account.username = username.unwrap_or(role.account.username),
    }
    match (data.text("dn")?, &before) {
        (Some(dn), Some(before)) if !dn.is_empty() && dn != before.account.dn => {
            return Err(EngineError::invalid("cannot update static account distinguished name (dn)"));
        }
        (dn, _) => role.account.dn = dn.unwrap_or(role.account.dn),
    }
    match data.ttl("rotation_period")? {
        None if before.is_none() => return Err(EngineError::invalid("rotation_period is required to create static accounts")),
        None => {}
        Some(period) if period.0 < PERIOD_MIN => {
            return Err(EngineError::invalid(format!("rotation_period must be {PERIOD_MIN} seconds or more")));
        }
        Some(period) => role.rotation_period = period.0,
    }
    let skips = data.flag("skip_import_rotation")?;
    if let Some(before) = &before {
        if skips.is_some() {
            return Err(EngineError::invalid("skip_import_rotation has no effect on updates"));
        }
        let updated = StaticRole { account: role.account, ..before.clone() };
        updated.with_period(role.rotation_period).store(storage, &name, Some(before));
        return Ok(Reply::empty());
    }
    account::claim(storage, &role.account.username, &StaticRole::row(&name))?;
    // Check first: a role that can never work must not be stored.
    let mut session = engine.log_in(storage).await?;
    let dn = session.find(&role.account.username, &role.account.dn).await?;
    account::check_unused(engine, call.mount, &dn, &session, storage)?;
    if skips.unwrap_or(session.config.skip_static_role_import_rotation) {
        role.due = now + role.rotation_period;
        role.store(storage, &name, None);
        return Ok(Reply::empty());
    }
    role.start_rotation(RotationTrigger::Request, &name, None, (call.now, call.mount), storage)
}

/// `DELETE static-role/:name`. The account stays, with its current password.
pub(super) fn delete(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = name(call)?;
    if let Some(role) = StaticRole::load(storage, &name)? {
        account::release(storage, &role.account.username);
        role.remove(storage, &name);
    }
    Ok(Reply::empty())
}

/// `GET static-cred/:name`: returns the current password.
pub(super) fn credentials(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = name(call)?;
    let role = StaticRole::load(storage, &name)?.ok_or_else(|| EngineError::invalid(format!("unknown role: {name}")))?;
    let Account { password, last_password, next_password, .. } = &role.account;
    // Directories accept an empty password as an anonymous login.
    if password.is_empty() {
        return Err(StaticRole::unknown_password(&name, next_password.is_some()));
    }
    let ttl = role.due.saturating_sub(call.now.secs());
    Ok(Reply::data(role.with_account(object(json!({ "password": password, "last_password": last_password, "ttl": ttl })))))
}
