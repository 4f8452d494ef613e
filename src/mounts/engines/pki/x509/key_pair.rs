//! Private keys: generation, signing, import and export.

use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::{KeyPair as RsaKeyPair, KeySize};
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1_SIGNING, ECDSA_P521_SHA512_ASN1_SIGNING, EcdsaKeyPair, EcdsaSigningAlgorithm,
    Ed25519KeyPair, KeyPair as _,
};
use x509_cert::der::asn1::{AnyRef, OctetStringRef};
use x509_cert::der::{Decode, Reader};
use x509_cert::spki::SubjectPublicKeyInfoOwned;

use super::algorithm::Algorithm;
use super::key_type::{Curve, KeyType};
use super::pem;
use coffer_sdk::EngineError;
use coffer_types::Secret;

/// A key pair.
pub enum KeyPair {
    Rsa(RsaKeyPair),
    Ec(Curve, EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

const CURVES: [Curve; 3] = [Curve::P256, Curve::P384, Curve::P521];

fn signing(curve: Curve) -> &'static EcdsaSigningAlgorithm {
    match curve {
        Curve::P256 => &ECDSA_P256_SHA256_ASN1_SIGNING,
        Curve::P384 => &ECDSA_P384_SHA384_ASN1_SIGNING,
        Curve::P521 => &ECDSA_P521_SHA512_ASN1_SIGNING,
    }
}

fn broken() -> EngineError {
    EngineError::Internal("a private key cannot be made or encoded".to_owned())
}

impl KeyPair {
    /// Generates a key. An RSA key of 4096 bits takes about a second.
    ///
    /// # Errors
    /// If the library fails.
    pub fn generate(key_type: KeyType) -> Result<Self, EngineError> {
        let created = match key_type {
            KeyType::Rsa(bits) => {
                let size = match bits {
                    4096.. => KeySize::Rsa4096,
                    3072.. => KeySize::Rsa3072,
                    _ => KeySize::Rsa2048,
                };
                RsaKeyPair::generate(size).map(Self::Rsa)
            }
            KeyType::Ec(curve) => EcdsaKeyPair::generate(signing(curve)).map(|key| Self::Ec(curve, key)),
            KeyType::Ed25519 => Ed25519KeyPair::generate().map(Self::Ed25519),
        };
        created.map_err(|_| broken())
    }

    /// Parses a key in PKCS#8 (RFC 5208).
    pub fn of_pkcs8(der: &[u8]) -> Option<Self> {
        let of_curve = |curve| Some(Self::Ec(curve, EcdsaKeyPair::from_pkcs8(signing(curve), der).ok()?));
        let ed25519 = || Ed25519KeyPair::from_pkcs8(der).ok().map(Self::Ed25519);
        let rsa = || RsaKeyPair::from_pkcs8(der).ok().map(Self::Rsa);
        CURVES.into_iter().find_map(of_curve).or_else(ed25519).or_else(rsa)
    }

    /// Parses a PEM block with this label; `None` if the key is invalid or its type is not supported.
    pub fn of_pem(label: &str, der: &[u8]) -> Option<Self> {
        let of_curve = |curve| Some(Self::Ec(curve, EcdsaKeyPair::from_private_key_der(signing(curve), der).ok()?));
        match label {
            "PRIVATE KEY" => Self::of_pkcs8(der),
            "RSA PRIVATE KEY" => RsaKeyPair::from_der(der).ok().map(Self::Rsa),
            "EC PRIVATE KEY" => CURVES.into_iter().find_map(of_curve),
            _ => None,
        }
    }

    /// Returns the key in PKCS#8, the format in rows.
    ///
    /// # Errors
    /// If the library fails.
    pub fn pkcs8(&self) -> Result<Secret<Vec<u8>>, EngineError> {
        let der = match self {
            Self::Rsa(key) => key.as_der().map(|der| der.as_ref().to_vec()),
            Self::Ec(_, key) => key.to_pkcs8v1().map(|der| der.as_ref().to_vec()),
            Self::Ed25519(key) => key.to_pkcs8v1().map(|der| der.as_ref().to_vec()),
        };
        der.map(Secret::new).map_err(|_| broken())
    }

    /// Returns the key in the format of older programs, with its PEM label: PKCS#1 (RFC 8017) or `ECPrivateKey` (RFC 5915).
    ///
    /// # Errors
    /// As [`Self::pkcs8`].
    pub fn traditional(&self) -> Result<(&'static str, Secret<Vec<u8>>), EngineError> {
        match self {
            Self::Rsa(_) => Ok(("RSA PRIVATE KEY", inner_key(self.pkcs8()?.expose()).ok_or_else(broken)?)),
            Self::Ec(_, key) => {
                let der = key.private_key().as_der().map_err(|_| broken())?;
                Ok(("EC PRIVATE KEY", Secret::new(der.as_ref().to_vec())))
            }
            Self::Ed25519(_) => Ok(("PRIVATE KEY", self.pkcs8()?)),
        }
    }

    /// Returns the key in PEM, in the format of older programs.
    ///
    /// # Errors
    /// As [`Self::pkcs8`].
    pub fn pem(&self) -> Result<String, EngineError> {
        let (label, der) = self.traditional()?;
        Ok(pem::encode(label, der.expose()))
    }

    /// Returns the public key.
    ///
    /// # Errors
    /// As [`Self::pkcs8`].
    pub fn public(&self) -> Result<SubjectPublicKeyInfoOwned, EngineError> {
        let der = match self {
            Self::Rsa(key) => key.public_key().as_der(),
            Self::Ec(_, key) => key.public_key().as_der(),
            Self::Ed25519(key) => key.public_key().as_der(),
        };
        Ok(SubjectPublicKeyInfoOwned::from_der(der.map_err(|_| broken())?.as_ref())?)
    }

    /// Signs `message`; `None` if the key does not support the algorithm.
    pub fn sign(&self, algorithm: Algorithm, message: &[u8]) -> Option<Vec<u8>> {
        match (self, algorithm) {
            (Self::Rsa(key), _) => {
                let mut signature = vec![0; key.public_modulus_len()];
                key.sign(algorithm.rsa_encoding()?, &SystemRandom::new(), message, &mut signature).ok()?;
                Some(signature)
            }
            (Self::Ec(curve, key), Algorithm::Ecdsa(of)) if of == *curve => {
                key.sign(&SystemRandom::new(), message).ok().map(|signature| signature.as_ref().to_vec())
            }
            (Self::Ed25519(key), Algorithm::Ed25519) => Some(key.sign(message).as_ref().to_vec()),
            _ => None,
        }
    }
}

/// Returns the private key in a PKCS#8 `PrivateKeyInfo`.
fn inner_key(pkcs8: &[u8]) -> Option<Secret<Vec<u8>>> {
    let info = AnyRef::from_der(pkcs8).ok()?;
    let key = info.sequence(|reader| {
        let (_version, _algorithm) = (reader.decode::<AnyRef<'_>>()?, reader.decode::<AnyRef<'_>>()?);
        reader.decode::<OctetStringRef<'_>>()
    });
    Some(Secret::new(key.ok()?.as_bytes().to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_survive_all_their_forms() {
        for key_type in [KeyType::Rsa(2048), KeyType::Ec(Curve::P256), KeyType::Ec(Curve::P521), KeyType::Ed25519] {
            let key = KeyPair::generate(key_type).unwrap();
            let (label, der) = key.traditional().unwrap();
            for again in [KeyPair::of_pem(label, der.expose()), KeyPair::of_pem("PRIVATE KEY", key.pkcs8().unwrap().expose())] {
                assert_eq!(again.unwrap().public().unwrap(), key.public().unwrap(), "{key_type:?}");
            }
        }
        assert!(KeyPair::of_pem("PRIVATE KEY", b"none").is_none() && KeyPair::of_pem("CERTIFICATE", b"none").is_none());
    }
}
