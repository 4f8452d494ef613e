//! Token validation: from a token to the caller.

use std::sync::Arc;

use super::entry::{TokenEntry, write_entry};
use super::{TokenError, TokenStore, id};
use crate::access::entity_epoch;
use crate::base::{SealedError, keys, portable};
use coffer_barrier::Txn;
use coffer_sdk::{Caller, ClientConnection};
use coffer_types::limits::{BATCH_BYTES_MAX, TOKEN_BYTES_MAX};
use coffer_types::{Accessor, Cidr, Secret, Timestamp};

/// Lower bound for the size of a precondition on a token, whose key contains its hash.
const PRECONDITION_BYTES_MIN: usize = 32;
/// A token with more ancestors is invalid. None can be created, because each ancestor is a precondition in one log entry.
const ANCESTORS_MAX: usize = BATCH_BYTES_MAX / PRECONDITION_BYTES_MIN;

/// Valid token.
#[derive(Clone, Debug)]
pub struct ValidToken {
    /// Entry of the token.
    pub entry: Arc<TokenEntry>,
    /// Key of the token's row: its HMAC.
    pub key: String,
}

impl ValidToken {
    /// Returns the caller without its entity, which `IdentityStore::resolve_caller` adds.
    pub fn caller(&self) -> Caller {
        let stored_key = if self.entry.is_batch { &self.entry.parent } else { &self.key };
        Caller {
            accessor: (!self.entry.accessor.is_empty()).then(|| Accessor::new(&self.entry.accessor)),
            token_key: (!self.entry.is_batch).then(|| self.key.clone()),
            portable_key: portable::is_portable(stored_key).then(|| stored_key.clone()),
            entity_epoch: (!self.entry.entity_id.is_empty()).then_some(self.entry.entity_epoch),
            display_name: self.entry.display_name.clone(),
            namespace: self.entry.namespace.clone(),
            policies: self.entry.policies.clone(),
            meta: self.entry.meta.clone(),
            entity_id: self.entry.entity_id.clone(),
            entity: None,
        }
    }
}

impl TokenStore {
    /// Validates a token for a request over `connection`, and counts its client. Reads the token through `txn`, so that a concurrent
    /// revocation conflicts with the request's writes.
    ///
    /// # Errors
    /// See [`TokenError`].
    pub fn identify(
        &self,
        txn: &mut Txn,
        token: &Secret<String>,
        connection: &ClientConnection,
        now: Timestamp,
    ) -> Result<ValidToken, TokenError> {
        let found = self.authenticate(txn, token, connection, now)?;
        self.activity.record(&found.entry, now);
        Ok(found)
    }

    /// [`Self::identify`] without counting the client.
    ///
    /// # Errors
    /// See [`TokenError`].
    pub fn authenticate(
        &self,
        txn: &mut Txn,
        token: &Secret<String>,
        connection: &ClientConnection,
        now: Timestamp,
    ) -> Result<ValidToken, TokenError> {
        let found = self.find(txn, token, now)?;
        let from = connection.remote.map(|remote| remote.ip());
        // Root tokens that don't expire ignore their CIDRs, so that an operator can't be locked out.
        let is_free = found.entry.is_root() && found.entry.expires_ms.is_none();
        if !is_free && !Cidr::is_address_allowed(&found.entry.bound_cidrs, from) {
            return Err(TokenError::WrongAddress);
        }
        Ok(found)
    }

    /// Validates a token for any client address.
    ///
    /// # Errors
    /// See [`TokenError`].
    pub fn find(&self, txn: &mut Txn, token: &Secret<String>, now: Timestamp) -> Result<ValidToken, TokenError> {
        let text = token.expose();
        if text.is_empty() || text.len() > TOKEN_BYTES_MAX {
            return Err(TokenError::Unknown);
        }
        super::metrics::LOOKED_UP.increment(1);
        let key = self.hash_token(txn, token)?;
        let entry = if id::is_batch(text) { Arc::new(self.open_batch(txn, text, now)?) } else { self.live_entry(txn, &key, now)? };
        self.check_entry(txn, &key, &entry, now)?;
        Ok(ValidToken { entry, key })
    }

    /// Validates the token of a caller again, as far as shared rows decide: for a transaction that has not authenticated it, on the
    /// primary or here. Those rows become preconditions of `txn`.
    ///
    /// # Errors
    /// `Unknown` if a portable token, one of its ancestors or the entity of any token was revoked.
    pub fn check_caller(&self, txn: &mut Txn, caller: &Caller, now: Timestamp) -> Result<(), TokenError> {
        if let Some(epoch) = caller.entity_epoch
            && epoch < entity_epoch::current(txn, &caller.entity_id)?
        {
            return Err(TokenError::Unknown);
        }
        let Some(key) = &caller.portable_key else { return Ok(()) };
        let entry = self.live_entry(txn, key, now)?;
        self.check_entry(txn, key, &entry, now)
    }

    fn live_entry(&self, txn: &mut Txn, key: &str, now: Timestamp) -> Result<Arc<TokenEntry>, TokenError> {
        self.entries.get(txn, &keys::token(key))?.filter(|entry| entry.is_live(now)).ok_or(TokenError::Unknown)
    }

    /// Checks that a live token was not revoked indirectly.
    fn check_entry(&self, txn: &mut Txn, key: &str, entry: &TokenEntry, now: Timestamp) -> Result<(), TokenError> {
        if portable::is_portable(key) || portable::is_portable(&entry.parent) {
            self.check_portable(entry)?;
        }
        let is_live = self.has_namespace(entry)? && self.has_owners(txn, entry)? && self.has_live_ancestors(txn, &entry.parent, now)?;
        if is_live { Ok(()) } else { Err(TokenError::Unknown) }
    }

    fn check_portable(&self, entry: &TokenEntry) -> Result<(), TokenError> {
        let sites = self.ctx.sites().map_err(|_| SealedError)?;
        // Root tokens are local, so another site has forged a portable one.
        if entry.is_root() || sites.has_left() || sites.has_exposed_tokens() {
            return Err(TokenError::Unknown);
        }
        sites.staleness().map_or(Ok(()), |reason| Err(TokenError::Stale(reason)))
    }

    /// Reports whether a token that isn't marked as revoked has ended with its namespace or its auth method.
    pub(crate) fn has_lost_origin(&self, entry: &TokenEntry) -> Result<bool, TokenError> {
        Ok(!self.has_namespace(entry)? || self.is_of_gone_mount(entry))
    }

    /// Deleting a namespace invalidates its tokens immediately; their rows are deleted later.
    fn has_namespace(&self, entry: &TokenEntry) -> Result<bool, TokenError> {
        if entry.namespace.is_root() {
            return Ok(true);
        }
        let namespaces = self.ctx.namespaces().map_err(|_| TokenError::Sealed(SealedError))?;
        Ok(namespaces.exists_since(&entry.namespace, entry.issued_ms))
    }

    /// Reports whether the token was revoked neither with its auth method nor with its entity.
    fn has_owners(&self, txn: &mut Txn, entry: &TokenEntry) -> Result<bool, TokenError> {
        Ok(!self.is_of_gone_mount(entry) && entry.entity_epoch >= entity_epoch::current(txn, &entry.entity_id)?)
    }

    /// Disabling an auth method revokes its tokens immediately; the sweep deletes their rows later. On a secondary, that may be long after
    /// the primary disabled the method, or never if no node was active.
    fn is_of_gone_mount(&self, entry: &TokenEntry) -> bool {
        if entry.mount_id.is_empty() {
            return false;
        }
        // No job revokes a batch token, so it would become valid again after the retirement.
        let is_revoked = if entry.is_batch { self.mounts.precedes_undo(entry.origin()) } else { self.mounts.is_retired(entry.origin()) };
        is_revoked || self.mounts.is_gone(&entry.mount_id)
    }

    /// Reports whether all ancestors are valid: revoking a token invalidates its descendants immediately, though the sweep reaches them
    /// later. A missing row was swept, and the sweep marks the children before it deletes the row.
    fn has_live_ancestors(&self, txn: &mut Txn, parent: &str, now: Timestamp) -> Result<bool, TokenError> {
        // A repair copies rows in any order.
        if portable::is_portable(parent) && !txn.exists(&keys::token(parent))? {
            return Ok(false);
        }
        Ok(!self.any_above(txn, parent, |txn, entry| Ok(!entry.is_live(now) || !self.has_owners(txn, entry)?))?)
    }

    /// Reports whether the token `key` or one of its ancestors comes from a login at this mount.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn is_of_mount(&self, txn: &mut Txn, key: &str, mount_id: &str) -> Result<bool, TokenError> {
        self.any_above(txn, key, |_, entry| Ok(entry.mount_id == mount_id))
    }

    /// Returns the key of a token's row.
    ///
    /// # Errors
    /// If the key of the HMAC cannot be read.
    pub fn hash_token(&self, txn: &mut Txn, token: &Secret<String>) -> Result<String, TokenError> {
        if let Some(key) = id::portable_token_key(token.expose()) {
            return Ok(key);
        }
        let former = self.former_id(txn, token.expose())?;
        let text = former.as_ref().unwrap_or(token).expose();
        Ok(id::token_key(&self.salt(txn)?, text))
    }

    /// Counts a use in the request's transaction. The last use revokes the token: this request runs, later ones are rejected.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn consume_use(&self, txn: &mut Txn, caller: &mut ValidToken, now: Timestamp) -> Result<(), TokenError> {
        if caller.entry.num_uses == 0 || caller.entry.is_batch {
            return Ok(());
        }
        let entry = Arc::make_mut(&mut caller.entry);
        entry.num_uses -= 1;
        if entry.num_uses == 0 {
            Self::mark(txn, &caller.key, entry, now);
        } else {
            write_entry(txn, &caller.key, entry);
            super::metrics::UPDATED.increment(1);
        }
        Ok(())
    }

    /// Reports whether `matches` holds for the token `first` or one of its ancestors.
    fn any_above(
        &self,
        txn: &mut Txn,
        first: &str,
        matches: impl Fn(&mut Txn, &TokenEntry) -> Result<bool, TokenError>,
    ) -> Result<bool, TokenError> {
        let mut above = None;
        for _ in 0..ANCESTORS_MAX {
            let key = above.as_ref().map_or(first, |entry: &Arc<TokenEntry>| &entry.parent);
            if key.is_empty() {
                return Ok(false);
            }
            let Some(entry) = self.entries.get(txn, &keys::token(key))?.filter(|entry| !entry.spares_children) else { return Ok(false) };
            if matches(txn, &entry)? {
                return Ok(true);
            }
            above = Some(entry);
        }
        Err(TokenError::Unknown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_admitted_by_any_of_a_list() {
        let cidrs = ["10.0.0.0/8".to_owned(), "::1".to_owned()];
        assert!(Cidr::is_address_allowed(&cidrs, "10.1.2.3".parse().ok()) && Cidr::is_address_allowed(&cidrs, "::1".parse().ok()));
        assert!(!Cidr::is_address_allowed(&cidrs, "11.1.2.3".parse().ok()) && !Cidr::is_address_allowed(&cidrs, None));
        assert!(Cidr::is_address_allowed(&[], None));
    }
}
