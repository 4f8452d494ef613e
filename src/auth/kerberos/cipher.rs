//! Decrypts messages of each encryption type. Those of RFC 8009 are composed here from AES-CBC and HMAC, because `picky-krb` lacks them.

use aws_lc_rs::cipher::{AES_128, AES_256, Algorithm, DecryptingKey, DecryptionContext, UnboundCipherKey};
use subtle::ConstantTimeEq;

use coffer_crypto::hash::Hash;
use coffer_kerberos::keytab::EncryptionType;
use coffer_types::Secret;

const BLOCK_BYTES: usize = 16;
/// Last byte of the label from which a key is derived (RFC 8009, section 5).
const ENCRYPTION: u8 = 0xaa;
const INTEGRITY: u8 = 0x55;

/// Parameters of an encryption type of RFC 8009.
struct AesSha2 {
    aes: &'static Algorithm,
    hash: Hash,
    key_bytes: u8,
    /// Length of the truncated HMAC, and of its key.
    mac_bytes: u8,
}

/// Returns the plaintext of a message, if it is authentic for this key and key usage.
pub(super) fn decrypt(encryption_type: &EncryptionType, key: &Secret<Vec<u8>>, usage: i32, message: &[u8]) -> Option<Secret<Vec<u8>>> {
    let cipher = match encryption_type {
        EncryptionType::AesSha1(suite) => return suite.cipher().decrypt(key.expose(), usage, message).ok().map(Secret::new),
        EncryptionType::Aes128Sha256 => AesSha2 { aes: &AES_128, hash: Hash::Sha2_256, key_bytes: 16, mac_bytes: 16 },
        EncryptionType::Aes256Sha384 => AesSha2 { aes: &AES_256, hash: Hash::Sha2_384, key_bytes: 32, mac_bytes: 24 },
    };
    cipher.decrypt(key, usage, message)
}

impl AesSha2 {
    /// `KDF-HMAC-SHA2` (section 3), for at most one output of the hash.
    fn derive(&self, key: &Secret<Vec<u8>>, usage: i32, purpose: u8, bytes: u8) -> Secret<Vec<u8>> {
        let input = [&1_u32.to_be_bytes()[..], &usage.to_be_bytes(), &[purpose, 0], &(u32::from(bytes) * 8).to_be_bytes()].concat();
        let mut derived = self.hash.hmac(key, &input);
        derived.truncate(bytes.into());
        Secret::new(derived)
    }

    fn decrypt(&self, key: &Secret<Vec<u8>>, usage: i32, message: &[u8]) -> Option<Secret<Vec<u8>>> {
        let (ciphertext, mac) = message.split_at(message.len().checked_sub(self.mac_bytes.into())?);
        // The HMAC covers the initialization vector, which is zero.
        let expected = self.hash.hmac(&self.derive(key, usage, INTEGRITY, self.mac_bytes), &[&[0; BLOCK_BYTES], ciphertext].concat());
        if key.expose().len() != usize::from(self.key_bytes) || !bool::from(expected[..mac.len()].ct_eq(mac)) {
            return None;
        }
        let plaintext = self.decrypt_cts(&self.derive(key, usage, ENCRYPTION, self.key_bytes), ciphertext)?;
        // The first block is a random confounder.
        Some(Secret::new(plaintext.expose().get(BLOCK_BYTES..ciphertext.len())?.to_vec()))
    }

    /// CBC with ciphertext stealing (CBC-CS3 of NIST SP 800-38A): the last two blocks are swapped, and the last one is truncated. The
    /// result is padded to whole blocks.
    fn decrypt_cts(&self, key: &Secret<Vec<u8>>, ciphertext: &[u8]) -> Option<Secret<Vec<u8>>> {
        let aes = DecryptingKey::cbc(UnboundCipherKey::new(self.aes, key.expose()).ok()?).ok()?;
        let cbc = |mut blocks: Vec<u8>| {
            aes.decrypt(&mut blocks, DecryptionContext::Iv128([0; BLOCK_BYTES].into())).ok()?;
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
            let open = |usage, message: &[u8]| decrypt(&encryption_type, &key, usage, message).map(|plaintext| plaintext.expose().clone());
            for (length, message) in [0, 6, 16, 21].into_iter().zip(messages.map(|message| hex::decode(message).unwrap())) {
                assert_eq!(open(2, &message), Some((0..length).collect()));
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
