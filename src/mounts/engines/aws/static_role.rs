//! `static-roles/:name` and `static-creds/:name`: existing IAM users whose access keys rotate. `static_keys` changes the keys.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::client::{AwsRequest, Client};
use super::config::Root;
use super::{Aws, AwsTask, name, static_keys};
use coffer_crypto::entropy::random_base62;
use coffer_sdk::toolkit::{PasswordRotation, RotationTrigger, StoredObject};
use coffer_sdk::{Call, EngineError, ExternalTask, Mount, PeriodicContext, Reply, Storage};
use coffer_types::{Timestamp, fields_of, object};

/// Prefix of the rows with the name of a user's role, by the user's id.
pub(super) const OWNERS: &str = "static-users/";
/// Shortest time between two rotations, in seconds.
const PERIOD_MIN: u64 = 60;

/// Stored static role. Durations are in seconds, times in seconds since the epoch.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct StaticRole {
    pub(super) username: String,
    /// Unique id of the user. A user who is created again under the same name has another one.
    pub(super) id: String,
    pub(super) rotation_period: u64,
    /// Current key. Before the first rotation, the user's newest key, if there is one.
    pub(super) access_key: String,
    /// Empty until the first rotation.
    pub(super) secret_key: String,
    /// Key of the rotation before the last one, which is still valid.
    pub(super) previous_key: String,
    /// Id of the running rotation, or empty.
    pub(super) rotation_id: String,
    /// Time of the last rotation.
    pub(super) rotated: u64,
    pub(super) due: u64,
}

impl StoredObject for StaticRole {
    const PREFIX: &'static str = "static-roles/";
}

impl PasswordRotation for StaticRole {
    type Task = AwsTask;

    /// AWS generates the key, so only the id of the rotation is stored beforehand.
    fn prepare_rotation(&mut self, _: RotationTrigger, mount: &Mount, _: &mut Storage<'_>) -> Result<(), EngineError> {
        self.rotation_id = random_base62(mount.entropy.as_ref(), 16);
        Ok(())
    }
    /// [`with_rotation_id`] completes the task.
    fn rotation_task(name: &str) -> AwsTask {
        AwsTask::RotateStaticRole { name: name.to_owned(), rotation_id: String::new() }
    }
    /// A rotation schedules the next one when it ends. An unfinished one starts again after an hour instead of a period: a promoted
    /// cluster lacks its task.
    fn rotation_period(&self) -> u64 {
        0
    }
    fn due(&self) -> u64 {
        self.due
    }
    fn set_due(&mut self, due: u64) {
        self.due = due;
    }
    fn has_same_account(&self, other: &Self) -> bool {
        self.id == other.id
    }
    fn with_settings_of(self, former: &Self, _: Timestamp) -> Self {
        let is_rescheduled = self.rotation_period != former.rotation_period && self.rotation_id.is_empty() && !self.secret_key.is_empty();
        let due = if is_rescheduled { self.rotated + former.rotation_period } else { self.due };
        Self { rotation_period: former.rotation_period, due, ..self }
    }
    /// The deletion has deleted the keys in AWS, so the role gets a new one at once.
    fn reclaim_account(&mut self, name: &str, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        self.secret_key.clear();
        self.rotation_id.clear();
        self.due = 0;
        self.claim_user(storage, name)
    }
}

impl StaticRole {
    /// Stores a new role as the only one of its user: two roles would delete each other's keys.
    pub(super) fn claim_user(&self, storage: &mut Storage<'_>, name: &str) -> Result<(), EngineError> {
        let row = [OWNERS, &self.id].concat();
        if let Some(owner) = storage.get_json::<String>(&row)? {
            return Err(EngineError::invalid(format!("the user {:?} already has the static role {owner:?}", self.username)));
        }
        storage.put_json(&row, &name);
        Ok(())
    }

    fn describe(&self, name: &str) -> Map<String, Value> {
        object(json!({
            "name": name, "id": self.id, "username": self.username, "rotation_period": self.rotation_period,
            "assume_role_arn": "", "assume_role_session_name": "", "external_id": "",
        }))
    }
}

/// Adds the id of the rotation that has just started to its task, so that earlier tasks of the role have no effect.
fn with_rotation_id(task: ExternalTask, storage: &mut Storage<'_>) -> Result<Map<String, Value>, EngineError> {
    let AwsTask::RotateStaticRole { name, .. } = task.parse()? else { return Ok(task.0) };
    let rotation_id = StaticRole::load(storage, &name)?.unwrap_or_default().rotation_id;
    Ok(fields_of(&AwsTask::RotateStaticRole { name, rotation_id }))
}

/// Starts the rotation that is overdue the longest.
pub(super) fn next_due(due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<Option<ExternalTask>, EngineError> {
    StaticRole::rotate_next_due(due, storage)?.map(|task| with_rotation_id(task, storage).map(ExternalTask)).transpose()
}

/// `GET static-roles/:name`.
pub(super) fn read(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = name(call)?;
    Ok(StaticRole::load(storage, name)?.map_or_else(Reply::not_found, |role| Reply::data(role.describe(name))))
}

/// `POST static-roles/:name`. A role without a key gets one before the response.
pub(super) async fn write(engine: &Aws, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (name, data) = (name(call)?, call.data());
    let existing = StaticRole::load(storage, name)?;
    let mut role = existing.clone().unwrap_or_default();
    let missing = |field: &str| EngineError::invalid(format!("missing {field:?} parameter"));
    match data.text("username")?.filter(|username| !username.is_empty()) {
        Some(username) if existing.is_none() => role.username = username,
        Some(username) if username != role.username => {
            return Err(EngineError::invalid("the username of a static role can't be changed: delete the role first"));
        }
        None if existing.is_none() => return Err(missing("username")),
        _ => {}
    }
    let period = data.ttl("rotation_period")?.map(|period| period.0).or(existing.as_ref().map(|role| role.rotation_period));
    role.rotation_period = period.ok_or_else(|| missing("rotation_period"))?;
    if role.rotation_period < PERIOD_MIN {
        return Err(EngineError::invalid(format!("rotation_period must be {PERIOD_MIN} seconds or more")));
    }
    if existing.is_none() {
        let root = Root::required(engine, storage)?;
        let client = Client::new(engine, &root, call.now).await?;
        role.id = client.iam(AwsRequest::new("GetUser").with("UserName", &role.username)).await?.one("UserId")?;
        role.access_key = static_keys::list(&client, &role.username).await?.pop().unwrap_or_default();
        role.claim_user(storage, name)?;
    }
    let reply = Reply::data(role.describe(name));
    if role.secret_key.is_empty() {
        let started = role.start_rotation(RotationTrigger::Request, name, existing.as_ref(), (call.now, call.mount), storage)?;
        return Ok(reply.with_external_task(with_rotation_id(started.intent.unwrap_or_default(), storage)?));
    }
    // During a rotation, the role is scheduled for its retry.
    if role.rotation_id.is_empty() {
        role.due = role.rotated + role.rotation_period;
    }
    role.store(storage, name, existing.as_ref());
    Ok(reply)
}

/// `DELETE static-roles/:name`. The user stays, without the keys that Coffer has created.
pub(super) fn delete(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = name(call)?;
    let Some(role) = StaticRole::load(storage, name)? else { return Ok(Reply::empty()) };
    role.remove(storage, name);
    storage.delete(&[OWNERS, &role.id].concat());
    if role.secret_key.is_empty() {
        return Ok(Reply::empty());
    }
    let access_keys = [role.access_key, role.previous_key].into_iter().filter(|key| !key.is_empty()).collect();
    Ok(Reply::empty().with_external_task(fields_of(&AwsTask::DeleteUserKeys { username: role.username, access_keys })))
}

/// `GET static-creds/:name`: returns the current key.
pub(super) fn credentials(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = name(call)?;
    let Some(role) = StaticRole::load(storage, name)? else { return Ok(Reply::not_found()) };
    if role.secret_key.is_empty() {
        let text = "its key could not be created yet. Coffer retries; a write to the role retries now and returns the error";
        return Err(EngineError::Unavailable(format!("static role {name:?}: {text}")));
    }
    let expiration = Timestamp::from_secs(role.rotated + role.rotation_period).rfc3339();
    Ok(Reply::json(json!({ "access_key": role.access_key, "secret_key": role.secret_key, "expiration": expiration })))
}
