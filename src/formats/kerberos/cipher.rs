//! Encryption and checksums of each encryption type. `picky-krb` lacks those of RFC 8009, which are composed here from AES-CBC and HMAC.

use aws_lc_rs::cipher::{AES_128, AES_256, DecryptingKey, DecryptionContext, EncryptingKey, EncryptionContext, UnboundCipherKey};
use aws_lc_rs::hmac;

use crate::keytab::EncryptionType;
use coffer_types::Secret;

const BLOCK_BYTES: usize = 16;
const ZERO_IV: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];
/// Last byte of the label from which a key is derived (RFC 8009, section 5).
const CHECKSUM: u8 = 0x99;
const ENCRYPTION: u8 = 0xaa;
const INTEGRITY: u8 = 0x55;

/// Key with its encryption type.
#[derive(Clone, Copy, Debug)]
pub struct Cipher<'c> {
    /// Encryption type of the key.
    pub encryption_type: &'c EncryptionType,
    /// Long-term key or session key.
    pub key: &'c Secret<Vec<u8>>,
}

impl Cipher<'_> {
    /// Returns the plaintext of a message, if it is authentic for this key and key usage.
    pub fn decrypt(self, usage: i32, message: &[u8]) -> Option<Secret<Vec<u8>>> {
        match self.encryption_type {
            EncryptionType::AesSha1(suite) => suite.cipher().decrypt(self.key.expose(), usage, message).ok().map(Secret::new),
            _ => AesSha2::new(self, usage)?.decrypt(message),
        }
    }

    /// Encrypts a message; `None` if the key has the wrong length.
    pub fn encrypt(self, usage: i32, plaintext: &[u8]) -> Option<Vec<u8>> {
        match self.encryption_type {
            EncryptionType::AesSha1(suite) => suite.cipher().encrypt(self.key.expose(), usage, plaintext).ok(),
            _ => AesSha2::new(self, usage)?.encrypt(plaintext),
        }
    }

    /// Returns the number of the checksum type, and the checksum; `None` if the key has the wrong length.
    pub fn checksum(self, usage: i32, message: &[u8]) -> Option<(u32, Vec<u8>)> {
        match self.encryption_type {
            EncryptionType::AesSha1(suite) => {
                let suite = suite.cipher().checksum_type();
                let checksum = suite.hasher().checksum(self.key.expose(), usage, message).ok()?;
                Some((suite.into(), checksum))
            }
            // These checksum types have the numbers of their encryption types.
            other => Some((other.number().into(), AesSha2::new(self, usage)?.mac(CHECKSUM, message))),
        }
    }
}

/// Key of RFC 8009 for one key usage.
struct AesSha2<'c> {
    key: &'c Secret<Vec<u8>>,
    usage: i32,
    hash: hmac::Algorithm,
    key_bytes: u8,
    /// Length of the truncated HMAC, and of its key.
    mac_bytes: u8,
}

impl<'c> AesSha2<'c> {
    fn new(Cipher { encryption_type, key }: Cipher<'c>, usage: i32) -> Option<Self> {
        let (hash, key_bytes, mac_bytes) = match encryption_type {
            EncryptionType::AesSha1(_) => return None,
            EncryptionType::Aes128Sha256 => (hmac::HMAC_SHA256, 16, 16),
            EncryptionType::Aes256Sha384 => (hmac::HMAC_SHA384, 32, 24),
        };
        (key.expose().len() == usize::from(key_bytes)).then_some(Self { key, usage, hash, key_bytes, mac_bytes })
    }

    fn truncated_hmac(&self, key: &Secret<Vec<u8>>, input: &[u8], bytes: u8) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.hash, key.expose()), input).as_ref()[..bytes.into()].to_vec()
    }

    /// `KDF-HMAC-SHA2` (section 3), for at most one output of the hash.
    fn derive(&self, purpose: u8, bytes: u8) -> Secret<Vec<u8>> {
        let input = [&1_u32.to_be_bytes()[..], &self.usage.to_be_bytes(), &[purpose, 0], &(u32::from(bytes) * 8).to_be_bytes()].concat();
        Secret::new(self.truncated_hmac(self.key, &input, bytes))
    }

    fn encryption_key(&self) -> Option<UnboundCipherKey> {
        UnboundCipherKey::new(if self.key_bytes == 16 { &AES_128 } else { &AES_256 }, self.derive(ENCRYPTION, self.key_bytes).expose()).ok()
    }

    fn mac(&self, purpose: u8, input: &[u8]) -> Vec<u8> {
        self.truncated_hmac(&self.derive(purpose, self.mac_bytes), input, self.mac_bytes)
    }

    fn integrity_mac(&self, ciphertext: &[u8]) -> Vec<u8> {
        self.mac(INTEGRITY, &[&ZERO_IV, ciphertext].concat())
    }

    /// CBC with ciphertext stealing (CBC-CS3 of NIST SP 800-38A): the last two blocks are swapped, and the last one is truncated.
    fn encrypt(&self, plaintext: &[u8]) -> Option<Vec<u8>> {
        let length = BLOCK_BYTES + plaintext.len();
        let mut blocks = vec![0; length.next_multiple_of(BLOCK_BYTES)];
        // The first block is a random confounder.
        getrandom::fill(&mut blocks[..BLOCK_BYTES]).ok()?;
        blocks[BLOCK_BYTES..length].copy_from_slice(plaintext);
        EncryptingKey::cbc(self.encryption_key()?).ok()?.less_safe_encrypt(&mut blocks, EncryptionContext::Iv128(ZERO_IV.into())).ok()?;
        if let Some(start) = blocks.len().checked_sub(2 * BLOCK_BYTES) {
            blocks[start..].rotate_left(BLOCK_BYTES);
        }
        blocks.truncate(length);
        let mac = self.integrity_mac(&blocks);
        Some([blocks, mac].concat())
    }

    fn decrypt(&self, message: &[u8]) -> Option<Secret<Vec<u8>>> {
        let (ciphertext, mac) = message.split_at(message.len().checked_sub(self.mac_bytes.into())?);
        if !Secret::new(self.integrity_mac(ciphertext)).ct_eq(mac) {
            return None;
        }
        let plaintext = self.decrypt_cts(ciphertext)?;
        Some(Secret::new(plaintext.expose().get(BLOCK_BYTES..ciphertext.len())?.to_vec()))
    }

    /// Returns the confounder and the plaintext, padded to complete blocks.
    fn decrypt_cts(&self, ciphertext: &[u8]) -> Option<Secret<Vec<u8>>> {
        let key = DecryptingKey::cbc(self.encryption_key()?).ok()?;
        let cbc = |mut blocks: Vec<u8>| {
            key.decrypt(&mut blocks, DecryptionContext::Iv128(ZERO_IV.into())).ok()?;
            Some(Secret::new(blocks))
        };
        let Some(start) = ciphertext.len().div_ceil(BLOCK_BYTES).checked_sub(2) else {
            return if ciphertext.len() == BLOCK_BYTES { cbc(ciphertext.to_vec()) } else { None };
        };
        let (head, tail) = ciphertext.split_at(start * BLOCK_BYTES);
        let (last, truncated) = tail.split_at(BLOCK_BYTES);
        // The last plaintext block was padded with zeros, so its decryption ends with the bytes that were cut from the previous block.
        let stolen = cbc(last.to_vec())?;
        cbc([head, truncated, &stolen.expose()[truncated.len()..], last].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sample encryptions of RFC 8009, appendix A: the first 0, 6, 16 and 21 numbers, with key usage 2.
    const SAMPLES: [(EncryptionType, &str, [&str; 4]); 2] = [
        (
            EncryptionType::Aes128Sha256,
            "3705d96080c17728a0e800eab6e0d23c",
            [
                "ef85fb890bb8472f4dab20394dca781dad877eda39d50c870c0d5a0a8e48c718",
                "84d7f30754ed987bab0bf3506beb09cfb55402cef7e6877ce99e247e52d16ed4421dfdf8976c",
                "3517d640f50ddc8ad3628722b3569d2ae07493fa8263254080ea65c1008e8fc295fb4852e7d83e1e7c48c37eebe6b0d3",
                "720f73b18d9859cd6ccb4346115cd336c70f58edc0c4437c5573544c31c813bce1e6d072c186b39a413c2f92ca9b8334a287ffcbfc",
            ],
        ),
        (
            EncryptionType::Aes256Sha384,
            "6d404d37faf79f9df0d33568d320669800eb4836472ea8a026d16b7182460c52",
            [
                "41f53fa5bfe7026d91faf9be959195a058707273a96a40f0a01960621ac612748b9bbfbe7eb4ce3c",
                "4ed7b37c2bcac8f74f23c1cf07e62bc7b75fb3f637b9f559c7f664f69eab7b6092237526ea0d1f61cb20d69d10f2",
                "bc47ffec7998eb91e8115cf8d19dac4bbbe2e163e87dd37f49beca92027764f68cf51f14d798c2273f35df574d1f932e40c4ff255b36a266",
                "40013e2df58e8751957d2878bcd2d6fe101ccfd556cb1eae79db3c3ee86429f2b2a602ac86fef6ecb647d6295fae077a1feb517508d2c16b4192e01f62",
            ],
        ),
    ];

    #[test]
    fn only_the_intact_samples_of_rfc_8009_are_decrypted() {
        for (encryption_type, key, messages) in SAMPLES {
            let key = Secret::new(hex::decode(key).unwrap());
            let cipher = Cipher { encryption_type: &encryption_type, key: &key };
            let open = |usage, message: &[u8]| cipher.decrypt(usage, message).map(|plaintext| plaintext.expose().clone());
            for (length, message) in [0, 6, 16, 21].into_iter().zip(messages.map(|message| hex::decode(message).unwrap())) {
                assert_eq!(open(2, &message), Some((0..length).collect()));
                let plaintext: Vec<u8> = (0..length).collect();
                assert_eq!(open(2, &cipher.encrypt(2, &plaintext).unwrap()), Some(plaintext));
                assert_eq!(open(3, &message), None);
                for position in 0..message.len() {
                    let mut changed = message.clone();
                    changed[position] ^= 1;
                    assert_eq!((open(2, &changed), open(2, &message[..position])), (None, None));
                }
            }
        }
    }
}
