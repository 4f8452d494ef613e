//! Encryption of stored values: `version ‖ key term ‖ nonce ‖ ciphertext ‖ tag`.
//!
//! The associated data is `version ‖ key term ‖ scope ‖ path`: it binds a ciphertext to its row, so that a value cannot be moved to another
//! path or scope. The key term is not encrypted and selects the key. After a change of the primary, several keys may have the same term:
//! each is tried.

use super::{BarrierError, Keyring};
use coffer_crypto::Entropy;
use coffer_state_machine::{Ciphertext, KeyTerm};
use coffer_types::{RowKey, Secret};

const VERSION: u8 = 1;
const HEADER_BYTES: usize = 5;

/// Associated data up to this size is built on the stack: all but that of very long paths.
const SHORT_BYTES: usize = 256;

/// Calls `then` with the associated data of `key`.
fn with_context<T>(term: KeyTerm, key: &RowKey, then: impl FnOnce(&[u8]) -> T) -> T {
    let len = HEADER_BYTES + 1 + key.path.len();
    let (mut short, mut long) = ([0; SHORT_BYTES], Vec::new());
    let context = match short.get_mut(..len) {
        Some(short) => short,
        None => {
            long.resize(len, 0);
            long.as_mut_slice()
        }
    };
    context[0] = VERSION;
    context[1..HEADER_BYTES].copy_from_slice(&term.0.to_be_bytes());
    context[HEADER_BYTES] = key.scope as u8;
    context[HEADER_BYTES + 1..].copy_from_slice(key.path.as_bytes());
    then(context)
}

/// Encrypts `plaintext` for `key` under the keyring's newest term.
pub fn encrypt_value(keyring: &Keyring, entropy: &dyn Entropy, key: &RowKey, plaintext: &[u8]) -> Ciphertext {
    let (term, cipher) = keyring.active_key();
    let mut out = Vec::with_capacity(HEADER_BYTES + 40 + plaintext.len());
    out.push(VERSION);
    out.extend_from_slice(&term.0.to_be_bytes());
    with_context(term, key, |context| cipher.encrypt_into(entropy, context, plaintext, &mut out));
    out.into()
}

/// Decrypts a value of [`encrypt_value`] for the same `key`.
///
/// # Errors
/// If the key is missing, or the value was modified or moved.
pub fn decrypt_value(keyring: &Keyring, key: &RowKey, envelope: &[u8]) -> Result<Secret<Vec<u8>>, BarrierError> {
    let damaged = || BarrierError::Damaged(key.clone());
    let (version, rest) = envelope.split_first().ok_or_else(damaged)?;
    let (term, sealed) = rest.split_first_chunk::<4>().ok_or_else(damaged)?;
    if *version != VERSION {
        return Err(damaged());
    }
    let term = KeyTerm(u32::from_be_bytes(*term));
    with_context(term, key, |context| {
        let mut error = BarrierError::UnknownTerm(term);
        for cipher in keyring.decryption_keys(term) {
            match cipher.decrypt(context, sealed) {
                Ok(plain) => return Ok(plain),
                Err(_) => error = damaged(),
            }
        }
        Err(error)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_crypto::aead::AeadKey;
    use coffer_crypto::entropy::SeededEntropy;
    use coffer_types::Timestamp;

    #[test]
    fn a_value_is_decrypted_with_a_former_key_of_the_same_term() {
        let (entropy, root) = (SeededEntropy::new(8), AeadKey::new(&[1; 32]).unwrap());
        let shared = Keyring::first(&entropy, Timestamp(0));
        let (ours, theirs) = (shared.rotated(&entropy, Timestamp(1)), shared.rotated(&entropy, Timestamp(1)));
        let key = RowKey::local("mount/a");
        let value = encrypt_value(&ours, &entropy, &key, b"v");
        assert!(decrypt_value(&theirs, &key, &value).is_err());
        let both = theirs.with_former(&root, &ours.encrypt_with_former_keys(&root, &entropy)).unwrap();
        assert_eq!(decrypt_value(&both, &key, &value).unwrap().expose(), b"v");
        let new = encrypt_value(&both, &entropy, &key, b"w");
        assert!(decrypt_value(&ours, &key, &new).is_err(), "a former key encrypts nothing");
        assert!(decrypt_value(&both, &RowKey::local("mount/b"), &value).is_err());
    }

    #[test]
    fn a_value_is_bound_to_its_row() {
        let entropy = SeededEntropy::new(9);
        let mut keyring = Keyring::first(&entropy, Timestamp(0));
        let key = RowKey::shared("mount/a");
        let old = encrypt_value(&keyring, &entropy, &key, b"v");
        keyring = keyring.rotated(&entropy, Timestamp(1)).rotated(&entropy, Timestamp(2));
        let new = encrypt_value(&keyring, &entropy, &key, b"v");
        assert_eq!(decrypt_value(&keyring, &key, &old).unwrap().expose(), b"v");
        assert_eq!(decrypt_value(&keyring, &key, &new).unwrap().expose(), b"v");
        assert!(decrypt_value(&keyring, &RowKey::shared("mount/b"), &new).is_err());
        assert!(decrypt_value(&keyring, &RowKey::local("mount/a"), &new).is_err());
        let mut other_term = new.to_vec();
        other_term[4] = 1;
        assert!(decrypt_value(&keyring, &key, &other_term).is_err());
        // Long paths take another way to the same: their first 256 bytes are not enough.
        let long = |end: &str| RowKey::shared(format!("{}{end}", "m".repeat(SHORT_BYTES)));
        let value = encrypt_value(&keyring, &entropy, &long("a"), b"v");
        assert_eq!(decrypt_value(&keyring, &long("a"), &value).unwrap().expose(), b"v");
        assert!(decrypt_value(&keyring, &long("b"), &value).is_err());
        for cut in 0..new.len() {
            assert!(decrypt_value(&keyring, &key, &new[..cut]).is_err());
        }
    }
}
