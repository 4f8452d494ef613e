//! Access keys of static roles.
//!
//! AWS allows two keys for a user. A rotation deletes all keys but the stored one, creates another, and stores that. So the stored key is
//! valid at every point, and a retry deletes the key of an interrupted attempt, whose secret is lost.

use super::Aws;
use super::client::{AwsRequest, Client};
use super::config::Root;
use super::static_role::StaticRole;
use coffer_sdk::toolkit::{PasswordRotation, StoredObject};
use coffer_sdk::{EngineError, Storage};
use coffer_types::Timestamp;

/// Returns the ids of a user's keys, from the oldest to the newest.
///
/// # Errors
/// If Coffer logs in as this user.
pub(super) async fn list(client: &Client<'_>, username: &str) -> Result<Vec<String>, EngineError> {
    let response = client.iam(AwsRequest::new("ListAccessKeys").with("UserName", username)).await?;
    let (dates, mut keys) = (response.all("CreateDate"), response.all("AccessKeyId").into_iter().enumerate().collect::<Vec<_>>());
    if keys.iter().any(|(_, key)| *key == client.credentials.access_key) {
        return Err(EngineError::invalid(format!("Coffer itself logs in as {username:?}: config/rotate-root replaces that key")));
    }
    keys.sort_by_key(|(position, _)| dates.get(*position));
    Ok(keys.into_iter().map(|(_, key)| key).collect())
}

/// Deletes keys of a user. A missing key or user is no error.
pub(super) async fn delete(client: &Client<'_>, username: &str, keys: &[String]) -> Result<(), EngineError> {
    for key in keys {
        match client.iam(AwsRequest::new("DeleteAccessKey").with("UserName", username).with("AccessKeyId", key)).await {
            Err(error) if error.is_missing() => {}
            deleted => drop(deleted?),
        }
    }
    Ok(())
}

/// External task: replaces the key of the role `name`, unless that rotation has ended or a later one has started.
pub(super) async fn rotate(
    engine: &Aws,
    name: &str,
    rotation_id: &str,
    now: Timestamp,
    storage: &mut Storage<'_>,
) -> Result<(), EngineError> {
    let row = StaticRole::row(name);
    let role = StaticRole::load(storage, name)?.filter(|role| role.rotation_id == rotation_id);
    let (Some(role), Some(revision)) = (role, storage.revision(&row)?) else { return Ok(()) };
    // Without the lock, the row has changed since the read: the commit would conflict, and the task runs again.
    let Some(_lock) = engine.rotation_locks.lock_if_current(&row, revision).await else { return Ok(()) };
    let root = Root::required(engine, storage)?;
    let (client, username) = (Client::new(engine, &root, now).await?, &role.username);
    if client.iam(AwsRequest::new("GetUser").with("UserName", username)).await?.one("UserId")? != role.id {
        return Err(EngineError::invalid(format!("{username:?} is another user than at the creation of the role: create the role again")));
    }
    let mut obsolete = list(&client, username).await?;
    obsolete.retain(|key| *key != role.access_key);
    delete(&client, username, &obsolete).await?;
    let created = client.iam(AwsRequest::new("CreateAccessKey").with("UserName", username)).await?;
    let rotated = StaticRole {
        access_key: created.one("AccessKeyId")?,
        secret_key: created.one("SecretAccessKey")?,
        previous_key: if role.secret_key.is_empty() { String::new() } else { role.access_key.clone() },
        rotation_id: String::new(),
        rotated: now.secs(),
        due: now.secs() + role.rotation_period,
        ..role.clone()
    };
    rotated.store(storage, name, Some(&role));
    Ok(())
}
