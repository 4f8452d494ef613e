//! Identity access list: trust on first use for logins of type `ec2`.
//!
//! An identity document does not expire, so the first login of an instance sets a nonce, which later logins must repeat. An entry outlives
//! the tokens of its instance. Each cluster has its own list.

use serde::{Deserialize, Serialize};
use serde_json::json;
use subtle::ConstantTimeEq;

use super::document::IdentityDocument;
use super::role::Role;
use crate::expiry_index::{self, BATCH_MAX, IsExpired};
use crate::roles::StoredRole;
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::{BarrierError, Call, EngineError, Field, FieldType, Reply, Storage};
use coffer_types::{Timestamp, Ttl};

/// Prefixes of the entries, and of their index by expiration.
pub(super) const ENTRIES: &str = "identity-accesslist/";
pub(super) const EXPIRATIONS: &str = "identity-expiration/";

const NONCE_BYTES_MAX: usize = 128;

pub(super) const NONCE: Field = Field::new(
    "nonce",
    FieldType::Text,
    "For type ec2: a secret that later logins of the instance must repeat. Empty: no later logins. Default: a random one, in the token's metadata.",
);

/// Stored entry of an instance.
#[derive(Serialize, Deserialize)]
pub(super) struct AccessEntry {
    /// Role of the first login.
    pub(super) role: String,
    /// `None` if the instance may not log in again.
    pub(super) nonce: Option<String>,
    /// Start of the instance, from the document of the last login.
    pub(super) pending_time: String,
    pub(super) created_ms: u64,
    pub(super) updated_ms: u64,
    pub(super) expires_ms: u64,
}

impl AccessEntry {
    fn load(storage: &mut Storage<'_>, instance_id: &str) -> Result<Option<Self>, BarrierError> {
        storage.get_json(&[ENTRIES, instance_id].concat())
    }

    pub(super) fn store(&self, storage: &mut Storage<'_>, instance_id: &str) {
        storage.put_json(&[ENTRIES, instance_id].concat(), self);
        storage.put_json(&self.index_row(instance_id), &true);
    }

    fn index_row(&self, instance_id: &str) -> String {
        expiry_index::row(EXPIRATIONS, Timestamp(self.expires_ms), instance_id)
    }

    /// Stores the entry with an expiration of at least `lifetime` from now.
    fn prolong(mut self, storage: &mut Storage<'_>, instance_id: &str, now: Timestamp, lifetime: Ttl) {
        storage.delete(&self.index_row(instance_id));
        (self.updated_ms, self.expires_ms) = (now.0, self.expires_ms.max(now.plus(lifetime).0));
        self.store(storage, instance_id);
    }

    /// Checks a later login of the instance.
    fn check(&self, nonce: Option<&str>, document: &IdentityDocument, role: &Role) -> Result<(), EngineError> {
        let Some(expected) = &self.nonce else { return Err(EngineError::invalid("reauthentication is disabled")) };
        let (started, last_started) = (Timestamp::parse_rfc3339(&document.pending_time), Timestamp::parse_rfc3339(&self.pending_time));
        let has_nonce = nonce.is_some_and(|nonce| nonce.as_bytes().ct_eq(expected.as_bytes()).into());
        let has_migrated = role.allows_migration && started > last_started;
        if !has_nonce && !has_migrated {
            return Err(EngineError::invalid("client nonce mismatch"));
        }
        if started < last_started {
            return Err(EngineError::invalid("instance meta-data is older than the one used for previous login"));
        }
        Ok(())
    }
}

/// Login that the access list allows, and has not recorded yet.
pub(super) struct CheckedLogin {
    existing: Option<AccessEntry>,
    /// Nonce of the request.
    chosen: Option<String>,
}

/// Checks a login against the entry of its instance.
///
/// # Errors
/// If the instance has logged in before, and this login does not prove to come from the same client.
pub(super) fn admit(
    call: &Call<'_>,
    storage: &mut Storage<'_>,
    document: &IdentityDocument,
    role: &Role,
) -> Result<CheckedLogin, EngineError> {
    let chosen = call.data().text(NONCE.name)?;
    if chosen.as_ref().is_some_and(|nonce| nonce.len() > NONCE_BYTES_MAX) {
        return Err(EngineError::Invalid(format!("client nonce exceeding the limit of {NONCE_BYTES_MAX} characters")));
    }
    let existing = AccessEntry::load(storage, &document.instance_id)?;
    if let Some(entry) = &existing {
        entry.check(chosen.as_deref(), document, role)?;
    }
    Ok(CheckedLogin { existing, chosen })
}

/// Records a login. Returns the nonce for later logins if the client has not chosen one.
pub(super) fn record(
    call: &Call<'_>,
    storage: &mut Storage<'_>,
    CheckedLogin { existing, chosen }: CheckedLogin,
    document: &IdentityDocument,
    role_name: &str,
    role: &Role,
) -> Option<String> {
    let generated = (chosen.is_none() && !role.allows_one_login).then(|| random_uuid(call.mount.entropy.as_ref()));
    let nonce = chosen.filter(|nonce| !nonce.is_empty() && !role.allows_one_login).or_else(|| generated.clone());
    let (pending_time, now) = (document.pending_time.clone(), call.now.0);
    let entry = match existing {
        Some(entry) => AccessEntry { nonce, pending_time, ..entry },
        None => AccessEntry { role: role_name.to_owned(), nonce, pending_time, created_ms: now, updated_ms: now, expires_ms: now },
    };
    entry.prolong(storage, &document.instance_id, call.now, call.mount.max_ttl.max(role.token().grant().max_ttl));
    generated
}

/// Extends the entry at a renewal, because periodic tokens have no maximum TTL.
///
/// # Errors
/// If an operator has deleted the entry.
pub(super) fn extend(storage: &mut Storage<'_>, instance_id: &str, now: Timestamp) -> Result<(), EngineError> {
    let missing = || EngineError::Invalid(format!("instance {instance_id:?} is not in the identity access list: log in again"));
    let entry = AccessEntry::load(storage, instance_id)?.ok_or_else(missing)?;
    let lifetime = Ttl(entry.expires_ms.saturating_sub(entry.updated_ms) / 1000);
    entry.prolong(storage, instance_id, now, lifetime);
    Ok(())
}

/// Deletes one batch of the expired entries. Reports whether there may be more.
pub(super) fn delete_expired(storage: &mut Storage<'_>, is_expired: IsExpired<'_>) -> Result<bool, BarrierError> {
    let expired = expiry_index::delete_expired(storage, EXPIRATIONS, is_expired)?;
    for instance_id in &expired {
        if AccessEntry::load(storage, instance_id)?.is_some_and(|entry| is_expired(Timestamp(entry.expires_ms))) {
            storage.delete(&[ENTRIES, instance_id.as_str()].concat());
        }
    }
    Ok(expired.len() == BATCH_MAX)
}

pub(super) fn read(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let Some(entry) = AccessEntry::load(storage, call.captures.get("instance_id"))? else { return Ok(Reply::not_found()) };
    Ok(Reply::json(json!({
        "client_nonce": entry.nonce.as_deref().unwrap_or_default(),
        "creation_time": Timestamp(entry.created_ms).rfc3339(),
        "disallow_reauthentication": entry.nonce.is_none(),
        "expiration_time": Timestamp(entry.expires_ms).rfc3339(),
        "last_updated_time": Timestamp(entry.updated_ms).rfc3339(),
        "pending_time": entry.pending_time,
        "role": entry.role,
    })))
}

pub(super) fn delete(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let instance_id = call.captures.get("instance_id");
    if let Some(entry) = AccessEntry::load(storage, instance_id)? {
        storage.delete(&entry.index_row(instance_id));
        storage.delete(&[ENTRIES, instance_id].concat());
    }
    Ok(Reply::empty())
}
