//! HMACs of role IDs and secret IDs, which are stored instead of the IDs. The key is generated for each mount and stored encrypted.
//!
//! Row paths are not encrypted, and IDs that a client chose can be guessed. Without the key, a guess can't be verified.

use coffer_crypto::Entropy;
use coffer_crypto::entropy::random_secret;
use coffer_crypto::mac::MacKey;
use coffer_sdk::{BarrierError, Storage};

pub(super) const ROW: &str = "key";

/// Computes the hashes of one mount.
pub(super) struct Hashes(MacKey);

/// Hash of a secret ID.
pub(super) struct SecretHash([u8; 32]);

impl Hashes {
    /// Loads the key. Returns `None` if the mount never had a role.
    pub(super) fn load(storage: &mut Storage<'_>) -> Result<Option<Self>, BarrierError> {
        Ok(storage.get(ROW)?.map(|key| Self(MacKey::new(key.expose()))))
    }

    /// Loads the key, or generates one.
    pub(super) fn load_or_make(storage: &mut Storage<'_>, entropy: &dyn Entropy) -> Result<Self, BarrierError> {
        if let Some(result) = Self::load(storage)? {
            return Ok(result);
        }
        let key = random_secret(entropy, 32);
        let hashes = Self(MacKey::new(key.expose()));
        storage.put(ROW, key);
        Ok(hashes)
    }

    /// Returns the hash of a role ID.
    pub(super) fn role_id(&self, id: &str) -> String {
        self.0.sign_hex(format!("role-id/{id}").as_bytes())
    }

    /// Returns the hash of a secret ID. It depends on the role's uid, so equal IDs of two roles have different hashes.
    pub(super) fn secret_id(&self, role_uid: &str, id: &str) -> SecretHash {
        SecretHash(self.0.sign(&message(role_uid, id)))
    }

    /// Compares a secret ID with a stored hash in constant time.
    pub(super) fn is_secret_id(&self, role_uid: &str, id: &str, hex: &str) -> bool {
        hex::decode(hex).is_ok_and(|hash| self.0.verify(&message(role_uid, id), &hash))
    }
}

impl SecretHash {
    /// Returns the stored form.
    pub(super) fn hex(&self) -> String {
        hex::encode(self.0)
    }

    /// Returns the accessor: half of the hash. So it reveals nothing about the ID without the key, and a login finds the row without an index.
    pub(super) fn accessor(&self) -> String {
        let mut half = [0; 16];
        half.copy_from_slice(&self.0[..16]);
        uuid::Builder::from_random_bytes(half).into_uuid().to_string()
    }
}

fn message(role_uid: &str, id: &str) -> Vec<u8> {
    format!("secret-id/{role_uid}/{id}").into_bytes()
}
