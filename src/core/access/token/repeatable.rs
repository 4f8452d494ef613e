//! Tokens of idempotent logins. Every site derives the token from the request and a random salt, which is committed with the token.
//!
//! While the salt's row exists, a repetition finds that token and creates none. A later one gets another salt, so no login recreates a
//! revoked token.

use super::{TokenError, TokenStore, id};
use crate::base::{keys, portable};
use coffer_barrier::{BarrierError, Txn};
use coffer_crypto::Entropy;
use coffer_crypto::entropy::random_base62;
use coffer_crypto::mac::MacKey;
use coffer_sdk::Mount;
use coffer_types::{Secret, Timestamp, Ttl};

/// Time for which the idempotency key of a login stands in for its credentials.
pub const REPETITION_WINDOW: Ttl = Ttl(120);
const SALT_CHARS: usize = 24;
/// 144 bits, as in a random token.
const TOKEN_DIGITS: usize = 36;

/// A login with an idempotency key, at a mount that issues portable tokens.
pub struct RepeatableLogin<'a> {
    key: MacKey,
    mount: &'a Mount,
    request: Secret<String>,
}

impl TokenStore {
    /// `request` contains the idempotency key and the credentials. Returns `None` until the primary has generated the keys of the set.
    ///
    /// # Errors
    /// If the keys cannot be read.
    pub fn repeatable_login<'a>(&self, mount: &'a Mount, request: Secret<String>) -> Result<Option<RepeatableLogin<'a>>, TokenError> {
        Ok(self.shared_keys()?.map(|keys| RepeatableLogin { key: keys.login, mount, request }))
    }
}

impl RepeatableLogin<'_> {
    /// Returns the token that an earlier run has recorded, even if it was revoked since.
    pub fn recorded_token(&self, txn: &mut Txn) -> Result<Option<Secret<String>>, BarrierError> {
        Ok(txn.get_json::<String>(&keys::login_salt(&self.id()))?.map(|salt| self.token(&salt)))
    }

    /// Returns a token that no other run of the login has had, and records it in `txn`.
    pub fn record_token(&self, txn: &mut Txn, entropy: &dyn Entropy, now: Timestamp) -> Secret<String> {
        let (id, salt) = (self.id(), random_base62(entropy, SALT_CHARS));
        txn.put_json(keys::login_salt(&id), &salt);
        txn.put_json(keys::expiration(now.plus(REPETITION_WINDOW).0, &format!("login/{id}")), &true);
        self.token(&salt)
    }

    /// Returns the token that follows from the request alone. Only a login that can't succeed twice may create it.
    ///
    /// Stored by 0.3.0: the token of every login with a key.
    pub fn unsalted_token(&self) -> Secret<String> {
        self.token("")
    }

    fn token(&self, salt: &str) -> Secret<String> {
        let message = Secret::new([self.request.expose().as_str(), salt].concat());
        let digits = Secret::new(self.key.sign_hex(message.expose().as_bytes()));
        let prefixed = Secret::new([id::SERVICE_PREFIX, &digits.expose()[..TOKEN_DIGITS]].concat());
        Secret::new(self.portable_id(prefixed.expose()))
    }

    /// Row keys are not encrypted, so this is the MAC of a text from which no token is derived.
    fn id(&self) -> String {
        let message = Secret::new(["salt of ", self.request.expose()].concat());
        self.portable_id(&self.key.sign_hex(message.expose().as_bytes()))
    }

    fn portable_id(&self, random: &str) -> String {
        portable::new_id(random, Some(self.mount.id.as_str()), &self.mount.namespace.id)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{TestCore, eventually};
    use coffer_sdk::Operation;
    use coffer_types::{KeyPrefix, NamespaceId, Scope};

    #[tokio::test]
    async fn a_login_is_recorded_for_its_window_and_gets_another_token_afterwards() {
        let test = TestCore::new(coffer_auth::ALL).await;
        test.call(Operation::Update, "sys/auth/staff", json!({"type": "userpass"})).await.unwrap();
        let mounted = test.core.mounts().router().unwrap().at(&NamespaceId::ROOT, "auth/staff/").unwrap().clone();
        let login = RepeatableLogin { key: MacKey::new(b"key"), mount: &mounted.mount, request: Secret::new("[]".to_owned()) };
        let ctx = test.core.context();
        let record = async || ctx.write(|txn| Ok(login.record_token(txn, ctx.entropy.as_ref(), ctx.now()))).await.unwrap().expose().clone();
        let recorded = || login.recorded_token(&mut ctx.begin().unwrap()).unwrap().map(|token| token.expose().clone());

        let first = record().await;
        assert_eq!(recorded(), Some(first.clone()));
        test.node.clock.advance(REPETITION_WINDOW.0);
        eventually("the rows are deleted", || !ctx.has_rows(&KeyPrefix::new(Scope::Shared, "sys/lease/")).unwrap()).await;
        assert_eq!(recorded(), None);
        assert!(![&first, login.unsalted_token().expose()].contains(&&record().await));
    }
}
