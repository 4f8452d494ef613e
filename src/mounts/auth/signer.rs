//! Test helper: signs tokens like an identity provider.

use aws_lc_rs::encoding::{AsDer, PublicKeyX509Der};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{self, EcdsaKeyPair, Ed25519KeyPair, KeyPair, RsaEncoding, RsaKeyPair};
use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use serde_json::{Value, json};
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo};
use x509_parser::public_key::PublicKey;

/// Private key with a key id.
pub(super) struct Signer {
    pub(super) id: &'static str,
    algorithm: &'static str,
    pair: Pair,
}

enum Pair {
    Rsa(RsaKeyPair, &'static dyn RsaEncoding),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

fn base64(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

impl Signer {
    /// Generates a key for one algorithm.
    pub(super) fn new(algorithm: &'static str, id: &'static str) -> Self {
        let rsa = |encoding| Pair::Rsa(RsaKeyPair::generate(aws_lc_rs::rsa::KeySize::Rsa2048).unwrap(), encoding);
        let ecdsa = |algorithm| Pair::Ecdsa(EcdsaKeyPair::generate(algorithm).unwrap());
        let pair = match algorithm {
            "RS256" => rsa(&signature::RSA_PKCS1_SHA256 as &'static dyn RsaEncoding),
            "RS384" => rsa(&signature::RSA_PKCS1_SHA384),
            "RS512" => rsa(&signature::RSA_PKCS1_SHA512),
            "PS256" => rsa(&signature::RSA_PSS_SHA256),
            "PS384" => rsa(&signature::RSA_PSS_SHA384),
            "PS512" => rsa(&signature::RSA_PSS_SHA512),
            "ES256" => ecdsa(&signature::ECDSA_P256_SHA256_FIXED_SIGNING),
            "ES384" => ecdsa(&signature::ECDSA_P384_SHA384_FIXED_SIGNING),
            "ES512" => ecdsa(&signature::ECDSA_P521_SHA512_FIXED_SIGNING),
            "EdDSA" => Pair::Ed25519(Ed25519KeyPair::generate().unwrap()),
            other => panic!("{other} is no algorithm"),
        };
        Self { id, algorithm, pair }
    }

    fn spki(&self) -> Vec<u8> {
        let der = |der: Result<PublicKeyX509Der<'static>, _>| der.unwrap().as_ref().to_vec();
        match &self.pair {
            Pair::Rsa(pair, _) => der(pair.public_key().as_der()),
            Pair::Ecdsa(pair) => der(pair.public_key().as_der()),
            Pair::Ed25519(pair) => der(pair.public_key().as_der()),
        }
    }

    /// Returns the public key as PEM.
    pub(super) fn pem(&self) -> String {
        format!("-----BEGIN PUBLIC KEY-----\n{}\n-----END PUBLIC KEY-----", BASE64_STANDARD.encode(self.spki()))
    }

    /// Returns the public key as JSON Web Key.
    pub(super) fn jwk(&self) -> Value {
        let spki = self.spki();
        let (_, info) = SubjectPublicKeyInfo::from_der(&spki).unwrap();
        let mut jwk = match info.parsed().unwrap() {
            PublicKey::RSA(key) => json!({ "kty": "RSA", "n": base64(key.modulus), "e": base64(key.exponent) }),
            PublicKey::EC(point) => {
                let (x, y) = point.data()[1..].split_at(point.data().len() / 2);
                let curve =
                    ["P-256", "P-384", "P-521"][["ES256", "ES384", "ES512"].iter().position(|name| *name == self.algorithm).unwrap()];
                json!({ "kty": "EC", "crv": curve, "x": base64(x), "y": base64(y) })
            }
            PublicKey::Unknown(key) => json!({ "kty": "OKP", "crv": "Ed25519", "x": base64(key) }),
            _ => panic!("another key"),
        };
        jwk["kid"] = self.id.into();
        jwk["use"] = "sig".into();
        jwk
    }

    /// Signs a token with these claims.
    pub(super) fn sign(&self, claims: &Value) -> String {
        self.sign_as(&json!({ "alg": self.algorithm, "kid": self.id }), claims)
    }

    /// Signs a token with another header.
    pub(super) fn sign_as(&self, header: &Value, claims: &Value) -> String {
        let message = format!("{}.{}", base64(header.to_string()), base64(claims.to_string()));
        let random = SystemRandom::new();
        let signature = match &self.pair {
            Pair::Rsa(pair, encoding) => {
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign(*encoding, &random, message.as_bytes(), &mut signature).unwrap();
                signature
            }
            Pair::Ecdsa(pair) => pair.sign(&random, message.as_bytes()).unwrap().as_ref().to_vec(),
            Pair::Ed25519(pair) => pair.sign(message.as_bytes()).as_ref().to_vec(),
        };
        format!("{message}.{}", base64(signature))
    }
}
