//! Signatures of other issuers, created without the code that verifies them.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::json;

use crate::signer::Signer;
use coffer_crypto::jws::{UnverifiedToken, VerificationKey};

const NAMES: [&str; 10] = ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"];

fn is_taken(token: &str, keys: &[VerificationKey]) -> bool {
    UnverifiedToken::parse(token, &[]).is_ok_and(|token| token.verified(keys).is_ok())
}

#[test]
fn each_algorithm_requires_a_key_of_its_type() {
    let signers = NAMES.map(|name| Signer::new(name, "k"));
    for signer in &signers {
        let token = signer.sign(&json!({ "sub": "a" }));
        let (own, published) = (VerificationKey::from_pem(&signer.pem()).unwrap(), VerificationKey::from_jwk(&signer.jwk()).unwrap());
        assert!(is_taken(&token, std::slice::from_ref(&own)) && is_taken(&token, &[published]));
        let others: Vec<VerificationKey> =
            signers.iter().filter_map(|other| VerificationKey::from_pem(&other.pem())).filter(|key| *key != own).collect();
        assert!(others.len() == 9 && !is_taken(&token, &others));
        let changed = token.replace(&BASE64_URL_SAFE_NO_PAD.encode(r#"{"sub":"a"}"#), &BASE64_URL_SAFE_NO_PAD.encode(r#"{"sub":"b"}"#));
        assert!(changed != token && !is_taken(&changed, &[own]));
    }
}

#[test]
fn a_token_cannot_choose_another_algorithm_than_the_keys() {
    let signer = Signer::new("RS256", "k");
    let keys = [VerificationKey::from_pem(&signer.pem()).unwrap()];
    let claims = json!({ "sub": "a" });
    for name in ["none", "None", "", "HS256", "RS1"] {
        assert!(UnverifiedToken::parse(&signer.sign_as(&json!({ "alg": name }), &claims), &[]).is_err(), "{name}");
    }
    for name in NAMES.iter().filter(|name| **name != "RS256") {
        assert!(!is_taken(&signer.sign_as(&json!({ "alg": name }), &claims), &keys), "{name}");
    }
    let token = signer.sign(&claims);
    let why = |algorithms: &[&str]| {
        let algorithms: Vec<String> = algorithms.iter().map(|name| (*name).to_owned()).collect();
        UnverifiedToken::parse(&token, &algorithms).err().map(|error| error.0)
    };
    assert_eq!(why(&["RS256"]), None);
    assert_eq!(why(&["ES256", "RS512"]), Some("the algorithm \"RS256\" is not allowed".to_owned()));
}

#[test]
fn keys_with_another_id_are_not_tried() {
    let signer = Signer::new("ES256", "new");
    let (token, mut key) = (signer.sign(&json!({})), VerificationKey::from_jwk(&signer.jwk()).unwrap());
    key.id = Some("old".to_owned());
    let other = [key];
    let token = UnverifiedToken::parse(&token, &[]).unwrap();
    assert!(token.no_matching_key(&other).0.contains("an unknown key"));
    let token = token.verified(&other).err().unwrap();
    assert!(token.verified(&[VerificationKey::from_pem(&signer.pem()).unwrap()]).is_ok());
}

#[test]
fn malformed_tokens_and_keys_are_refused() {
    let signer = Signer::new("ES256", "k");
    let token = signer.sign(&json!({}));
    let critical = signer.sign_as(&json!({ "alg": "ES256", "crit": ["exp"], "exp": 1 }), &json!({}));
    let listed = signer.sign(&json!([1]));
    for invalid in ["", "a", "a.b", "a.b.c", "..", &format!("{token}.a"), &format!("{token}="), &critical, &listed, &"a".repeat(70_000)] {
        assert!(UnverifiedToken::parse(invalid, &[]).is_err(), "{invalid}");
    }
    assert!(
        VerificationKey::from_pem("").is_none()
            && VerificationKey::from_pem("-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----").is_none()
    );
    for invalid in [
        json!({}),
        json!({ "kty": "oct", "k": "AAAA" }),
        json!({ "kty": "RSA", "n": "AQAB" }),
        json!({ "kty": "EC", "crv": "P-256", "x": "AA", "y": "AA" }),
        json!({ "kty": "EC", "crv": "secp256k1", "x": "AA", "y": "AA" }),
    ] {
        assert!(VerificationKey::from_jwk(&invalid).is_none(), "{invalid}");
    }
}
