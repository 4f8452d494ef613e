//! Private keys that sign Coffer's own tokens.

use aws_lc_rs::encoding::{AsDer, Pkcs8V1Der, PublicKeyX509Der};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::{KeyPair as RsaKeyPair, KeyPairComponents, KeySize, PublicKeyComponents};
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED_SIGNING, ECDSA_P521_SHA512_FIXED_SIGNING, EcdsaKeyPair, EcdsaSigningAlgorithm,
    Ed25519KeyPair, KeyPair as _, RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512, RsaEncoding,
};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::jwk::Jwk;
use super::public_key::PublicKey;
use coffer_types::{Secret, object};

/// An algorithm that Coffer signs with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Algorithm {
    /// RSA and SHA-256: supported by every verifier.
    #[default]
    #[serde(rename = "RS256")]
    Rs256,
    /// RSA and SHA-384.
    #[serde(rename = "RS384")]
    Rs384,
    /// RSA and SHA-512.
    #[serde(rename = "RS512")]
    Rs512,
    /// P-256.
    #[serde(rename = "ES256")]
    Es256,
    /// P-384.
    #[serde(rename = "ES384")]
    Es384,
    /// P-521.
    #[serde(rename = "ES512")]
    Es512,
    /// Ed25519.
    #[serde(rename = "EdDSA")]
    EdDsa,
}

/// All algorithms, by name.
pub const ALGORITHMS: [(&str, Algorithm); 7] = [
    ("RS256", Algorithm::Rs256),
    ("RS384", Algorithm::Rs384),
    ("RS512", Algorithm::Rs512),
    ("ES256", Algorithm::Es256),
    ("ES384", Algorithm::Es384),
    ("ES512", Algorithm::Es512),
    ("EdDSA", Algorithm::EdDsa),
];

/// A key can't be created, parsed or used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("failed to create or read a signing key")]
pub struct SigningKeyError;

impl Algorithm {
    /// The algorithm with this name.
    pub fn parse(name: &str) -> Option<Self> {
        ALGORITHMS.iter().find(|(algorithm_name, _)| *algorithm_name == name).map(|(_, algorithm)| *algorithm)
    }

    /// The name in `alg`.
    pub fn name(self) -> &'static str {
        ALGORITHMS.iter().find(|(_, algorithm)| *algorithm == self).map_or("", |(name, _)| name)
    }

    fn curve(self) -> Option<&'static EcdsaSigningAlgorithm> {
        match self {
            Self::Es256 => Some(&ECDSA_P256_SHA256_FIXED_SIGNING),
            Self::Es384 => Some(&ECDSA_P384_SHA384_FIXED_SIGNING),
            Self::Es512 => Some(&ECDSA_P521_SHA512_FIXED_SIGNING),
            _ => None,
        }
    }

    fn rsa(self) -> &'static dyn RsaEncoding {
        match self {
            Self::Rs384 => &RSA_PKCS1_SHA384,
            Self::Rs512 => &RSA_PKCS1_SHA512,
            _ => &RSA_PKCS1_SHA256,
        }
    }
}

enum Pair {
    Rsa(RsaKeyPair),
    Ec(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

/// A private key.
pub struct SigningKey {
    algorithm: Algorithm,
    pair: Pair,
}

fn encoded(bytes: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

impl SigningKey {
    /// Creates a key, and returns it as PKCS #8 too. An RSA key takes a tenth of a second.
    ///
    /// # Errors
    /// If the library doesn't support the algorithm.
    pub fn generate(algorithm: Algorithm) -> Result<(Self, Secret<Vec<u8>>), SigningKeyError> {
        let unusable = |_| SigningKeyError;
        let pkcs8 = match (algorithm.curve(), algorithm) {
            (Some(curve), _) => EcdsaKeyPair::generate_pkcs8(curve, &SystemRandom::new()).map_err(unusable)?.as_ref().to_vec(),
            (None, Algorithm::EdDsa) => Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).map_err(unusable)?.as_ref().to_vec(),
            _ => {
                let pair = RsaKeyPair::generate(KeySize::Rsa2048).map_err(unusable)?;
                let der: Pkcs8V1Der<'_> = pair.as_der().map_err(unusable)?;
                der.as_ref().to_vec()
            }
        };
        let pkcs8 = Secret::new(pkcs8);
        Ok((Self::of_pkcs8(algorithm, &pkcs8)?, pkcs8))
    }

    /// Loads a stored key.
    ///
    /// # Errors
    /// If the key isn't one for `algorithm`.
    pub fn of_pkcs8(algorithm: Algorithm, pkcs8: &Secret<Vec<u8>>) -> Result<Self, SigningKeyError> {
        let der = pkcs8.expose();
        let pair = match (algorithm.curve(), algorithm) {
            (Some(curve), _) => EcdsaKeyPair::from_pkcs8(curve, der).map(Pair::Ec),
            (None, Algorithm::EdDsa) => Ed25519KeyPair::from_pkcs8(der).map(Pair::Ed25519),
            _ => RsaKeyPair::from_pkcs8(der).map(Pair::Rsa),
        };
        Ok(Self { algorithm, pair: pair.map_err(|_| SigningKeyError)? })
    }

    /// Loads a private JWK, and returns it as PKCS #8 too.
    ///
    /// # Errors
    /// If the JWK isn't a key for `algorithm`.
    pub fn of_jwk(algorithm: Algorithm, jwk: &Map<String, Value>) -> Result<(Self, Secret<Vec<u8>>), SigningKeyError> {
        let unusable = |_| SigningKeyError;
        let part = |name: &str| {
            let part = jwk.get(name).and_then(Value::as_str).and_then(|text| URL_SAFE_NO_PAD.decode(text).ok());
            part.map(Secret::new).ok_or(SigningKeyError)
        };
        let pkcs8 = match (algorithm.curve(), algorithm) {
            (Some(curve), _) => {
                let point = [&[4][..], part("x")?.expose(), part("y")?.expose()].concat();
                let pair = EcdsaKeyPair::from_private_key_and_public_key(curve, part("d")?.expose(), &point);
                pair.map_err(|_| SigningKeyError)?.to_pkcs8v1().map_err(|_| SigningKeyError)?.as_ref().to_vec()
            }
            (None, Algorithm::EdDsa) => {
                let pair = Ed25519KeyPair::from_seed_and_public_key(part("d")?.expose(), part("x")?.expose());
                pair.map_err(|_| SigningKeyError)?.to_pkcs8().map_err(unusable)?.as_ref().to_vec()
            }
            _ => {
                let [n, e, d, p, q, dp, dq, qi] = ["n", "e", "d", "p", "q", "dp", "dq", "qi"].map(part);
                let [n, e, d, p, q, dp, dq, qi] = [n?, e?, d?, p?, q?, dp?, dq?, qi?];
                let components = KeyPairComponents {
                    public_key: PublicKeyComponents { n: n.expose().as_slice(), e: e.expose().as_slice() },
                    d: d.expose().as_slice(),
                    p: p.expose().as_slice(),
                    q: q.expose().as_slice(),
                    dP: dp.expose().as_slice(),
                    dQ: dq.expose().as_slice(),
                    qInv: qi.expose().as_slice(),
                };
                let pair = RsaKeyPair::from_components(&components).map_err(|_| SigningKeyError)?;
                let der: Pkcs8V1Der<'_> = pair.as_der().map_err(unusable)?;
                der.as_ref().to_vec()
            }
        };
        let pkcs8 = Secret::new(pkcs8);
        Ok((Self::of_pkcs8(algorithm, &pkcs8)?, pkcs8))
    }

    /// Signs `claims`; `kid` names the key.
    ///
    /// # Errors
    /// If signing fails.
    pub fn sign(&self, kid: &str, claims: &Map<String, Value>) -> Result<Secret<String>, SigningKeyError> {
        let head = json!({ "alg": self.algorithm.name(), "kid": kid });
        let claims = serde_json::to_vec(claims).map_err(|_| SigningKeyError)?;
        let message = format!("{}.{}", encoded(head.to_string().as_bytes()), encoded(&claims));
        let signature = match &self.pair {
            Pair::Rsa(pair) => {
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign(self.algorithm.rsa(), &SystemRandom::new(), message.as_bytes(), &mut signature).map_err(|_| SigningKeyError)?;
                signature
            }
            Pair::Ec(pair) => pair.sign(&SystemRandom::new(), message.as_bytes()).map_err(|_| SigningKeyError)?.as_ref().to_vec(),
            Pair::Ed25519(pair) => pair.sign(message.as_bytes()).as_ref().to_vec(),
        };
        Ok(Secret::new(format!("{message}.{}", encoded(&signature))))
    }

    /// The public key as a JWK, without `kid`.
    ///
    /// # Errors
    /// If the library exports the key in an unknown form.
    pub fn public(&self) -> Result<Map<String, Value>, SigningKeyError> {
        let spki: Result<PublicKeyX509Der<'_>, _> = match &self.pair {
            Pair::Rsa(pair) => pair.public_key().as_der(),
            Pair::Ec(pair) => pair.public_key().as_der(),
            Pair::Ed25519(pair) => pair.public_key().as_der(),
        };
        let jwk = spki.ok().and_then(|spki| Jwk::of(&PublicKey::from_spki(spki.as_ref())?)).ok_or(SigningKeyError)?;
        let mut key = object(json!(jwk));
        key.insert("use".to_owned(), json!("sig"));
        key.insert("alg".to_owned(), json!(self.algorithm.name()));
        Ok(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jws::verify;

    #[test]
    fn private_jwks_are_loaded() {
        // Generated by OpenBao for a test server.
        let jwk = object(json!({
            "use": "sig", "kty": "EC", "kid": "ab6d7218-4176-b705-9f36-d69b8d32fc6f", "crv": "P-256", "alg": "ES256",
            "x": "dsxBIQmO_LC6JB7JHBIoQAPlNWDvwzkYejDbQwFlMng", "y": "zMSQ_33MWg-yxG9WlSj8USsWcWIq2eytTOFG0TrDZrE",
            "d": "iB8jMBAHQPZSpGJz1Y5zcWMKmD93SDQlpXso1SRDDEI",
        }));
        let (key, pkcs8) = SigningKey::of_jwk(Algorithm::Es256, &jwk).unwrap();
        assert_eq!(key.public().unwrap()["x"], jwk["x"]);
        assert!(SigningKey::of_pkcs8(Algorithm::Es256, &pkcs8).is_ok());
        assert!(SigningKey::of_jwk(Algorithm::Es384, &jwk).is_err());
        assert!(SigningKey::of_jwk(Algorithm::Rs256, &jwk).is_err());
    }

    #[test]
    fn signatures_are_valid_only_for_their_key_and_algorithm() {
        for (name, algorithm) in ALGORITHMS {
            let (key, pkcs8) = SigningKey::generate(algorithm).unwrap();
            let again = SigningKey::of_pkcs8(algorithm, &pkcs8).unwrap();
            let claims = object(json!({ "sub": "ann" }));
            let text = again.sign("k1", &claims).unwrap().expose().clone();
            let named = |kid: &str| {
                let mut public = key.public().unwrap();
                public.insert("kid".to_owned(), json!(kid));
                public
            };
            assert_eq!(verify(&text, &[named("k0"), named("k1")]), Ok(claims), "{name}");
            assert!(verify(&text, &[named("k0")]).is_err());
            let mut other = SigningKey::generate(algorithm).unwrap().0.public().unwrap();
            other.insert("kid".to_owned(), json!("k1"));
            assert_eq!(verify(&text, &[other]), Err("invalid signature"), "{name}");
            let (message, signature) = text.rsplit_once('.').unwrap();
            assert!(verify(&format!("{message}x.{signature}"), &[named("k1")]).is_err());
        }
        assert!(verify("abc", &[]).unwrap_err().contains("three parts"));
    }
}
