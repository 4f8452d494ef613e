//! Lease lookups.

use serde_json::{Map, Value, json};

use super::sweep::{ExpirationEntry, ExpiringItem};
use crate::access::token::TokenEntry;
use crate::access::token::entry::read_entry;
use crate::access::{Lease, Origin, StoredLease};
use crate::base::{keys, portable};
use coffer_barrier::{BarrierError, Txn};
use coffer_types::{Namespace, Scope, Timestamp};

/// Number of queue entries that are read at once.
const PAGE: usize = 4096;

/// Lease of a token or of a secret.
#[derive(Clone, Debug)]
pub(crate) enum LeaseRecord {
    /// Lease of a token, with the key of the token's row.
    Token(String, Box<TokenEntry>),
    /// Lease of a secret that an engine issued.
    Secret(Box<Lease>),
}

impl LeaseRecord {
    pub(crate) fn origin(&self) -> Origin<'_> {
        match self {
            Self::Token(_, entry) => entry.origin(),
            Self::Secret(lease) => lease.origin(),
        }
    }
}

/// Returns the lease with this id.
pub(crate) fn find(txn: &mut Txn, id: &str) -> Result<Option<LeaseRecord>, BarrierError> {
    Ok(match txn.get_json::<StoredLease>(&keys::lease(id))? {
        None => None,
        Some(StoredLease::Secret(lease)) => Some(LeaseRecord::Secret(lease)),
        Some(StoredLease::Token { key }) => {
            let entry = read_entry(txn, &key)?.filter(|entry| !entry.is_revoked);
            entry.map(|entry| LeaseRecord::Token(key, Box::new(entry)))
        }
    })
}

/// Returns the number of leases in the expiration queue that are due, for example because the cluster is held.
pub(crate) fn count_due(txn: &Txn, now: Timestamp) -> Result<usize, BarrierError> {
    let (mut count, mut after) = (0, None);
    loop {
        let page = txn.stored_paths(&keys::expirations(Scope::Local), after.as_deref(), PAGE)?;
        let entries: Vec<ExpirationEntry> = page.iter().filter_map(|path| ExpirationEntry::parse(path)).collect();
        let due = entries.iter().take_while(|entry| entry.at_ms <= now.0);
        count += due.filter(|entry| matches!(entry.what, ExpiringItem::Lease(_))).count();
        if page.len() < PAGE || entries.last().is_none_or(|entry| entry.at_ms > now.0) {
            return Ok(count);
        }
        after = page.last().cloned();
    }
}

/// Returns the `data` of a lookup in the namespace of the lease. `id` is complete.
pub(crate) fn to_response_data(id: &str, found: &LeaseRecord, namespace: &Namespace, now: Timestamp) -> Map<String, Value> {
    let (issued, expires, renewed, renewable, path, error) = match found {
        LeaseRecord::Token(_, entry) => (entry.issued_ms, entry.expires_ms, entry.renewed_ms, entry.renewable, &entry.path, ""),
        LeaseRecord::Secret(lease) => {
            (lease.issued_ms, Some(lease.expires_ms), lease.renewed_ms, lease.renewable, &lease.path, lease.revoke_error.as_str())
        }
    };
    let time = |at: Option<u64>| at.map_or(Value::Null, |at| json!(Timestamp(at).rfc3339()));
    let mut data = Map::new();
    data.insert("id".to_owned(), json!(namespace.relative(id)));
    data.insert("issue_time".to_owned(), time(Some(issued)));
    data.insert("expire_time".to_owned(), time(expires));
    data.insert("last_renewal".to_owned(), time(renewed));
    data.insert("path".to_owned(), json!(namespace.relative(path)));
    if !namespace.is_root() {
        data.insert("namespace_path".to_owned(), json!(namespace.path));
    }
    data.insert("renewable".to_owned(), json!(renewable));
    data.insert("ttl".to_owned(), json!(expires.map_or(0, |at| at.saturating_sub(now.0) / 1000)));
    if portable::is_portable(id) {
        data.insert("portable".to_owned(), json!(true));
        if let LeaseRecord::Secret(lease) = found {
            data.insert("owner".to_owned(), json!(lease.owner));
        }
    }
    if !error.is_empty() {
        data.insert("revoke_error".to_owned(), json!(error));
    }
    data
}
