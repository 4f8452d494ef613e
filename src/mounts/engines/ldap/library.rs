//! `library/:name`: sets of service accounts for check-out.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::account::{self, Account};
use super::check_out::{self, CheckOut, ServiceAccount};
use super::{Ldap, LdapTask, name, password};
use coffer_sdk::toolkit::StoredObject;
use coffer_sdk::undo::{Undo, UndoOutcome};
use coffer_sdk::{Call, EngineError, Reply, Storage};
use coffer_types::fields_of;

/// Most accounts of one set: a new set rotates all their passwords at once.
const ACCOUNTS_MAX: usize = 200;
/// Default TTL of a check-out, in seconds.
const DAY: u64 = 24 * 60 * 60;

/// Stored set. Times are in seconds.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LibrarySet {
    pub(super) service_account_names: Vec<String>,
    pub(super) ttl: u64,
    pub(super) max_ttl: u64,
    pub(super) disable_check_in_enforcement: bool,
}

impl Default for LibrarySet {
    fn default() -> Self {
        Self { service_account_names: Vec::new(), ttl: DAY, max_ttl: DAY, disable_check_in_enforcement: false }
    }
}

impl StoredObject for LibrarySet {
    const PREFIX: &'static str = "library/";

    fn name(call: &Call<'_>) -> Result<String, EngineError> {
        super::name(call)
    }
}

/// Loads a set.
///
/// # Errors
/// If the set does not exist.
pub(super) fn required(storage: &mut Storage<'_>, name: &str) -> Result<LibrarySet, EngineError> {
    LibrarySet::load(storage, name)?.ok_or_else(|| EngineError::invalid(format!("{name:?} doesn't exist")))
}

/// `POST library/:name`. Omitted fields keep their values. Rotates the passwords of added accounts at once.
pub(super) async fn write(engine: &Ldap, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (name, data) = (name(call)?, call.data());
    if name.starts_with("manage/") || ["/check-out", "/check-in", "/status"].iter().any(|end| name.ends_with(end)) {
        return Err(EngineError::invalid(format!("{name:?} is the path of an operation, and can't be the name of a set")));
    }
    let before = LibrarySet::load(storage, &name)?;
    let mut set = before.clone().unwrap_or_default();
    if let Some(names) = data.texts("service_account_names")? {
        set.service_account_names = names;
    }
    set.ttl = data.ttl("ttl")?.map_or(set.ttl, |ttl| ttl.0);
    set.max_ttl = data.ttl("max_ttl")?.map_or(set.max_ttl, |ttl| ttl.0);
    set.disable_check_in_enforcement = data.flag("disable_check_in_enforcement")?.unwrap_or(set.disable_check_in_enforcement);
    check(&set)?;

    let old: BTreeSet<String> = before.into_iter().flat_map(|before| before.service_account_names).collect();
    let new: BTreeSet<String> = set.service_account_names.iter().cloned().collect();
    for username in old.difference(&new) {
        remove(storage, &name, username)?;
    }
    let coming: Vec<&String> = new.difference(&old).collect();
    storage.put_json(&LibrarySet::row(&name), &set);
    if coming.is_empty() {
        return Ok(Reply::empty());
    }
    for username in &coming {
        account::claim(storage, username, &LibrarySet::row(&name))?;
    }
    // Check first: a set that can never work must not be stored.
    let mut session = engine.log_in(storage).await?;
    let mut accounts = Vec::new();
    for username in coming {
        let dn = session.find(username, "").await?;
        account::check_unused(engine, call.mount, &dn, &session, storage)?;
        let next_password = Some(password::generate(call.mount, &session.config)?);
        let account = Account { username: username.clone(), next_password, ..Account::default() };
        storage.put_json(&check_out::row(&name, username), &ServiceAccount { account, borrower: None });
        accounts.push(CheckOut { set: name.clone(), username: username.clone(), id: String::new() });
    }
    Ok(Reply::empty().with_external_task(fields_of(&LdapTask::TakeBack { accounts })))
}

fn check(set: &LibrarySet) -> Result<(), EngineError> {
    let names: BTreeSet<String> = set.service_account_names.iter().map(|name| name.to_lowercase()).collect();
    let text = match set.service_account_names.len() {
        0 => "'service_account_names' must be provided".to_owned(),
        len if len > ACCOUNTS_MAX => format!("a set may have {ACCOUNTS_MAX} service accounts at most"),
        len if len != names.len() => "'service_account_names' names an account twice".to_owned(),
        _ if set.max_ttl > 0 && set.max_ttl < set.ttl => {
            format!("max_ttl ({} seconds) may not be less than ttl ({} seconds)", set.max_ttl, set.ttl)
        }
        _ => return Ok(()),
    };
    Err(EngineError::Invalid(text))
}

/// Removes an account from a set. The account keeps its password.
fn remove(storage: &mut Storage<'_>, set: &str, username: &str) -> Result<(), EngineError> {
    let row = check_out::row(set, username);
    if storage.get_json::<ServiceAccount>(&row)?.is_some_and(|account| account.borrower.is_some()) {
        return Err(EngineError::invalid(format!("{username:?} can't be deleted because it is currently checked out")));
    }
    storage.delete(&row);
    account::release(storage, username);
    Ok(())
}

/// `DELETE library/:name`. All its accounts must be checked in.
pub(super) fn delete(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = name(call)?;
    for username in LibrarySet::load(storage, &name)?.unwrap_or_default().service_account_names {
        remove(storage, &name, &username)?;
    }
    storage.delete(&LibrarySet::row(&name));
    Ok(Reply::empty())
}

/// Restores a set. Removed accounts return with their last passwords. Added ones stay, because only Coffer has theirs.
pub(super) fn undo(undo: &mut Undo<'_>) -> Result<UndoOutcome, EngineError> {
    let name = undo.name;
    let (mut set, current) = match undo.load::<LibrarySet>()? {
        (None, None) => return Ok(UndoOutcome::Unchanged),
        (None, Some(_)) => {
            return Ok(UndoOutcome::Kept("it has the only copies of its passwords, so an undo doesn't remove it".to_owned()));
        }
        (Some(former), current) => (former, current),
    };
    let present = current.as_ref().map_or(&[][..], |current| &current.service_account_names);
    for username in set.service_account_names.iter().filter(|username| !present.contains(username)) {
        let row = check_out::row(name, username);
        let stored = undo.find_last(&row, |storage| Ok(storage.get_json::<ServiceAccount>(&row)?))?;
        let stored = stored.ok_or_else(|| EngineError::Invalid(format!("the password of {username:?} is no longer in the history")))?;
        account::claim(&mut undo.current, username, undo.row)?;
        undo.current.put_json(&row, &stored);
    }
    let added = Vec::from_iter(present.iter().filter(|username| !set.service_account_names.contains(username)).cloned());
    if !added.is_empty() {
        undo.report.omit(format!("these accounts stay, because only Coffer has their passwords: {}", added.join(", ")));
        set.service_account_names.extend(added);
    }
    if current.as_ref() == Some(&set) {
        return Ok(UndoOutcome::Unchanged);
    }
    undo.current.put_json(undo.row, &set);
    Ok(UndoOutcome::Restored)
}
