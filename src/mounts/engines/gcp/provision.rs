//! Creates and removes what an account has in Google Cloud: the service account of a roleset, bindings, and the key for access tokens.
//!
//! The stored account always works: a new version is stored once it is complete, and the previous one is removed afterwards.

use http::Method;
use serde_json::json;

use super::account::{Account, ROLESETS, SecretType};
use super::bindings::{Bindings, difference};
use super::client::Client;
use super::policy::{self, Change};
use super::resource::Resource;
use super::{GcpTask, cleanup};
use coffer_sdk::external::rest::{RestError, found};
use coffer_sdk::{EngineError, Storage};

/// Longest display name of a service account, in bytes.
const DISPLAY_NAME_MAX: usize = 100;

/// Objects in Google Cloud that an account has, and another version of the account lacks.
struct Surplus<'a> {
    account: &'a Account,
    /// Whether the service account belongs to Coffer, and the other version has another one.
    has_service_account: bool,
    bindings: Bindings,
    key_name: Option<&'a str>,
}

impl<'a> Surplus<'a> {
    fn new(row: &str, account: &'a Account, other: Option<&Account>) -> Self {
        let other = other.filter(|other| other.email == account.email);
        let other_key = other.and_then(|other| other.key.as_ref()).map(|key| key.name.as_str());
        Self {
            account,
            has_service_account: row.starts_with(ROLESETS) && other.is_none(),
            bindings: other.map_or_else(|| account.bindings.clone(), |other| difference(&account.bindings, &other.bindings)),
            key_name: account.key.as_ref().map(|key| key.name.as_str()).filter(|name| Some(*name) != other_key),
        }
    }

    /// Creates the service account and the bindings.
    async fn create(&self, client: &Client<'_>, row: &str) -> Result<(), EngineError> {
        let Account { project, email, .. } = self.account;
        if self.has_service_account {
            let display_name: String = format!("Coffer {row}").chars().filter(char::is_ascii).take(DISPLAY_NAME_MAX).collect();
            let body = json!({ "accountId": email.split('@').next(), "serviceAccount": { "displayName": display_name } });
            match client.iam(Method::POST, &format!("projects/{project}/serviceAccounts"), &body).await {
                // The id is random, so an earlier attempt has created this account.
                Err(error) if error.is(409) && error.text.contains("ALREADY_EXISTS") => {}
                created => drop(created?),
            }
        }
        for (name, roles) in &self.bindings {
            policy::update(client, &Resource::parse(name).map_err(EngineError::Invalid)?, Change::Grant, email, roles).await?;
        }
        Ok(())
    }

    /// Removes as much as possible, and returns the errors.
    async fn remove(&self, client: &Client<'_>) -> Vec<RestError> {
        let mut errors = Vec::new();
        for (name, roles) in &self.bindings {
            // Only an account from Vault can have an unsupported resource, and the report of the move has named it.
            let Ok(resource) = Resource::parse(name) else { continue };
            let withdrawn = found(policy::update(client, &resource, Change::Withdraw, &self.account.email, roles).await);
            // Bindings of a deleted service account have no effect.
            errors.extend(withdrawn.err().filter(|error| !(self.has_service_account && error.is_refusal())));
        }
        // Keys are deleted with their service account.
        let name = if self.has_service_account { Some(self.account.resource_name()) } else { self.key_name.map(str::to_owned) };
        if let Some(name) = name {
            errors.extend(client.delete(&name).await.err());
        }
        errors
    }
}

/// External task: creates what `account` needs and stores it in `row`. After a failure, removes what it has created.
pub(super) async fn provision(
    client: &Client<'_>,
    row: &str,
    mut account: Account,
    replaces: Option<String>,
    storage: &mut Storage<'_>,
) -> Result<(), EngineError> {
    let stored: Option<Account> = storage.get_json(row)?;
    let additions = Surplus::new(row, &account, stored.as_ref());
    let created = async {
        if stored.as_ref().map(|stored| &stored.version) != replaces.as_ref() {
            return Err(EngineError::invalid(format!("another request has changed {row}: try again")));
        }
        additions.create(client, row).await?;
        match (&account.key, account.secret_type) {
            (None, SecretType::AccessToken) => Ok(Some(client.create_signing_key(&account.resource_name()).await?)),
            (key, _) => Ok(key.clone()),
        }
    };
    account.key = match created.await {
        Ok(key) => key,
        Err(error) => {
            // The task is retried only while something may be left.
            let is_left = additions.remove(client).await.iter().any(|error| !error.is_refusal());
            return Err(match error {
                error if is_left => error.into_retryable(),
                EngineError::Unavailable(text) => EngineError::RolledBack(text),
                error => error,
            });
        }
    };
    if let Some(previous) = stored {
        cleanup::schedule(storage, client.now, &account.version, &GcpTask::Remove { row: row.to_owned(), account: previous });
    }
    storage.put_json(row, &account);
    Ok(())
}

/// External task: removes what a deleted or replaced account has, except what the account in `row` needs.
pub(super) async fn remove(client: &Client<'_>, row: &str, account: &Account, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let stored: Option<Account> = storage.get_json(row)?;
    let errors = Surplus::new(row, account, stored.as_ref()).remove(client).await;
    errors.into_iter().next().map_or(Ok(()), |error| Err(EngineError::from(error).into_retryable()))
}
