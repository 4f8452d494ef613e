//! Logins that wait for their second factor.

use serde::{Deserialize, Serialize};

use super::rows::LoginEnforcement;
use crate::access::token::TokenStore;
use coffer_barrier::Txn;
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::{EngineError, Grant, Mount};
use coffer_types::{Namespace, Timestamp, Ttl};

/// Lifetime of a waiting login.
const PENDING_TTL: Ttl = Ttl(300);
const KIND: &str = "mfa";

/// Login that passed the first factor.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PendingMfaLogin {
    /// Result of the first factor, from which the token is created.
    pub grant: Grant,
    /// Id of the auth method's mount.
    pub mount_id: String,
    /// Request path of the login.
    pub path: String,
    /// Id of the entity.
    pub entity: String,
    /// Enforcements that the login must satisfy.
    pub rules: Vec<LoginEnforcement>,
}

impl PendingMfaLogin {
    /// Stores the login and returns the id to continue it with.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn store(&self, tokens: &TokenStore, txn: &mut Txn, mount: &Mount, now: Timestamp) -> Result<String, EngineError> {
        let id = random_uuid(mount.entropy.as_ref());
        tokens.store_pending(txn, &mount.namespace, &id, (KIND, self), PENDING_TTL, now)?;
        Ok(id)
    }

    /// Takes the login out of storage, so that it continues once.
    ///
    /// # Errors
    /// If no login with this id exists, with a text for the client.
    pub fn take(tokens: &TokenStore, txn: &mut Txn, namespace: &Namespace, id: &str, now: Timestamp) -> Result<Self, EngineError> {
        let unknown = || EngineError::invalid("invalid request ID: log in again, a login waits for five minutes in its own namespace");
        tokens.take_pending(txn, namespace, id, KIND, now)?.ok_or_else(unknown)
    }
}
