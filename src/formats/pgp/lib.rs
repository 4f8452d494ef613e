//! Encryption for holders of OpenPGP keys (RFC 9580), with `pgp`. Reads public keys only.
//!
//! Not a part of `crypto`, because development builds optimize that crate, and `pgp`'s generic code would be most of it.

use pgp::composed::{Deserializable, MessageBuilder, SignedPublicKey, SignedPublicSubKey};
use pgp::crypto::sym::SymmetricKeyAlgorithm;
use pgp::packet::{KeyFlags, Signature, SignatureType};
use pgp::types::{EcdsaPublicParams, KeyDetails, PublicParams, Tag};

use coffer_crypto::entropy::{Entropy, EntropyRng, OsEntropy};
use coffer_types::Timestamp;

/// Maximum size of a key, in bytes. Keys with many signatures and a photo are smaller.
pub const KEY_BYTES_MAX: usize = 256 * 1024;

/// Error of a PGP key. The text is for the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PgpError {
    /// The text has another format.
    #[error("not a public PGP key")]
    Format,
    /// Private keys must not leave their holders.
    #[error("this is a private PGP key: export the public key")]
    Private,
    /// The key is larger than [`KEY_BYTES_MAX`].
    #[error("PGP keys can have at most {KEY_BYTES_MAX} bytes")]
    TooLarge,
    /// No part of the key with this fingerprint can be used for encryption.
    #[error("the PGP key {0} cannot encrypt: it is expired, revoked, or only for signatures")]
    Unusable(String),
    /// All encrypting parts of the key with this fingerprint use unsupported algorithms.
    #[error(
        "the PGP key {0} encrypts only with an unsupported algorithm, such as ElGamal or brainpoolP512r1: add a subkey with \
         `gpg --quick-add-key {0} rsa3072 encr`, and export the key again"
    )]
    Algorithm(String),
    /// The signatures of the primary key with this fingerprint can't be verified, because of its curve.
    #[error("the PGP key {0} uses the unsupported curve {1}: use a key with RSA, Curve25519 or a NIST curve")]
    Curve(String, String),
    /// The library has failed.
    #[error("failed to encrypt with the PGP key {0}")]
    Failed(String),
}

/// Public key of a person, with the part that encrypts.
#[derive(Clone)]
pub struct PgpKey {
    key: SignedPublicKey,
    /// `None`: the primary key encrypts.
    subkey: Option<SignedPublicSubKey>,
}

impl std::fmt::Debug for PgpKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "PgpKey({})", self.fingerprint())
    }
}

impl PgpKey {
    /// Parses one key, binary or armored, and selects the part that encrypts.
    ///
    /// # Errors
    /// If this is not one public key, or it can't be used at `now`.
    pub fn parse(bytes: &[u8], now: Timestamp) -> Result<Self, PgpError> {
        if bytes.len() > KEY_BYTES_MAX {
            return Err(PgpError::TooLarge);
        }
        // Check before parsing, because the library writes the packets of private keys to the debug log.
        if is_private(bytes) {
            return Err(PgpError::Private);
        }
        let (keys, _) = SignedPublicKey::from_reader_many(bytes).map_err(|_| PgpError::Format)?;
        let mut keys = keys.take(2);
        let (Some(Ok(key)), None) = (keys.next(), keys.next()) else { return Err(PgpError::Format) };
        if let PublicParams::ECDSA(EcdsaPublicParams::Unsupported { curve, .. }) = key.primary_key.public_params() {
            return Err(PgpError::Curve(fingerprint(&key), curve.to_string()));
        }
        let seconds = now.0 / 1000;
        let own = own_signature(&key).filter(|own| !is_revoked(&key) && !is_expired(&key.primary_key, own, seconds));
        let unusable = || PgpError::Unusable(fingerprint(&key));
        let own = own.ok_or_else(unusable)?;
        let mut subkeys: Vec<_> = key.public_subkeys.iter().filter(|subkey| encrypts(&key, subkey, seconds)).cloned().collect();
        subkeys.sort_by_key(KeyDetails::created_at);
        // Old keys have no flags, and may be used for everything.
        let primary_encrypts = (own.key_flags() == KeyFlags::default() || may_encrypt(own)) && key.algorithm().can_encrypt();
        if subkeys.is_empty() && !primary_encrypts {
            return Err(unusable());
        }
        // The library parses more algorithms and curves than it encrypts with, and has no list of them: try the newest part first.
        let mut candidate = Self { key, subkey: None };
        for subkey in subkeys.into_iter().rev().map(Some).chain(primary_encrypts.then_some(None)) {
            candidate.subkey = subkey;
            if candidate.encrypt(&OsEntropy, b"trial").is_ok() {
                return Ok(candidate);
            }
        }
        Err(PgpError::Algorithm(candidate.fingerprint()))
    }

    /// Returns the fingerprint in hexadecimal.
    pub fn fingerprint(&self) -> String {
        fingerprint(&self.key)
    }

    /// Encrypts `plain` as a binary message, which `gpg --decrypt` reads.
    ///
    /// # Errors
    /// [`PgpError::Failed`].
    pub fn encrypt(&self, entropy: &dyn Entropy, plain: &[u8]) -> Result<Vec<u8>, PgpError> {
        let rng = &mut EntropyRng(entropy);
        let message = MessageBuilder::from_bytes("", plain.to_vec());
        // Version 1, because GnuPG can't decrypt version 2.
        let mut message = message.seipd_v1(rng, SymmetricKeyAlgorithm::AES256);
        let added = match &self.subkey {
            Some(subkey) => message.encrypt_to_key(rng, subkey).map(drop),
            None => message.encrypt_to_key(rng, &self.key).map(drop),
        };
        added.and_then(|()| message.to_vec(rng)).map_err(|_| PgpError::Failed(self.fingerprint()))
    }
}

fn fingerprint(key: &SignedPublicKey) -> String {
    hex::encode(key.fingerprint().as_bytes())
}

/// Reports whether the first packet is a private key, in binary (RFC 9580, 4.2 and 5) or armored.
fn is_private(bytes: &[u8]) -> bool {
    const PRIVATE_TAGS: [u8; 2] = [5, 7];
    let tag = match bytes.first() {
        Some(first) if first & 0xc0 == 0xc0 => first & 0x3f,
        Some(first) if first & 0x80 != 0 => (first >> 2) & 0x0f,
        _ => return bytes.windows(23).any(|part| part == b"BEGIN PGP PRIVATE KEY B"),
    };
    PRIVATE_TAGS.contains(&tag)
}

/// Returns the newest signature of the primary key on itself or its users.
fn own_signature(key: &SignedPublicKey) -> Option<&Signature> {
    let primary = &key.primary_key;
    let direct = key.details.direct_signatures.iter().filter(|signature| signature.verify_key(primary).is_ok());
    let of_users =
        key.details.users.iter().flat_map(|user| {
            user.signatures.iter().filter(|signature| signature.verify_certification(primary, Tag::UserId, &user.id).is_ok())
        });
    direct.chain(of_users).filter(|signature| signature.typ() != Some(SignatureType::CertRevocation)).max_by_key(|own| own.created())
}

fn is_revoked(key: &SignedPublicKey) -> bool {
    key.details.revocation_signatures.iter().any(|signature| signature.verify_key(&key.primary_key).is_ok())
}

/// Reports whether a subkey belongs to `key` and can encrypt now.
fn encrypts(key: &SignedPublicKey, subkey: &SignedPublicSubKey, seconds: u64) -> bool {
    let valid = |kind| {
        let of_kind = subkey.signatures.iter().filter(move |signature| signature.typ() == Some(kind));
        of_kind.filter(|signature| signature.verify_subkey_binding(&key.primary_key, &subkey.key).is_ok())
    };
    let binding = valid(SignatureType::SubkeyBinding).max_by_key(|binding| binding.created());
    valid(SignatureType::SubkeyRevocation).next().is_none()
        && subkey.algorithm().can_encrypt()
        && binding.is_some_and(|binding| may_encrypt(binding) && !is_expired(&subkey.key, binding, seconds))
}

fn may_encrypt(signature: &Signature) -> bool {
    signature.key_flags().encrypt_comms() || signature.key_flags().encrypt_storage()
}

fn is_expired(key: &impl KeyDetails, signature: &Signature, seconds: u64) -> bool {
    let lifetime = signature.key_expiration_time().and_then(|expiration| expiration.as_secs());
    lifetime.is_some_and(|lifetime| u64::from(key.created_at().as_secs()) + u64::from(lifetime) <= seconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Encryption is tested with `gpg`: `tests/process/services/gpg/pgp.rs`.
    #[test]
    fn only_public_keys_of_limited_size_are_parsed() {
        let now = Timestamp::from_secs(0);
        let private = "Ann\n-----BEGIN PGP PRIVATE KEY BLOCK-----\n\nAA==\n-----END PGP PRIVATE KEY BLOCK-----\n";
        let too_large = vec![0x99; KEY_BYTES_MAX + 1];
        let cases: [(&[u8], PgpError); 7] = [
            (private.as_bytes(), PgpError::Private),
            // The packet formats of RFC 4880 and RFC 9580.
            (&[0x95, 0x01, 0x00], PgpError::Private),
            (&[0xc5, 0x01, 0x00], PgpError::Private),
            (&[0x99, 0x01, 0x00], PgpError::Format),
            (b"text", PgpError::Format),
            (b"", PgpError::Format),
            (&too_large, PgpError::TooLarge),
        ];
        for (bytes, expected) in cases {
            assert_eq!(PgpKey::parse(bytes, now).unwrap_err(), expected, "{:?}", &bytes[..bytes.len().min(9)]);
        }
    }
}
