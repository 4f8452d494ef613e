//! Types of keys in the API and in certificates.

use x509_cert::der::Reader;
use x509_cert::der::asn1::{AnyRef, ObjectIdentifier, UintRef};
use x509_cert::der::oid::db::{rfc5912, rfc8410};
use x509_cert::spki::SubjectPublicKeyInfoOwned;

/// A curve of ECDSA.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Curve {
    P256,
    P384,
    P521,
}

/// A type of keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyType {
    /// With its length in bits.
    Rsa(u32),
    Ec(Curve),
    Ed25519,
}

impl KeyType {
    /// Parses `key_type` and `key_bits`; 0 bits stand for the default length.
    ///
    /// # Errors
    /// With a text for the client.
    pub fn parse(name: &str, bits: i64) -> Result<Self, String> {
        match (name, bits) {
            ("rsa", 0 | 2048) => Ok(Self::Rsa(2048)),
            ("rsa", 3072) => Ok(Self::Rsa(3072)),
            ("rsa", 4096) => Ok(Self::Rsa(4096)),
            ("rsa", ..2048) => Err(format!("RSA keys < 2048 bits are unsafe and not supported: got {bits}")),
            ("rsa", _) => Err(format!("unsupported bit length for RSA key: {bits}")),
            ("ec", 0 | 256) => Ok(Self::Ec(Curve::P256)),
            ("ec", 384) => Ok(Self::Ec(Curve::P384)),
            ("ec", 521) => Ok(Self::Ec(Curve::P521)),
            ("ec", _) => Err(format!("unsupported bit length for EC key: {bits}")),
            ("ed25519", _) => Ok(Self::Ed25519),
            _ => Err(format!("unknown key type {name}")),
        }
    }

    /// Returns the type of a public key; `None` if it is not supported.
    pub fn of(key: &SubjectPublicKeyInfoOwned) -> Option<Self> {
        let algorithm = &key.algorithm;
        if algorithm.oid == rfc5912::RSA_ENCRYPTION {
            return Some(Self::Rsa(modulus_bits(key.subject_public_key.raw_bytes())?));
        }
        if algorithm.oid == rfc8410::ID_ED_25519 {
            return Some(Self::Ed25519);
        }
        let curve = algorithm.parameters.as_ref()?.decode_as::<ObjectIdentifier>().ok()?;
        let curves = [(rfc5912::SECP_256_R_1, Curve::P256), (rfc5912::SECP_384_R_1, Curve::P384), (rfc5912::SECP_521_R_1, Curve::P521)];
        let known = curves.into_iter().find(|(oid, _)| *oid == curve && algorithm.oid == rfc5912::ID_EC_PUBLIC_KEY);
        known.map(|(_, curve)| Self::Ec(curve))
    }

    /// `key_type` of the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Rsa(_) => "rsa",
            Self::Ec(_) => "ec",
            Self::Ed25519 => "ed25519",
        }
    }

    /// `key_bits` of the API; 0 for Ed25519.
    pub fn bits(self) -> u32 {
        match self {
            Self::Rsa(bits) => bits,
            Self::Ec(Curve::P256) => 256,
            Self::Ec(Curve::P384) => 384,
            Self::Ec(Curve::P521) => 521,
            Self::Ed25519 => 0,
        }
    }

    /// Reports whether signing takes so long that it needs the CPU pool.
    pub fn is_slow(self) -> bool {
        matches!(self, Self::Rsa(_))
    }
}

/// Returns the length of an `RSAPublicKey`'s modulus (RFC 8017, A.1.1).
/// Modulus and exponent of an RSA key, without leading zeros.
pub fn rsa_numbers(key: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let numbers = AnyRef::try_from(key).ok()?;
    let numbers = numbers.sequence(|reader| Ok((reader.decode::<UintRef<'_>>()?, reader.decode::<UintRef<'_>>()?)));
    numbers.ok().map(|(modulus, exponent)| (modulus.as_bytes().to_vec(), exponent.as_bytes().to_vec()))
}

fn modulus_bits(key: &[u8]) -> Option<u32> {
    let (modulus, _) = rsa_numbers(key)?;
    u32::try_from(modulus.len() * 8).ok()?.checked_sub(modulus.first()?.leading_zeros())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_types_are_parsed_from_name_and_bits() {
        for (name, bits, expected) in [
            ("rsa", 0, Ok(KeyType::Rsa(2048))),
            ("rsa", 1024, Err("RSA keys < 2048 bits are unsafe and not supported: got 1024")),
            ("rsa", 2049, Err("unsupported bit length for RSA key: 2049")),
            ("ec", 0, Ok(KeyType::Ec(Curve::P256))),
            ("ec", 224, Err("unsupported bit length for EC key: 224")),
            ("ed25519", 7, Ok(KeyType::Ed25519)),
            ("dsa", 0, Err("unknown key type dsa")),
        ] {
            assert_eq!(KeyType::parse(name, bits), expected.map_err(str::to_owned), "{name} {bits}");
        }
    }
}
