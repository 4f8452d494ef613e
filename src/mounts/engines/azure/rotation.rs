//! `rotate-root`: replaces the password of Coffer's application.
//!
//! Azure needs time to replicate a new password. So Coffer stores it, uses it a minute later, and then removes the older ones.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use super::application::{ApplicationKey, PasswordKey};
use super::client::Client;
use super::config::{Config, ROW};
use super::role::unique_name;
use super::{Azure, AzureTask};
use coffer_sdk::external::rest::RestError;
use coffer_sdk::root_rotation::{CLOUD_INTERVAL_MIN, CredentialFields, RootCredential};
use coffer_sdk::{EngineError, ExternalTask, Mount, PeriodicContext, Reply, Storage};
use coffer_types::{Timestamp, Ttl, fields_of};

/// Time between the creation of a password and its first use.
const ACTIVATION_DELAY: Ttl = Ttl(60);

/// Password that Coffer has created, but does not use yet.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct NextPassword {
    pub(super) secret: String,
    pub(super) key_id: String,
    pub(super) expires_ms: u64,
    /// Time of the first use.
    pub(super) due_ms: u64,
    /// Ids of the passwords that existed before. A list, so that the password of a later rotation is never removed.
    pub(super) replaced: Vec<String>,
}

fn own_application(client: &Client<'_>) -> ApplicationKey {
    ApplicationKey::ClientId(client.config.client_id.clone())
}

#[async_trait]
impl RootCredential for Azure {
    fn interval_min(&self) -> Ttl {
        CLOUD_INTERVAL_MIN
    }

    fn fields(&self) -> CredentialFields {
        CredentialFields::AZURE
    }

    fn check_rotation(&self, _: &str, interval: Ttl, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        let config = Config::load(storage)?.filter(|config| !config.client_secret.is_empty());
        let config = config.ok_or_else(|| EngineError::invalid("there is no client_secret to rotate"))?;
        if config.password_ttl().0 < interval.0 + 2 * ACTIVATION_DELAY.0 {
            return Err(EngineError::invalid("root_password_ttl must be at least two minutes, plus the time between scheduled rotations"));
        }
        Ok(())
    }

    async fn start_rotation(&self, _: &str, mount: &Mount, now: Timestamp, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
        rotate(self, mount, now, storage).await
    }
}

/// `POST rotate-root`. Logs in first: with wrong credentials, no task must be stored that would rotate later.
pub(super) async fn rotate(engine: &Azure, mount: &Mount, now: Timestamp, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    engine.tokens.clear();
    let client = engine.client(now, storage)?;
    engine.check_rotation(ROW, Ttl::ZERO, storage)?;
    own_application(&client).read(&client).await?;
    Ok(Reply::empty().with_external_task(fields_of(&AzureTask::AddRootPassword { name: unique_name(mount.entropy.as_ref()) })))
}

/// External task: creates and stores the next password.
pub(super) async fn add_password(client: &Client<'_>, name: &str, now: Timestamp, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    if client.config.client_secret.is_empty() {
        return Err(EngineError::invalid("client_secret was removed during the rotation"));
    }
    let (application, expires) = (own_application(client).read(client).await?, now.plus(client.config.password_ttl()));
    let password = application.add_password(client, name, expires).await?;
    let mut config = client.config.clone();
    config.next = Some(NextPassword {
        secret: password.secret,
        key_id: password.key_id,
        expires_ms: expires.0,
        due_ms: now.plus(ACTIVATION_DELAY).0,
        replaced: application.passwords.into_iter().map(|(id, _)| id).collect(),
    });
    config.store(storage);
    Ok(())
}

/// Switches to the next password once it is due, and returns the task that removes the older ones.
pub(super) fn complete(due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<Option<ExternalTask>, EngineError> {
    let Some(mut config) = Config::load(storage)?.filter(|_| !due.is_copy) else { return Ok(None) };
    let Some(next) = config.next.take_if(|next| due.clock.has_reached(Timestamp(next.due_ms))) else { return Ok(None) };
    (config.client_secret, config.key_id, config.expires_ms) = (next.secret, next.key_id.clone(), Some(next.expires_ms));
    config.store(storage);
    Ok(Some(ExternalTask(fields_of(&AzureTask::RemoveRootPasswords { key_id: next.key_id, replaced: next.replaced }))))
}

/// External task: removes the `replaced` passwords, unless an operator has configured other credentials than `key_id` since.
pub(super) async fn remove_passwords(client: &Client<'_>, key_id: &str, replaced: &[String]) -> Result<(), EngineError> {
    if client.config.key_id != key_id {
        return Ok(());
    }
    let retryable = |error: RestError| EngineError::from(error).into_retryable();
    let application = own_application(client).read(client).await.map_err(retryable)?;
    for id in replaced {
        application.remove_password(client, &PasswordKey::Id(id.clone())).await.map_err(retryable)?;
    }
    Ok(())
}
