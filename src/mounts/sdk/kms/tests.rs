//! Keys of clouds, with stand-ins that sign digests. Each lacks its key until it is generated.

use std::sync::atomic::{AtomicBool, Ordering};

use ::base64::Engine as _;
use ::base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use aws_lc_rs::digest::{Digest, SHA256};
use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rsa::{KeyPair, KeySize};
use aws_lc_rs::signature::{KeyPair as _, RSA_PKCS1_SHA256};
use serde_json::json;

use super::*;
use crate::FieldData;
use crate::external::{TestConnector, web};
use crate::toolkit::der;
use coffer_types::{SystemClock, object};

fn respond(key: &KeyPair, exists: &AtomicBool, request: &web::RecordedRequest) -> (u16, Value) {
    let (body, spki) = (serde_json::from_str::<Value>(&request.body).unwrap_or_default(), key.public_key().as_der().unwrap());
    let sign = |encoding: &::base64::engine::GeneralPurpose, digest: &Value| {
        let (digest, mut signature) = (encoding.decode(digest.as_str().unwrap()).unwrap(), [0; 256]);
        key.sign_digest(&RSA_PKCS1_SHA256, &Digest::import_less_safe(&digest, &SHA256).unwrap(), &mut signature).unwrap();
        encoding.encode(signature)
    };
    let (modulus, exponent) = der::rsa_public(spki.as_ref()).unwrap();
    let path = request.path.trim_start_matches("/v1/projects/p/locations/l/keyRings/r/cryptoKeys").trim_end_matches("?api-version=7.4");
    let response = match request.headers.get("x-amz-target").map_or(path, |target| target.to_str().unwrap()) {
        "TrentService.CreateKey" => json!({ "KeyMetadata": { "KeyId": "1" } }),
        "TrentService.CreateAlias" | "/keys/k/create" | "?cryptoKeyId=k" if !exists.swap(true, Ordering::Relaxed) => json!({}),
        _ if !exists.load(Ordering::Relaxed) => return (404, json!({})),
        "TrentService.GetPublicKey" => json!({ "PublicKey": STANDARD.encode(spki.as_ref()) }),
        "TrentService.Sign" if body["MessageType"] == "DIGEST" => json!({ "Signature": sign(&STANDARD, &body["Message"]) }),
        "/keys/k/" | "/keys/k/v1" => {
            json!({ "key": { "kid": "https://v/keys/k/v1", "n": URL_SAFE_NO_PAD.encode(modulus), "e": URL_SAFE_NO_PAD.encode(exponent) } })
        }
        "/keys/k/v1/sign" if body["alg"] == "RS256" => json!({ "value": sign(&URL_SAFE_NO_PAD, &body["value"]) }),
        "/k/cryptoKeyVersions/1/publicKey" => {
            json!({ "algorithm": "RSA_SIGN_PKCS1_2048_SHA256", "pem": der::pem("PUBLIC KEY", spki.as_ref()) })
        }
        "/k/cryptoKeyVersions/1:asymmetricSign" => json!({ "signature": sign(&STANDARD, &body["digest"]["sha256"]) }),
        other => panic!("unexpected call {other}"),
    };
    (200, response)
}

#[tokio::test]
async fn each_cloud_generates_one_key_and_signs_long_messages() {
    for (kind, host) in [("awskms", "kms.l.amazonaws.com"), ("azurekeyvault", "v.vault.azure.net"), ("gcpckms", "cloudkms.googleapis.com")]
    {
        let (connector, key, exists) = (TestConnector::default(), KeyPair::generate(KeySize::Rsa2048).unwrap(), AtomicBool::new(false));
        let private_key = der::pem("PRIVATE KEY", key.as_der().unwrap().as_ref());
        let account = json!({ "client_email": "a@p.example", "token_uri": "https://token.example/", "private_key": private_key });
        for login in ["login.microsoftonline.com", "token.example"] {
            web::serve(&connector, login, 443, |_| (200, json!({ "access_token": "t" })));
        }
        let failures = Arc::new(parking_lot::Mutex::new(Vec::new()));
        let queued = failures.clone();
        web::serve(&connector, host, 443, move |request| match queued.lock().pop() {
            Some((status, code)) => (status, json!({ "__type": code })),
            None => respond(&key, &exists, request),
        });
        let fields = json!({
            "key_type": "RSA", "key_bits": 2048, "region": "l", "kms_key": "alias/k", "access_key": "a", "secret_key": "s",
            "vault_name": "v", "key_name": "k", "tenant_id": "t", "client_id": "c", "client_secret": "s",
            "project": "p", "key_ring": "r", "crypto_key": "k", "algorithm": "RSA_SIGN_PKCS1_2048_SHA256",
            "credentials": account.to_string(),
        });
        let mut entry = KeyEntry { id: "1".into(), name: "k".into(), kind: kind.into(), version: "1".into(), settings: Default::default() };
        entry.update(&FieldData(object(fields))).unwrap();
        let context = DeviceContext {
            connector: Arc::new(connector),
            clock: Arc::new(SystemClock),
            identity: Err("none".into()),
            libraries: Vec::new(),
            is_root: false,
        };
        let client = KeyClient::new(entry, &context).unwrap();
        assert!(matches!(client.bind(false).await, Err(KeyError::Missing(_))), "{kind}");
        let (first, second) = tokio::join!(client.bind(true), client.bind(true));
        assert_eq!(first, second);
        let key = first.unwrap();
        let sign = || client.test(&key, SignInput::of_message(Hash::Sha2_256, false, &[0; 5000]));
        *failures.lock() = vec![(400, "ThrottlingException"), (503, "")];
        assert_eq!(sign().await, Ok(()), "{kind}");
        for failure in [(400, "ExpiredTokenException"), (400, "DisabledException"), (403, "")] {
            *failures.lock() = vec![failure];
            assert!(matches!(sign().await, Err(KeyError::Unavailable(_))), "{kind}: {failure:?}");
        }
    }
}
