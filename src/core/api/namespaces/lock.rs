//! `sys/namespaces/api-lock`: locks and unlocks the API of a namespace. `pipeline::prepare::namespace` rejects the requests.

use serde_json::json;

use super::{NamespacesApi, complete, stored};
use crate::base::{NamespaceRow, hash_unlock_key, keys};
use coffer_barrier::Txn;
use coffer_crypto::entropy::random_base62;
use coffer_sdk::{Call, EngineError, Reply};

const UNLOCK_KEY_CHARS: usize = 24;

impl NamespacesApi {
    /// Returns the complete path of the namespace to lock or unlock: the one of the request, or one below it.
    fn lockable(call: &Call<'_>) -> Result<String, EngineError> {
        let below = call.captures.get("path").trim_matches('/');
        let path = if below.is_empty() { call.mount.namespace.path.clone() } else { complete(call, below) };
        if path.is_empty() { Err(EngineError::invalid("root namespace cannot be locked/unlocked")) } else { Ok(path) }
    }

    pub(super) fn lock(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let path = Self::lockable(call)?;
        let Some(row) = stored(txn, &path)? else { return Err(EngineError::invalid("requested namespace does not exist")) };
        let namespaces = self.context.namespaces()?;
        if let Some(locked) = namespaces.along(&path).find(|entry| entry.row.unlock_key_hash.is_some()) {
            let other = &locked.namespace.path;
            let reason =
                if *other == path { "is already locked".to_owned() } else { format!("ancestor namespace {other:?} is already locked") };
            return Err(EngineError::Invalid(format!("cannot lock namespace {path:?}: {reason}")));
        }
        let key = random_base62(call.mount.entropy.as_ref(), UNLOCK_KEY_CHARS);
        txn.put_json(keys::namespace(path.trim_end_matches('/')), &NamespaceRow { unlock_key_hash: Some(hash_unlock_key(&key)), ..row });
        Ok(Reply::json(json!({ "unlock_key": key })))
    }

    pub(super) fn unlock(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let path = Self::lockable(call)?;
        let Some(row) = stored(txn, &path)? else { return Err(EngineError::invalid("requested namespace does not exist")) };
        let Some(expected) = &row.unlock_key_hash else { return Err(EngineError::Invalid(format!("namespace {path:?} is not locked"))) };
        let namespaces = self.context.namespaces()?;
        if let Some(outer) = namespaces.along(&path).find(|entry| entry.row.unlock_key_hash.is_some() && entry.namespace.path != path) {
            let outer = &outer.namespace.path;
            return Err(EngineError::Invalid(format!("cannot unlock namespace {path:?}: ancestor namespace {outer:?} is locked")));
        }
        let is_above = namespaces.by_id(&call.caller.namespace).is_some_and(|own| own.path.len() < path.len());
        let reply = match call.data().text("unlock_key")?.filter(|key| !key.is_empty()) {
            Some(key) if hash_unlock_key(&key) == *expected => Reply::empty(),
            Some(_) => return Err(EngineError::invalid("incorrect unlock key")),
            // A lock must hold against the administrators of its own namespace.
            None if is_above && call.has_sudo() => Reply::empty().warn(format!("namespace {path:?} was unlocked without its key")),
            None => return Err(EngineError::invalid("provided unlock key is empty")),
        };
        txn.put_json(keys::namespace(path.trim_end_matches('/')), &NamespaceRow { unlock_key_hash: None, ..row });
        Ok(reply)
    }
}
