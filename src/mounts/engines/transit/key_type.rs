//! Types of keys, and the operations that they support.

use serde::{Deserialize, Serialize};

/// A type of key. Rows and responses have its name.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(super) enum KeyType {
    Aes128,
    Aes256,
    ChaCha20,
    XChaCha20,
    Ed25519,
    P256,
    P384,
    P521,
    Rsa2048,
    Rsa3072,
    Rsa4096,
    Hmac,
    Managed,
}

use KeyType::{Aes128, Aes256, ChaCha20, Ed25519, Hmac, Managed, P256, P384, P521, Rsa2048, Rsa3072, Rsa4096, XChaCha20};

/// All types with their names, and their numbers in backups.
const ALL: [(KeyType, &str, u64); 13] = [
    (Aes256, "aes256-gcm96", 0),
    (P256, "ecdsa-p256", 1),
    (Ed25519, "ed25519", 2),
    (Rsa2048, "rsa-2048", 3),
    (Rsa4096, "rsa-4096", 4),
    (ChaCha20, "chacha20-poly1305", 5),
    (P384, "ecdsa-p384", 6),
    (P521, "ecdsa-p521", 7),
    (Aes128, "aes128-gcm96", 8),
    (Rsa3072, "rsa-3072", 9),
    (Hmac, "hmac", 10),
    (XChaCha20, "xchacha20-poly1305", 11),
    // Has no backups.
    (Managed, "managed_key", u64::MAX),
];

impl KeyType {
    pub(super) fn parse(name: &str) -> Option<Self> {
        ALL.iter().find(|known| known.1 == name).map(|known| known.0)
    }

    pub(super) fn name(self) -> &'static str {
        ALL.iter().find(|known| known.0 == self).map_or("", |known| known.1)
    }

    pub(super) fn of_number(number: u64) -> Option<Self> {
        ALL.iter().find(|known| known.2 == number).map(|known| known.0)
    }

    pub(super) fn number(self) -> u64 {
        ALL.iter().find(|known| known.0 == self).map_or(0, |known| known.2)
    }

    /// Supports authenticated encryption with associated data.
    pub(super) fn is_aead(self) -> bool {
        matches!(self, Aes128 | Aes256 | ChaCha20 | XChaCha20)
    }

    pub(super) fn is_rsa(self) -> bool {
        matches!(self, Rsa2048 | Rsa3072 | Rsa4096)
    }

    pub(super) fn encrypts(self) -> bool {
        self.is_aead() || self.is_rsa() || self == Managed
    }

    /// Reports whether keys of this type sign. They have a public key.
    pub(super) fn signs(self) -> bool {
        !self.is_aead() && self != Hmac
    }

    /// Supports key derivation.
    pub(super) fn derives(self) -> bool {
        self.is_aead() || self == Ed25519
    }

    /// Operations are slow enough for the CPU pool.
    pub(super) fn is_slow(self) -> bool {
        self.is_rsa() || matches!(self, P384 | P521 | Managed)
    }

    /// Returns the length of a symmetric key in bytes. HMAC keys have a chosen length.
    pub(super) fn key_bytes(self, key_size: usize) -> usize {
        match self {
            Aes128 => 16,
            Hmac => key_size,
            _ => 32,
        }
    }
}

impl From<KeyType> for String {
    fn from(key_type: KeyType) -> Self {
        key_type.name().to_owned()
    }
}

impl TryFrom<String> for KeyType {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        Self::parse(&name).ok_or_else(|| format!("unknown key type {name}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_types_have_a_name_and_a_number() {
        for (key_type, name, number) in ALL {
            assert_eq!((KeyType::parse(name), KeyType::of_number(number)), (Some(key_type), Some(key_type)));
            assert_eq!((key_type.name(), key_type.number()), (name, number));
        }
        assert_eq!(serde_json::to_string(&Aes256).unwrap(), "\"aes256-gcm96\"");
        assert!(serde_json::from_str::<KeyType>("\"des\"").is_err());
    }
}
