//! Deny list of role tags, which can no longer log in or renew a token.
//!
//! Rows are named after the hash of the tag, because row names are not encrypted, and a tag may contain slashes.

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::role_tag::RoleTag;
use crate::expiry_index::{self, BATCH_MAX, IsExpired};
use coffer_crypto::mac::sha256;
use coffer_sdk::{BarrierError, Call, EngineError, Reply, Storage, base64};
use coffer_types::Timestamp;

/// Prefixes of the entries, and of their index by expiration.
const ENTRIES: &str = "roletag-denylist/";
const EXPIRATIONS: &str = "roletag-expiration/";

/// Stored entry of a tag.
#[derive(Serialize, Deserialize)]
pub(super) struct DeniedTag {
    pub(super) value: String,
    pub(super) created_ms: u64,
    pub(super) expires_ms: u64,
}

fn hash(value: &str) -> String {
    hex::encode(sha256(value.as_bytes()))
}

fn row(value: &str) -> String {
    [ENTRIES, &hash(value)].concat()
}

impl DeniedTag {
    pub(super) fn store(&self, storage: &mut Storage<'_>) {
        storage.put_json(&row(&self.value), self);
        storage.put_json(&self.index_row(), &true);
    }

    fn index_row(&self) -> String {
        expiry_index::row(EXPIRATIONS, Timestamp(self.expires_ms), &hash(&self.value))
    }

    /// Deletes and returns the entry of a tag.
    fn take(storage: &mut Storage<'_>, value: &str) -> Result<Option<Self>, BarrierError> {
        let entry = storage.get_json::<Self>(&row(value))?;
        if let Some(entry) = &entry {
            storage.delete(&entry.index_row());
            storage.delete(&row(value));
        }
        Ok(entry)
    }
}

/// Returns the API path of a row.
pub(super) fn api_path(row: &str) -> String {
    if row.starts_with(ENTRIES) || row.starts_with(EXPIRATIONS) { ENTRIES.trim_end_matches('/') } else { row }.to_owned()
}

pub(super) fn contains(storage: &mut Storage<'_>, value: &str) -> Result<bool, BarrierError> {
    storage.exists(&row(value))
}

/// Decodes a tag that may be in base64. A tag itself is never valid base64, because it contains colons.
pub(super) fn decoded(text: &str) -> String {
    base64::decode(text).ok().and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or_else(|| text.to_owned())
}

fn value_in_path(call: &Call<'_>) -> String {
    decoded(call.captures.get("role_tag"))
}

/// Adds a tag, or extends its entry.
pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let value = value_in_path(call);
    if RoleTag::verify(storage, &value)?.is_none() {
        return Err(EngineError::invalid("the role tag was not created for an existing role"));
    }
    let created_ms = DeniedTag::take(storage, &value)?.map_or(call.now.0, |entry| entry.created_ms);
    DeniedTag { value, created_ms, expires_ms: call.now.plus(call.mount.max_ttl).0 }.store(storage);
    Ok(Reply::empty())
}

pub(super) fn read(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let Some(entry) = storage.get_json::<DeniedTag>(&row(&value_in_path(call)))? else { return Ok(Reply::not_found()) };
    let [created, expires] = [entry.created_ms, entry.expires_ms].map(|time| Timestamp(time).rfc3339());
    Ok(Reply::json(json!({ "creation_time": created, "expiration_time": expires })))
}

pub(super) fn delete(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    DeniedTag::take(storage, &value_in_path(call))?;
    Ok(Reply::empty())
}

pub(super) fn list(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let mut values = Vec::new();
    for name in storage.list_all(ENTRIES)? {
        values.extend(storage.get_json::<DeniedTag>(&[ENTRIES, &name].concat())?.map(|entry| entry.value));
    }
    values.sort_unstable();
    Ok(Reply::keys(values))
}

/// Deletes one batch of the expired entries. Reports whether there may be more.
pub(super) fn delete_expired(storage: &mut Storage<'_>, is_expired: IsExpired<'_>) -> Result<bool, BarrierError> {
    let expired = expiry_index::delete_expired(storage, EXPIRATIONS, is_expired)?;
    for name in &expired {
        // The read makes the batch conflict with a request that extends the entry.
        let row = [ENTRIES, name.as_str()].concat();
        if storage.get_json::<DeniedTag>(&row)?.is_some_and(|entry| is_expired(Timestamp(entry.expires_ms))) {
            storage.delete(&row);
        }
    }
    Ok(expired.len() == BATCH_MAX)
}
