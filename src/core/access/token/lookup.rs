//! Token lookups by accessor, and their response format.

use std::sync::Arc;

use serde_json::{Map, Value, json};

use super::entry::{TokenEntry, read_entry};
use super::{TokenStore, ValidToken};
use crate::base::{keys, portable};
use coffer_barrier::{BarrierError, Txn};
use coffer_types::{Namespace, NamespaceId, Timestamp};

impl TokenStore {
    /// Returns the valid token with this accessor in a namespace.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn by_accessor(
        &self,
        txn: &mut Txn,
        namespace: &NamespaceId,
        accessor: &str,
        now: Timestamp,
    ) -> Result<Option<ValidToken>, BarrierError> {
        if accessor.is_empty() || accessor.contains('/') || NamespaceId::in_suffix(accessor) != *namespace {
            return Ok(None);
        }
        let Some(key) = txn.get_json::<String>(&keys::token_accessor(accessor))? else { return Ok(None) };
        self.by_key(txn, &key, now)
    }

    /// Returns the valid token with this key.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn by_key(&self, txn: &mut Txn, key: &str, now: Timestamp) -> Result<Option<ValidToken>, BarrierError> {
        let entry = read_entry(txn, key)?.filter(|entry| entry.is_live(now));
        Ok(entry.map(|entry| ValidToken { entry: Arc::new(entry), key: key.to_owned() }))
    }
}

/// Returns the `data` of a lookup. `id` is the token that the client sent, or empty for a lookup by accessor. `namespace` is that of the token.
pub(crate) fn to_response_data(entry: &TokenEntry, namespace: &Namespace, id: &str, now: Timestamp) -> Map<String, Value> {
    let mut data = Map::new();
    let mut set = |name: &str, value: Value| {
        data.insert(name.to_owned(), value);
    };
    set("id", json!(id));
    set("accessor", json!(entry.accessor));
    set("policies", json!(entry.policies));
    set("path", json!(namespace.relative(&entry.path)));
    if !namespace.is_root() {
        set("namespace_path", json!(namespace.path));
    }
    set("meta", if entry.meta.is_empty() { Value::Null } else { json!(entry.meta) });
    set("display_name", json!(entry.display_name));
    // Zero would mean unlimited.
    set("num_uses", if entry.is_limited && entry.num_uses == 0 { json!(-1) } else { json!(entry.num_uses) });
    set("orphan", json!(entry.parent.is_empty()));
    set("creation_time", json!(entry.issued_ms / 1000));
    set("creation_ttl", json!(entry.creation_ttl_secs));
    set("expire_time", entry.expires_ms.map_or(Value::Null, |at| json!(Timestamp(at).rfc3339())));
    set("ttl", json!(entry.ttl_left(now).0));
    set("explicit_max_ttl", json!(entry.terms.explicit_max_secs));
    set("entity_id", json!(entry.entity_id));
    set("type", json!(entry.kind_name()));
    if portable::is_portable(&entry.accessor) {
        set("portable", json!(true));
    }
    if entry.expires_ms.is_some() {
        set("issue_time", json!(Timestamp(entry.issued_ms).rfc3339()));
        set("renewable", json!(entry.renewable));
    }
    if let Some(at) = entry.renewed_ms {
        set("last_renewal", json!(Timestamp(at).rfc3339()));
        set("last_renewal_time", json!(at / 1000));
    }
    if !entry.role.is_empty() {
        set("role", json!(entry.role));
    }
    if entry.terms.period_secs > 0 {
        set("period", json!(entry.terms.period_secs));
    }
    if !entry.bound_cidrs.is_empty() {
        set("bound_cidrs", json!(entry.bound_cidrs));
    }
    data
}
