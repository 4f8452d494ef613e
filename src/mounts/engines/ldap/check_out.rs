//! `library/:name/check-out` and `check-in`: a service account has one borrower at a time.
//!
//! The password for the next check-in is stored with the lease, so revocation is idempotent. An explicit check-in generates another one, in
//! case the directory rejects the first.

use serde::{Deserialize, Serialize};
use serde_json::{Map, json};

use super::account::Account;
use super::library::{self, LibrarySet};
use super::{Ldap, LdapLease, LdapTask, config, name, password};
use coffer_crypto::entropy::random_base62;
use coffer_sdk::{Body, Call, Caller, EngineError, LeaseSpec, LeaseTtls, PeriodicContext, Reply, Storage};
use coffer_types::{Ttl, fields_of};

const ID_CHARS: usize = 20;

pub(super) fn row(set: &str, username: &str) -> String {
    // Both names may contain slashes, and no set has a colon.
    format!("account/{}/{username}", set.replace('/', ":"))
}

/// An account of a set.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ServiceAccount {
    #[serde(flatten)]
    pub(super) account: Account,
    pub(super) borrower: Option<Borrower>,
}

/// Borrower of an account.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Borrower {
    /// Id of the check-out.
    id: String,
    entity_id: String,
    /// Hash of the token, as stored.
    token_key: String,
}

/// State of an account. Without an id, it has never been checked out.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct CheckOut {
    pub(super) set: String,
    pub(super) username: String,
    pub(super) id: String,
}

impl ServiceAccount {
    /// Returns whether the account is available. Otherwise it has a borrower, or its password must be rotated first.
    fn is_available(&self) -> bool {
        self.account.next_password.is_none()
    }
}

impl Borrower {
    /// Returns the borrower of a check-out without a lease.
    pub(super) fn by_entity(entity_id: String) -> Self {
        Self { entity_id, ..Self::default() }
    }

    fn is(&self, caller: &Caller) -> bool {
        let is_same = |one: &str, other: &str| !one.is_empty() && one == other;
        is_same(&self.entity_id, &caller.entity_id) || is_same(&self.token_key, caller.token_key.as_deref().unwrap_or_default())
    }
}

impl CheckOut {
    /// Returns the account if this check-out is its current one.
    fn load(&self, storage: &mut Storage<'_>) -> Result<Option<ServiceAccount>, EngineError> {
        let stored = storage.get_json::<ServiceAccount>(&row(&self.set, &self.username))?;
        let lent = stored.filter(|stored| !stored.is_available());
        Ok(lent.filter(|stored| stored.borrower.as_ref().map_or("", |borrower| &borrower.id) == self.id))
    }
}

/// `POST library/:name/check-out`.
pub(super) fn check_out(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = name(call)?;
    let set = library::required(storage, &name)?;
    // A secondary has forwarded this request. Its token does not exist here, so the lease would have no owner.
    let Some(token_key) = call.caller.token_key.clone() else {
        return Err(EngineError::Unavailable("service accounts are checked out at the primary cluster only".to_owned()));
    };
    let config = config::required(storage)?;
    for username in &set.service_account_names {
        let row = row(&name, username);
        let Some(mut stored) = storage.get_json::<ServiceAccount>(&row)? else { continue };
        if !stored.is_available() {
            continue;
        }
        let id = random_base62(call.mount.entropy.as_ref(), ID_CHARS);
        stored.account.set_next(password::generate(call.mount, &config)?);
        stored.borrower = Some(Borrower { id: id.clone(), entity_id: call.caller.entity_id.clone(), token_key });
        storage.put_json(&row, &stored);
        let data =
            Map::from_iter([("service_account_name".to_owned(), json!(username)), ("password".to_owned(), json!(stored.account.password))]);
        let lent = LdapLease::Lent(CheckOut { set: name, username: username.clone(), id });
        let lease = LeaseSpec { ttl: ttl(&set, call)?, max_ttl: Ttl(set.max_ttl), renewable: true, internal: fields_of(&lent) };
        return Ok(Body::Leased(data, lease).into());
    }
    Err(EngineError::invalid("No service accounts available for check-out."))
}

/// Returns the set's TTL, or a shorter requested one.
fn ttl(set: &LibrarySet, call: &Call<'_>) -> Result<Ttl, EngineError> {
    let requested = call.data().ttl("ttl")?.filter(|requested| requested.0 > 0 && (set.ttl == 0 || requested.0 < set.ttl));
    Ok(requested.unwrap_or(Ttl(set.ttl)))
}

/// `POST library/:name/check-in`; with `is_forced`, `library/manage/:name/check-in`.
pub(super) fn check_in(is_forced: bool, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = name(call)?;
    let (config, set) = (config::required(storage)?, library::required(storage, &name)?);
    let is_anybodys = is_forced || set.disable_check_in_enforcement;
    let named = call.data().texts("service_account_names")?.filter(|names| !names.is_empty());
    let mut accounts = Vec::new();
    for username in named.as_ref().unwrap_or(&set.service_account_names) {
        let (row, text) = (row(&name, username), || format!("{username:?} is no service account of {name:?}"));
        let mut stored = storage.get_json::<ServiceAccount>(&row)?.ok_or_else(|| EngineError::Invalid(text()))?;
        if stored.is_available() {
            continue;
        }
        let borrower = stored.borrower.clone().unwrap_or_default();
        if is_anybodys || borrower.is(call.caller) {
            stored.account.set_next(password::generate(call.mount, &config)?);
            storage.put_json(&row, &stored);
            accounts.push(CheckOut { set: name.clone(), username: username.clone(), id: borrower.id });
        } else if named.is_some() {
            let text = "can't be checked in because it wasn't checked out by the caller";
            return Err(EngineError::invalid(format!("{username:?} {text}")));
        }
    }
    if named.is_none() && accounts.len() > 1 {
        let text = "when multiple service accounts are checked out, the 'service_account_names' to check in must be provided";
        return Err(EngineError::invalid(text));
    }
    let names: Vec<_> = accounts.iter().map(|lent| lent.username.clone()).collect();
    let reply = Reply::json(json!({ "check_ins": names }));
    Ok(if names.is_empty() { reply } else { reply.with_external_task(fields_of(&LdapTask::TakeBack { accounts })) })
}

/// Checks accounts in, each with a new password.
pub(super) async fn run_check_in(engine: &Ldap, accounts: &[CheckOut], storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let mut open = Vec::new();
    for lent in accounts {
        open.extend(lent.load(storage)?.map(|stored| (row(&lent.set, &lent.username), stored)));
    }
    if open.is_empty() {
        return Ok(());
    }
    let mut session = engine.log_in(storage).await?;
    for (row, stored) in open {
        if let Some(account) = stored.account.change_password(engine, &mut session, &row, storage).await? {
            storage.put_json(&row, &ServiceAccount { account, borrower: None });
        }
    }
    Ok(())
}

/// Lease revocation: checks the account in.
pub(super) async fn end(engine: &Ldap, lent: &CheckOut, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    if due.is_copy && lent.load(storage)?.is_some() {
        let text = "write to library/manage/SET/check-in there";
        return Err(EngineError::Unavailable(format!("only the primary cluster changes passwords of service accounts: {text}")));
    }
    run_check_in(engine, std::slice::from_ref(lent), storage).await
}

/// Returns the TTLs for a renewal. The account must still be checked out.
pub(super) fn renewal_ttls(lent: &CheckOut, storage: &mut Storage<'_>) -> Result<LeaseTtls, EngineError> {
    let set = library::required(storage, &lent.set)?;
    let text = || format!("{} is already checked in, please call check-out to regain it", lent.username);
    lent.load(storage)?.ok_or_else(|| EngineError::Invalid(text()))?;
    Ok(LeaseTtls { ttl: Ttl(set.ttl), max_ttl: Ttl(set.max_ttl) })
}

/// `GET library/:name/status`.
pub(super) fn status(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = name(call)?;
    let mut all = Map::new();
    for username in library::required(storage, &name)?.service_account_names {
        let stored = storage.get_json::<ServiceAccount>(&row(&name, &username))?.unwrap_or_default();
        let mut output = Map::from_iter([("available".to_owned(), json!(stored.is_available()))]);
        let borrower = stored.borrower.unwrap_or_default();
        for (field, value) in [("borrower_entity_id", borrower.entity_id), ("borrower_client_token", borrower.token_key)] {
            if !value.is_empty() {
                output.insert(field.to_owned(), json!(value));
            }
        }
        all.insert(username, output.into());
    }
    Ok(Reply::data(all))
}
