//! ACME accounts: the key that signs a client's requests, with its orders and contacts.
//!
//! Rows: `acme/account/ID`, and `acme/key/THUMBPRINT/DIRECTORY`, the id of the account with that key.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::config::EabPolicy;
use super::directory::Directory;
use super::eab::{self, AccountBinding};
use super::jws;
use super::problem::{
    ACCOUNT_DOES_NOT_EXIST, AcmeError, EXTERNAL_ACCOUNT_REQUIRED, INVALID_CONTACT, MALFORMED, Problem, UNAUTHORIZED, refused,
};
use super::{AccountRequest, JSON};
use crate::pki::role;
use coffer_crypto::entropy::random_uuid;
use coffer_crypto::jws::{Jwk, Jws};
use coffer_sdk::{Call, EngineError, Reply, Storage};
use coffer_types::Timestamp;

pub const ACCOUNTS: &str = "acme/account/";
const KEYS: &str = "acme/key/";

/// Maximum number of contacts per account, and length of a contact.
const CONTACTS_MAX: usize = 10;
const CONTACT_BYTES_MAX: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    Valid,
    /// Deactivated by its owner, permanently.
    Deactivated,
    /// Revoked by an operator, who can allow it again.
    Revoked,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Account {
    pub key: Jwk,
    pub status: Status,
    pub(super) contact: Vec<String>,
    pub(super) directory: String,
    pub(super) eab: Option<AccountBinding>,
    pub(super) created_ms: u64,
    /// Time at which the account was revoked or deactivated, if it is known.
    #[serde(default)]
    pub(super) revoked_ms: Option<u64>,
    /// Expiration of the last order, in seconds since 1970.
    #[serde(default)]
    pub busy_until: u64,
}

/// The payload of account requests.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[derive(Default)]
struct AccountPayload {
    contact: Option<Vec<String>>,
    only_return_existing: bool,
    external_account_binding: Option<Map<String, Value>>,
    status: Option<String>,
}

fn key_row(key: &Jwk, directory: &str) -> String {
    format!("{KEYS}{}/{directory}", key.thumbprint())
}

pub fn load(storage: &mut Storage<'_>, id: &str) -> Result<Option<Account>, AcmeError> {
    Ok(storage.get_json(&[ACCOUNTS, id].concat())?)
}

pub fn save(storage: &mut Storage<'_>, id: &str, account: &Account) {
    storage.put_json(&[ACCOUNTS, id].concat(), account);
}

/// Stores a new account, and the row that leads from its key to it.
pub fn add(storage: &mut Storage<'_>, id: &str, account: &Account) {
    storage.put_json(&key_row(&account.key, &account.directory), &id);
    save(storage, id, account);
}

/// Deletes an account.
pub fn remove(storage: &mut Storage<'_>, id: &str, account: &Account) {
    storage.delete(&[ACCOUNTS, id].concat());
    storage.delete(&key_row(&account.key, &account.directory));
}

/// Time since which the account has no orders, in seconds since 1970.
pub fn idle_since(account: &Account) -> u64 {
    account.busy_until.max(Timestamp(account.created_ms).secs())
}

impl Account {
    /// Checks that the account may be used in `directory`.
    ///
    /// # Errors
    /// If it may not.
    pub fn check(&self, directory: &Directory) -> Result<(), AcmeError> {
        if self.directory != directory.path {
            return Err(refused(MALFORMED, "the account is one of another directory"));
        }
        if directory.config.eab_policy == EabPolicy::All && self.eab.is_none() {
            return Err(refused(EXTERNAL_ACCOUNT_REQUIRED, "only accounts with an external account binding may be used"));
        }
        match self.status {
            Status::Valid => Ok(()),
            Status::Deactivated => Err(refused(UNAUTHORIZED, "the account was deactivated")),
            Status::Revoked => Err(refused(UNAUTHORIZED, "the account was revoked by an operator")),
        }
    }

    fn reply(&self, directory: &Directory, id: &str) -> Result<Reply, AcmeError> {
        let url = directory.url(&format!("account/{id}"));
        let mut output = json!({ "status": self.status, "orders": format!("{url}/orders") });
        if !self.contact.is_empty() {
            output["contact"] = json!(self.contact);
        }
        Ok(super::json(JSON, &output)?.with_header("location", url))
    }
}

fn checked(contact: Vec<String>) -> Result<Vec<String>, AcmeError> {
    let is_good = |text: &String| text.len() <= CONTACT_BYTES_MAX && text.contains(':') && text.bytes().all(|byte| byte.is_ascii_graphic());
    if contact.len() > CONTACTS_MAX || !contact.iter().all(is_good) {
        return Err(refused(INVALID_CONTACT, format!("contact is a list of at most {CONTACTS_MAX} URLs, as mailto:admin@example.com")));
    }
    Ok(contact)
}

/// `POST acme/new-account`: creates an account for the key that signed the request, or returns the existing one.
pub fn create(call: &Call<'_>, storage: &mut Storage<'_>, directory: &Directory, request: &Jws, key: Jwk) -> Result<Reply, AcmeError> {
    let message: AccountPayload = jws::read(&request.payload)?;
    let row = key_row(&key, &directory.path);
    if let Some(id) = storage.get_json::<String>(&row)? {
        let account = load(storage, &id)?.ok_or_else(|| refused(ACCOUNT_DOES_NOT_EXIST, "the account with this key is gone"))?;
        account.check(directory)?;
        return account.reply(directory, &id);
    }
    if message.only_return_existing {
        return Err(refused(ACCOUNT_DOES_NOT_EXIST, "there is no account with this key"));
    }
    let contact = checked(message.contact.unwrap_or_default())?;
    let eab = match message.external_account_binding {
        Some(binding) => Some(eab::bind(call, storage, &directory.url("new-account"), &key, &binding)?),
        None if directory.config.eab_policy == EabPolicy::None => None,
        None => return Err(refused(EXTERNAL_ACCOUNT_REQUIRED, "new accounts need an external account binding: ask an operator for one")),
    };
    let id = random_uuid(call.mount.entropy.as_ref());
    let account = Account {
        key,
        status: Status::Valid,
        contact,
        directory: directory.path.clone(),
        eab,
        created_ms: call.now.0,
        revoked_ms: None,
        busy_until: 0,
    };
    add(storage, &id, &account);
    Ok(account.reply(directory, &id)?.with_status(201))
}

/// `POST acme/account/ID`: returns an account, updates its contacts, or deactivates it.
pub fn update(ctx: &AccountRequest<'_>, storage: &mut Storage<'_>, id: &str) -> Result<Reply, AcmeError> {
    if id != ctx.account_id {
        return Err(refused(UNAUTHORIZED, "the account is another's"));
    }
    let mut account = ctx.account.clone();
    if !ctx.payload.is_empty() {
        let message: AccountPayload = jws::read(ctx.payload)?;
        if let Some(contact) = message.contact {
            account.contact = checked(contact)?;
        }
        match message.status.as_deref() {
            None | Some("valid") => {}
            Some("deactivated") => (account.status, account.revoked_ms) = (Status::Deactivated, Some(ctx.call.now.0)),
            Some(_) => return Err(refused(MALFORMED, "an account can only be deactivated")),
        }
    }
    if account != ctx.account {
        save(storage, id, &account);
    }
    account.reply(ctx.directory, id)
}

/// `POST acme/key-change`: replaces the key of the account. Both keys have signed the request (RFC 8555, 7.3.5).
pub fn change_key(ctx: &AccountRequest<'_>, storage: &mut Storage<'_>) -> Result<Reply, AcmeError> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Change {
        account: String,
        old_key: Value,
    }
    let inner = jws::read_request(&jws::read(ctx.payload)?)?;
    let key = jws::read_key(inner.header.jwk.as_ref().unwrap_or(&serde_json::Value::Null))?;
    jws::check_signature(&inner, &key)?;
    let change: Change = jws::read(&inner.payload)?;
    let url = ctx.directory.url("key-change");
    let account_url = ctx.directory.url(&format!("account/{}", ctx.account_id));
    if inner.header.url() != Some(&url) || change.account != account_url || jws::read_key(&change.old_key)? != ctx.account.key {
        return Err(refused(MALFORMED, "url, account and oldKey must be those of this request and its account"));
    }
    let row = key_row(&key, &ctx.directory.path);
    if let Some(other) = storage.get_json::<String>(&row)? {
        let reply = Problem::new(MALFORMED, "another account has this key").reply()?;
        return Ok(reply.with_status(409).with_header("location", ctx.directory.url(&format!("account/{other}"))));
    }
    storage.delete(&key_row(&ctx.account.key, &ctx.directory.path));
    storage.put_json(&row, &ctx.account_id);
    let account = Account { key, ..ctx.account.clone() };
    save(storage, ctx.account_id, &account);
    account.reply(ctx.directory, ctx.account_id)
}

/// `LIST acme/mgmt/account/keyid`, for operators.
pub fn list(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    Ok(Reply::keys(storage.list(ACCOUNTS, &role::page(call.data())?.unwrap_or_default())?))
}

fn managed(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<(String, Account), EngineError> {
    let id = call.captures.get("keyid").to_owned();
    let result = storage.get_json(&[ACCOUNTS, &id].concat())?;
    result.map(|account| (id, account)).ok_or_else(|| EngineError::NotFound("there is no such account".to_owned()))
}

fn described(id: &str, account: &Account) -> Value {
    let time = |ms| Timestamp(ms).rfc3339();
    let eab = account
        .eab
        .as_ref()
        .map(|eab| json!({ "eab_id": eab.id, "directory": account.directory, "created_time": time(eab.created_ms), "key_type": "hs" }));
    json!({
        "key_id": id,
        "status": account.status,
        "contacts": account.contact,
        "directory": account.directory,
        "created_time": time(account.created_ms),
        "revoked_time": account.revoked_ms.map(time).unwrap_or_default(),
        "eab": eab.unwrap_or_else(|| json!({})),
    })
}

/// `GET acme/mgmt/account/keyid/:keyid`.
pub fn show(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (id, account) = managed(call, storage)?;
    let mut data = described(&id, &account);
    data["orders"] = super::order::of_account(&id, call.now, storage)?.into();
    Ok(Reply::json(data))
}

/// `POST acme/mgmt/account/keyid/:keyid`: revokes an account, or allows it again. Its certificates stay valid.
pub fn manage(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (id, mut account) = managed(call, storage)?;
    account.status = match (call.data().required_text("status")?.as_str(), account.status) {
        (_, Status::Deactivated) => return Err(EngineError::invalid("the owner has deactivated the account, which cannot be undone")),
        ("revoked", _) => Status::Revoked,
        ("valid", _) => Status::Valid,
        (other, _) => return Err(EngineError::invalid(format!("status must be revoked or valid, not {other:?}"))),
    };
    account.revoked_ms = (account.status == Status::Revoked).then(|| account.revoked_ms.unwrap_or(call.now.0));
    save(storage, &id, &account);
    Ok(Reply::json(described(&id, &account)))
}
