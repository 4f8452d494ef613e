//! Batch tokens: the encrypted token entry itself. They have no row.
//!
//! A token for all sites is an envelope: a key of its own, wrapped by the key of its cluster and by that of the set, then the entry. So it
//! stays valid in its cluster when the set's key is replaced.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::entry::TokenEntry;
use super::id::{BATCH_PREFIX, BATCH_PREFIX_OLD};
use super::{TokenError, TokenStore};
use crate::base::{keys, portable};
use coffer_barrier::Txn;
use coffer_crypto::Entropy;
use coffer_crypto::aead::{AeadKey, KEY_BYTES, NONCE_BYTES, TAG_BYTES};
use coffer_crypto::entropy::random_secret;
use coffer_types::{Secret, Timestamp};

const CONTEXT: &[u8] = b"coffer batch token v1";
const WRAPPED_KEY_BYTES: usize = NONCE_BYTES + KEY_BYTES + TAG_BYTES;

impl TokenStore {
    /// Encrypts `entry` as a batch token.
    pub(super) fn seal_batch(&self, txn: &mut Txn, entry: &TokenEntry) -> Result<Secret<String>, TokenError> {
        let plain = Secret::new(serde_json::to_vec(entry).expect("stored types have string keys and infallible serializers"));
        let own_key = self.batch_key(txn)?;
        let entropy = self.ctx.entropy.as_ref();
        let encrypted = match self.shared_keys()?.filter(|_| self.is_for_all_sites(entry)) {
            Some(shared) => seal_envelope(entropy, [&own_key, &shared.batch], plain.expose()),
            None => own_key.encrypt(entropy, CONTEXT, plain.expose()),
        };
        Ok(Secret::new(entry.namespace.add_suffix(format!("{BATCH_PREFIX}{}", URL_SAFE_NO_PAD.encode(encrypted)))))
    }

    fn is_for_all_sites(&self, entry: &TokenEntry) -> bool {
        let has_local_parent = !entry.parent.is_empty() && !portable::is_portable(&entry.parent);
        !has_local_parent && !self.mounts.facts(&entry.mount_id).is_some_and(|mount| mount.is_local)
    }

    fn decrypt_batch(&self, txn: &mut Txn, encrypted: &[u8]) -> Result<Secret<Vec<u8>>, TokenError> {
        let own_key = self.batch_key(txn)?;
        if let Ok(plain) = own_key.decrypt(CONTEXT, encrypted) {
            return Ok(plain);
        }
        let shared_key = self.shared_keys()?.map(|shared| shared.batch);
        open_envelope([own_key].into_iter().chain(shared_key), encrypted).ok_or(TokenError::Unknown)
    }

    /// Decrypts the batch token `text`.
    ///
    /// # Errors
    /// `Unknown` if it isn't for this cluster, or has expired.
    pub(super) fn open_batch(&self, txn: &mut Txn, text: &str, now: Timestamp) -> Result<TokenEntry, TokenError> {
        let body = text.strip_prefix(BATCH_PREFIX).or_else(|| text.strip_prefix(BATCH_PREFIX_OLD)).ok_or(TokenError::Unknown)?;
        let body = body.split_once('.').map_or(body, |(body, _)| body);
        let encrypted = URL_SAFE_NO_PAD.decode(body).map_err(|_| TokenError::Unknown)?;
        let plain = self.decrypt_batch(txn, &encrypted)?;
        let entry: TokenEntry = serde_json::from_slice(plain.expose()).map_err(|_| TokenError::Unknown)?;
        // No batch token has the root policy, so one that does was forged with a stolen key.
        if !entry.is_batch || entry.is_root() || !entry.is_live(now) {
            return Err(TokenError::Unknown);
        }
        let is_orphaned = !entry.parent.is_empty()
            && !self
                .entries
                .get(txn, &keys::token(&entry.parent))?
                .is_some_and(|parent| parent.is_live(now) && has_created(&parent, &entry));
        if is_orphaned { Err(TokenError::Unknown) } else { Ok(entry) }
    }
}

/// Each wrapped key authenticates the body. Otherwise a revoked site, which knows the keys of earlier tokens, could give them new bodies.
fn seal_envelope(entropy: &dyn Entropy, wrapping_keys: [&AeadKey; 2], plain: &[u8]) -> Vec<u8> {
    let token_key = random_secret(entropy, KEY_BYTES);
    let body = AeadKey::new(token_key.expose()).expect("the key has its length").encrypt(entropy, CONTEXT, plain);
    let header = wrapping_keys.map(|key| key.encrypt(entropy, &body, token_key.expose())).concat();
    [header, body].concat()
}

fn open_envelope(wrapping_keys: impl Iterator<Item = AeadKey>, envelope: &[u8]) -> Option<Secret<Vec<u8>>> {
    let (header, body) = envelope.split_at_checked(2 * WRAPPED_KEY_BYTES)?;
    let mut slots = wrapping_keys.zip(header.chunks(WRAPPED_KEY_BYTES));
    let token_key = slots.find_map(|(key, wrapped)| key.decrypt(body, wrapped).ok())?;
    AeadKey::new(token_key.expose()).ok()?.decrypt(CONTEXT, body).ok()
}

/// Reports whether `parent` is the token that created `batch`, and not a later token with the same id.
fn has_created(parent: &TokenEntry, batch: &TokenEntry) -> bool {
    if batch.parent_accessor.is_empty() {
        // Stored by 0.1.0: batch tokens with only their creation time. Clocks of nodes differ, so it is compared only if ids can repeat.
        return !parent.has_custom_id || parent.issued_ms <= batch.issued_ms;
    }
    parent.accessor == batch.parent_accessor
}
