//! Activation by public key: the primary encrypts the activation bundle to a key of the new secondary. The token is of no use to others,
//! and the secondary doesn't call the primary's API.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Activation;
use super::bundle::ActivationBundle;
use crate::base::keys;
use crate::set::site::cannot;
use coffer_barrier::Txn;
use coffer_crypto::hpke;
use coffer_sdk::{EngineError, Reply};
use coffer_state_machine::ReplicationRole;
use coffer_types::{Secret, Timestamp};

/// Start of a token that was encrypted to a public key. No other activation token begins like this.
const PREFIX: &str = "coffer-key-1.";
const INFO: &[u8] = b"coffer activation";
/// Maximum length of a token, in bytes. The list of promotions is the only part that grows.
const TOKEN_BYTES_MAX: usize = 1024 * 1024;

/// The row at `keys::activation_key`, in base64.
#[derive(Serialize, Deserialize)]
struct ActivationKey {
    private_key: String,
}

/// Plain text of a token.
#[derive(Serialize, Deserialize)]
struct KeyActivation {
    bundle: ActivationBundle,
    expires_ms: u64,
}

/// Encrypts `bundle` to the public key of a new secondary.
pub fn encrypt(public_key: &str, bundle: ActivationBundle, expires_ms: u64) -> Result<String, EngineError> {
    let invalid = || cannot("secondary_public_key is invalid: use the output of secondary/generate-public-key on the new secondary");
    let public_key = STANDARD.decode(public_key.trim()).map_err(|_| invalid())?;
    let text = serde_json::to_vec(&KeyActivation { bundle, expires_ms }).map_err(|error| EngineError::Internal(error.to_string()))?;
    let encrypted = hpke::encrypt(&public_key, INFO, Secret::new(text).expose()).map_err(|_| invalid())?;
    Ok(format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(encrypted)))
}

impl Activation {
    /// `secondary/generate-public-key`: generates a key pair for activation tokens. An earlier pair is replaced.
    pub fn generate_public_key(&self, txn: &mut Txn) -> Result<Reply, EngineError> {
        if let ReplicationRole::Primary { .. } = self.site.role() {
            return Err(self.site.wrong_role("this cluster is a performance primary: call its new secondary, or use primary/demote first"));
        }
        let (public_key, private_key) = hpke::generate_key_pair().map_err(|error| EngineError::Internal(error.to_string()))?;
        txn.put_json(keys::activation_key(self.log), &ActivationKey { private_key: STANDARD.encode(private_key.expose()) });
        Ok(Reply::json(json!({ "secondary_public_key": STANDARD.encode(public_key) })))
    }

    /// Decrypts the activation token `text`. `None` if it was not encrypted to a public key. The key pair remains until the cluster follows
    /// the primary, so an activation can be repeated.
    ///
    /// # Errors
    /// If the token has expired, or belongs to another key.
    pub(super) fn decrypt_activation(&self, text: &str, now: Timestamp) -> Result<Option<ActivationBundle>, EngineError> {
        let Some(encrypted) = text.trim().strip_prefix(PREFIX) else { return Ok(None) };
        let other_key = || {
            self.site.wrong_role(
                "the token is damaged, or for another public key: pass the latest output of secondary/generate-public-key to \
                 primary/secondary-token on the primary",
            )
        };
        let encrypted = Some(encrypted).filter(|encrypted| encrypted.len() <= TOKEN_BYTES_MAX);
        let encrypted = encrypted.and_then(|encrypted| URL_SAFE_NO_PAD.decode(encrypted).ok()).ok_or_else(other_key)?;
        let mut txn = self.ctx.begin().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        let stored: ActivationKey = txn.get_json(&keys::activation_key(self.log))?.ok_or_else(other_key)?;
        let private_key = STANDARD.decode(stored.private_key).map(Secret::new).map_err(|error| EngineError::Internal(error.to_string()))?;
        let text = hpke::decrypt(&private_key, INFO, &encrypted).map_err(|_| other_key())?;
        let activation: KeyActivation = serde_json::from_slice(text.expose())
            .map_err(|_| cannot("the token was made by another version of this program: upgrade all nodes of both clusters first"))?;
        if activation.expires_ms <= now.0 {
            return Err(self.site.wrong_role("the token has expired: get a new one from primary/secondary-token on the primary"));
        }
        Ok(Some(activation.bundle))
    }
}
