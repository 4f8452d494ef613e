//! `roleset/:name` and `static-account/:name`. Both are a service account with bindings; that of a roleset belongs to Coffer.
//!
//! A handler decides what the account will be. An external task creates that in Google Cloud, and only then stores it (`provision`).

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::bindings::{self, Bindings};
use super::client::{SigningKey, account_name};
use super::{Gcp, GcpTask};
use coffer_crypto::entropy::{random, random_base62};
use coffer_sdk::toolkit::name_in_path;
use coffer_sdk::undo::{Undo, UndoOutcome};
use coffer_sdk::{Call, EngineError, Reply, Storage};
use coffer_types::fields_of;
use coffer_types::text::is_name;

/// Prefix of the rows of rolesets.
pub(super) const ROLESETS: &str = "roleset/";
/// Prefix of the rows of static accounts.
pub(super) const STATIC_ACCOUNTS: &str = "static-account/";
/// Characters of a roleset's name that fit into the id of a service account, which has at most 30.
const NAME_IN_ID_MAX: usize = 14;

#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum SecretType {
    #[default]
    AccessToken,
    ServiceAccountKey,
}

/// Stored roleset or static account.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Account {
    /// Random text that changes with each write, so that a late external task cannot undo a later write.
    pub(super) version: String,
    pub(super) secret_type: SecretType,
    pub(super) project: String,
    pub(super) email: String,
    pub(super) bindings: Bindings,
    /// Text that changes with the bindings or the service account. Leases with another one are not renewed.
    pub(super) bindings_version: String,
    pub(super) token_scopes: Vec<String>,
    /// For access tokens: the key that signs the requests.
    pub(super) key: Option<SigningKey>,
}

fn prefix(call: &Call<'_>) -> &'static str {
    if call.path.starts_with("static-account") { STATIC_ACCOUNTS } else { ROLESETS }
}

/// Returns the row of the account in the request's path.
fn row(call: &Call<'_>) -> Result<String, EngineError> {
    Ok([prefix(call), name_in_path(call, "name")?].concat())
}

/// Names a changed account: an undo changes nothing in Google Cloud.
pub(super) fn undo(undo: &mut Undo<'_>) -> Result<UndoOutcome, EngineError> {
    let settings = |account: Account| fields_of(&Account { version: String::new(), bindings_version: String::new(), key: None, ..account });
    let (former, current) = undo.load::<Account>()?;
    if former.map(settings) == current.map(settings) {
        return Ok(UndoOutcome::Unchanged);
    }
    Ok(UndoOutcome::Kept("its service account was changed in Google Cloud: read the former settings, and write them again".to_owned()))
}

fn new_version(call: &Call<'_>) -> String {
    random_base62(call.mount.entropy.as_ref(), 16)
}

impl Account {
    /// Loads the account in the request's path, and returns it with its row.
    pub(super) fn required(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<(String, Self), EngineError> {
        let row = row(call)?;
        let account = storage.get_json(&row)?.ok_or_else(|| EngineError::invalid(format!("{row} does not exist")))?;
        Ok((row, account))
    }

    /// Returns the resource name of the service account.
    pub(super) fn resource_name(&self) -> String {
        account_name(&self.project, &self.email)
    }

    /// Switches a roleset to a service account that does not exist yet.
    fn replace_service_account(&mut self, call: &Call<'_>) {
        let name = call.captures.get("name").chars().take(NAME_IN_ID_MAX);
        let name: String = name.map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' }).collect();
        let domain = self.project.rsplit(':').collect::<Vec<_>>().join(".");
        self.email = format!("vault{name}-{}@{domain}.iam.gserviceaccount.com", hex::encode(random::<5>(call.mount.entropy.as_ref())));
        (self.key, self.bindings_version) = (None, new_version(call));
    }

    /// Returns a response whose external task creates the account, which replaces the stored version.
    async fn provision(mut self, engine: &Gcp, row: String, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
        engine.client(call.now, storage)?.check_identity().await?;
        let replaces = Some(std::mem::replace(&mut self.version, new_version(call))).filter(|version| !version.is_empty());
        Ok(Reply::empty().with_external_task(fields_of(&GcpTask::Provision { row, account: self, replaces })))
    }

    /// Reads the fields that both kinds of accounts have. Reports whether the bindings have changed.
    fn update(&mut self, is_new: bool, call: &Call<'_>) -> Result<bool, EngineError> {
        let data = call.data();
        if let Some(text) = data.text("secret_type")? {
            let invalid = |_| EngineError::invalid("secret_type must be access_token or service_account_key");
            let secret_type = serde_json::from_value(json!(text)).map_err(invalid)?;
            if !is_new && secret_type != self.secret_type {
                return Err(EngineError::invalid("cannot change secret_type after creation"));
            }
            self.secret_type = secret_type;
        }
        if self.secret_type == SecretType::AccessToken {
            self.token_scopes = token_scopes(call, &self.token_scopes)?;
        }
        let Some(text) = data.text("bindings")? else { return Ok(false) };
        let parsed = bindings::parse(&text).map_err(|reason| EngineError::invalid(format!("unable to parse bindings: {reason}")))?;
        let has_changed = parsed != self.bindings;
        if has_changed {
            (self.bindings, self.bindings_version) = (parsed, new_version(call));
        }
        Ok(has_changed)
    }
}

/// Returns `token_scopes` of the request, or the `existing` ones.
pub(super) fn token_scopes(call: &Call<'_>, existing: &[String]) -> Result<Vec<String>, EngineError> {
    let scopes = call.data().texts("token_scopes")?.unwrap_or_else(|| existing.to_vec());
    if scopes.is_empty() { Err(EngineError::invalid("token_scopes must be provided for access tokens")) } else { Ok(scopes) }
}

/// Returns a field that is required at first, and cannot change afterwards.
pub(super) fn immutable(call: &Call<'_>, field: &str, existing: &str) -> Result<String, EngineError> {
    match call.data().text(field)?.filter(|text| !text.is_empty()) {
        None if existing.is_empty() => Err(EngineError::invalid(format!("{field} is required"))),
        Some(text) if !existing.is_empty() && text != existing => Err(EngineError::invalid(format!("cannot change {field}"))),
        text => Ok(text.unwrap_or_else(|| existing.to_owned())),
    }
}

pub(super) fn exists(_: &Gcp, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<bool, EngineError> {
    Ok(storage.exists(&row(call)?)?)
}

pub(super) fn list(_: &Gcp, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    Ok(Reply::keys(storage.list_all(prefix(call))?))
}

pub(super) fn read(_: &Gcp, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let Some(account) = storage.get_json::<Account>(&row(call)?)? else { return Ok(Reply::not_found()) };
    let mut data = json!({ "secret_type": account.secret_type, "service_account_email": account.email, "bindings": account.bindings });
    data[if prefix(call) == ROLESETS { "project" } else { "service_account_project" }] = json!(account.project);
    if account.secret_type == SecretType::AccessToken {
        data["token_scopes"] = json!(account.token_scopes);
    }
    Ok(Reply::json(data))
}

/// Creates or updates an account. Omitted fields keep their values. A roleset with other bindings gets a new service account.
pub(super) async fn write(engine: &Gcp, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let row = row(call)?;
    let existing: Option<Account> = storage.get_json(&row)?;
    let (is_new, mut account) = (existing.is_none(), existing.unwrap_or_default());
    let has_other_bindings = account.update(is_new, call)?;
    if prefix(call) == ROLESETS {
        account.project = immutable(call, "project", &account.project)?;
        if !is_name(&account.project, "-.:") || account.project.chars().all(|c| c.is_ascii_digit()) {
            return Err(EngineError::invalid("project must be the id of a project, not its number or display name"));
        }
        if account.bindings.is_empty() {
            return Err(EngineError::invalid("bindings are required for a roleset"));
        }
        if has_other_bindings {
            account.replace_service_account(call);
        }
    } else {
        let email = immutable(call, "service_account_email", &account.email)?;
        if is_new {
            (account.project, account.email) = engine.client(call.now, storage)?.find_account(&email).await?;
        }
    }
    if is_new || has_other_bindings {
        return account.provision(engine, row, call, storage).await;
    }
    storage.put_json(&row, &Account { version: new_version(call), ..account });
    Ok(Reply::empty())
}

/// Deletes an account, and what Coffer has created for it.
pub(super) fn delete(_: &Gcp, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let row = row(call)?;
    let Some(account) = storage.get_json(&row)? else { return Ok(Reply::empty()) };
    storage.delete(&row);
    Ok(Reply::empty().with_external_task(fields_of(&GcpTask::Remove { row, account })))
}

/// `POST roleset/:name/rotate`: replaces the service account, which ends all its keys and tokens.
pub(super) async fn rotate(engine: &Gcp, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (row, mut account) = Account::required(call, storage)?;
    account.replace_service_account(call);
    account.provision(engine, row, call, storage).await
}

/// `POST …/rotate-key`: replaces the key that signs requests for access tokens.
pub(super) async fn rotate_key(engine: &Gcp, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (row, account) = Account::required(call, storage)?;
    if account.secret_type != SecretType::AccessToken {
        return Err(EngineError::invalid(format!("{row} has no key to rotate: its secret_type is service_account_key")));
    }
    Account { key: None, ..account }.provision(engine, row, call, storage).await
}
