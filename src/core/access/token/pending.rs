//! Pending operations that continue when a client returns a secret text: logins that wait for MFA, authorization codes.
//!
//! The data is in the cubbyhole of a token without permissions whose id is that text. So every node that becomes active finds it, it can't
//! be found without the text, and it is deleted with its token. An operation continues only in the namespace where it began.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::id::SERVICE_PREFIX;
use super::{TokenSpec, TokenStore};
use crate::base::keys;
use coffer_barrier::Txn;
use coffer_sdk::EngineError;
use coffer_types::{Namespace, Secret, Timestamp, Ttl};

/// Returns the token that holds the data. Only ids with the prefix of service tokens can have the suffix of a namespace.
fn token_of(namespace: &Namespace, text: &str) -> Secret<String> {
    let prefix = if namespace.is_root() { "" } else { SERVICE_PREFIX };
    Secret::new(namespace.id.add_suffix([prefix, text].concat()))
}

impl TokenStore {
    /// Stores `what` for `ttl`. `kind` must differ from the names that response wrapping and cubbyholes use.
    ///
    /// # Errors
    /// If storage cannot be read, or the text is in use.
    pub fn store_pending<T: Serialize>(
        &self,
        txn: &mut Txn,
        namespace: &Namespace,
        text: &str,
        (kind, what): (&str, &T),
        ttl: Ttl,
        now: Timestamp,
    ) -> Result<(), EngineError> {
        let (id, path) = (Some(token_of(namespace, text)), format!("{}sys/held/{kind}", namespace.path));
        let spec = TokenSpec { id, path, namespace: namespace.id.clone(), ttl, ..TokenSpec::default() };
        let made = self.create(txn, spec, now)?;
        txn.put_json(keys::cubbyhole(&made.key, kind), what);
        Ok(())
    }

    /// Takes the data out of storage, so that it is returned once. `None` if there is none of this `kind`.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn take_pending<T: DeserializeOwned>(
        &self,
        txn: &mut Txn,
        namespace: &Namespace,
        text: &str,
        kind: &str,
        now: Timestamp,
    ) -> Result<Option<T>, EngineError> {
        let found = self.find(txn, &token_of(namespace, text), now).ok();
        let Some(found) = found.filter(|found| found.entry.namespace == namespace.id) else { return Ok(None) };
        let row = keys::cubbyhole(&found.key, kind);
        let Some(what) = txn.get_json(&row)? else { return Ok(None) };
        txn.delete(row);
        self.revoke(txn, &found.key, now)?;
        Ok(Some(what))
    }
}
