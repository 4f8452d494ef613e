//! Keys of the token store: for the HMAC of service tokens, and for the encryption of batch tokens. Read once and cached.

use super::{TokenError, TokenStore};
use crate::base::{CacheRegistry, RowCache, keys};
use coffer_barrier::{BarrierError, Txn, decrypt_value};
use coffer_crypto::aead::{AeadKey, KEY_BYTES};
use coffer_crypto::entropy::random_secret;
use coffer_crypto::mac::MacKey;
use coffer_types::{RowKey, Secret};

const SALT_BYTES: usize = 32;

/// Cached keys.
#[derive(Default)]
pub(super) struct TokenKeys {
    salt: Option<MacKey>,
    batch: Option<AeadKey>,
    /// The inner value is `None` if the row is absent.
    shared: Option<Option<SharedKeys>>,
}

/// Keys that all sites of a set derive from one row.
#[derive(Clone)]
pub(super) struct SharedKeys {
    pub batch: AeadKey,
    pub login: MacKey,
}

impl SharedKeys {
    fn derive(secret: &Secret<Vec<u8>>) -> Self {
        let derive = |purpose: &[u8]| Secret::new(MacKey::new(secret.expose()).sign(purpose).to_vec());
        Self {
            batch: AeadKey::new(derive(b"batch tokens").expose()).expect("an HMAC has the length of a key"),
            login: MacKey::new(derive(b"repeatable logins").expose()),
        }
    }
}

impl TokenKeys {
    /// Creates an empty cache.
    pub(super) fn cache(registry: &CacheRegistry) -> RowCache<Self> {
        let rows = [keys::token_salt().into(), keys::batch_token_key().into(), keys::shared_batch_token_key().into()];
        RowCache::new(registry, "token keys", rows, |keys, _| *keys = Self::default())
    }
}

impl TokenStore {
    /// Returns the key of the HMAC. Generates it in `txn` if it doesn't exist.
    pub(super) fn salt(&self, txn: &mut Txn) -> Result<MacKey, TokenError> {
        let row = keys::token_salt();
        let stored = self.keys.get_or_load(
            |keys| keys.salt.clone().map(Some),
            || Ok::<_, TokenError>(self.committed(&row)?.map(|bytes| MacKey::new(bytes.expose()))),
            |keys, salt| keys.salt.clone_from(salt),
        )?;
        match stored {
            Some(salt) => Ok(salt),
            None => Ok(MacKey::new(self.made_in(txn, row, SALT_BYTES)?.expose())),
        }
    }

    /// Returns the encryption key of batch tokens. Generates it in `txn` if it doesn't exist.
    pub(super) fn batch_key(&self, txn: &mut Txn) -> Result<AeadKey, TokenError> {
        let row = keys::batch_token_key();
        let parse = |bytes: Secret<Vec<u8>>| AeadKey::new(bytes.expose()).map_err(|_| BarrierError::Damaged(keys::batch_token_key()));
        let stored = self.keys.get_or_load(
            |keys| keys.batch.clone().map(Some),
            || Ok::<_, TokenError>(self.committed(&row)?.map(parse).transpose()?),
            |keys, key| keys.batch.clone_from(key),
        )?;
        match stored {
            Some(key) => Ok(key),
            None => Ok(parse(self.made_in(txn, row, KEY_BYTES)?)?),
        }
    }

    /// Returns the keys of the set; `None` until its primary has generated them.
    pub(super) fn shared_keys(&self) -> Result<Option<SharedKeys>, TokenError> {
        self.keys.get_or_load(
            |keys| keys.shared.clone(),
            || Ok(self.committed(&keys::shared_batch_token_key())?.as_ref().map(SharedKeys::derive)),
            |keys, shared| keys.shared = Some(shared.clone()),
        )
    }

    /// Reads the committed row, whatever a transaction has written. `None` on a node without keys, which is being initialized.
    fn committed(&self, key: &RowKey) -> Result<Option<Secret<Vec<u8>>>, BarrierError> {
        let Ok(keys) = self.ctx.keys() else { return Ok(None) };
        match self.ctx.store.get(key)? {
            None => Ok(None),
            Some(stored) => decrypt_value(&keys.keyring, key, &stored.value).map(Some),
        }
    }

    fn made_in(&self, txn: &mut Txn, row: RowKey, len: usize) -> Result<Secret<Vec<u8>>, BarrierError> {
        if let Some(bytes) = txn.get(&row)? {
            return Ok(bytes);
        }
        let bytes = random_secret(self.ctx.entropy.as_ref(), len);
        txn.put(row, bytes.clone());
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::testing::TestCore;
    use coffer_sdk::Operation;

    /// The memory of a sealed node must contain no keys that create tokens.
    #[tokio::test]
    async fn sealing_clears_the_keys_that_create_tokens() {
        let test = TestCore::new(&[]).await;
        test.call(Operation::Update, "auth/token/create", json!({"type": "batch", "policies": ["a"]})).await.unwrap();
        test.call(Operation::Update, "auth/token/create", json!({"type": "batch", "policies": ["a"]})).await.unwrap();
        let holds = || test.core.tokens.keys.peek(|keys| (keys.salt.is_some(), keys.batch.is_some()));
        assert_eq!(holds(), (true, true));
        test.core.seal().seal();
        assert_eq!(holds(), (false, false));
    }
}
