//! Tests of the engine on in-memory storage. `transcript.txt` has the responses that clients receive.

use std::io::Read as _;

use serde_json::{Value, json};

use super::KIND;
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::base64;
use coffer_sdk::harness::Harness;
use coffer_types::{Scope, Ttl};

const KEY: &str = "Y64VEVMBTSXCYIWRSHRNDZW62MPGVU2G";

async fn with_key(settings: Value) -> Harness {
    let mut totp = Harness::new(&KIND, &[]);
    totp.call(Update, "keys/k", settings).await.unwrap();
    totp
}

async fn code(totp: &mut Harness) -> Value {
    json!({ "code": totp.data(Read, "code/k", Value::Null).await["code"] })
}

#[tokio::test]
async fn a_code_is_accepted_once_by_concurrent_requests() {
    let mut totp = with_key(json!({ "key": KEY })).await;
    let sent = code(&mut totp).await;
    let (first, _) = totp.run(Update, "code/k", sent.clone()).await.unwrap();
    let (second, _) = totp.run(Update, "code/k", sent.clone()).await.unwrap();
    assert!(first.writes(Scope::Local) && !first.writes(Scope::Shared), "a secondary checks codes itself");
    assert!(totp.commit(first));
    assert!(!totp.commit(second), "it rests on a code that is used");
    let error = totp.call(Update, "code/k", sent).await.unwrap_err().to_string();
    assert_eq!(error, "code already used; wait until the next time period");
}

#[tokio::test]
async fn a_code_is_valid_in_adjacent_periods_and_its_row_expires() {
    for (skew, seconds, expected) in [(1, 59, true), (1, 60, false), (0, 29, true), (0, 30, false)] {
        let mut totp = with_key(json!({ "key": KEY, "skew": skew })).await;
        let rows = totp.rows();
        let sent = code(&mut totp).await;
        totp.now = totp.now.plus(Ttl(seconds));
        assert_eq!(totp.data(Update, "code/k", sent).await, json!({ "valid": expected }), "{skew} {seconds}");
        totp.run_periodic(true).unwrap();
        assert_eq!(totp.rows(), rows + usize::from(expected), "it could be used again");
        totp.now = totp.now.plus(Ttl(60));
        totp.run_periodic(true).unwrap();
        assert_eq!(totp.rows(), rows);
    }
}

#[tokio::test]
async fn a_generated_key_can_be_imported_by_its_url() {
    let mut totp = Harness::new(&KIND, &[]);
    let settings =
        json!({ "generate": true, "issuer": "A & B: c", "account_name": "é@x", "digits": 8, "period": "1m", "algorithm": "SHA512" });
    let created = totp.data(Update, "keys/k", settings).await;
    let url = created["url"].as_str().unwrap();
    assert!(
        url.starts_with("otpauth://totp/A%20%26%20B%3A%20c:%C3%A9@x?algorithm=SHA512&digits=8&issuer=A%20%26%20B%3A%20c&period=60&secret=")
    );
    let mut other = with_key(json!({ "url": url })).await;
    assert_eq!(code(&mut other).await, code(&mut totp).await);
    let output = other.data(Read, "keys/k", Value::Null).await;
    assert_eq!((&output["issuer"], &output["account_name"]), (&json!("A & B: c"), &json!("é@x")));
}

#[tokio::test]
async fn the_qr_code_is_a_png_of_the_requested_size() {
    let mut totp = Harness::new(&KIND, &[]);
    let mut settings = json!({ "generate": true, "issuer": "Coffer", "account_name": "me", "qr_size": 300 });
    let created = totp.data(Update, "keys/k", settings.clone()).await;
    let png = base64::decode(created["barcode"].as_str().unwrap()).unwrap();
    assert_eq!(&png[..8], b"\x89PNG\r\n\x1a\n");
    assert_eq!(png[16..24], [0, 0, 1, 44, 0, 0, 1, 44]);
    let (mut rows, len) = (Vec::new(), u32::from_be_bytes(png[33..37].try_into().unwrap()) as usize);
    flate2::read::ZlibDecoder::new(&png[41..41 + len]).read_to_end(&mut rows).unwrap();
    assert_eq!(rows.len(), 300 * (1 + 38));
    assert!(rows[1..38].iter().all(|byte| *byte == 0xff), "the margin is white");
    assert!(rows.iter().filter(|byte| **byte == 0).count() > 1000, "the code is not");
    settings["qr_size"] = json!(20);
    let error = totp.call(Update, "keys/k", settings.clone()).await.unwrap_err().to_string();
    assert!(error.starts_with("the qr_size value must be 0 or at least"), "{error}");
    settings["qr_size"] = json!(0);
    assert!(totp.data(Update, "keys/k", settings).await.get("barcode").is_none());
}

#[tokio::test]
async fn trailing_bits_and_padding_of_an_imported_key_are_ignored() {
    let mut totp = Harness::new(&KIND, &[]);
    let mut codes = Vec::new();
    // The last letter of the first three has bits that belong to no byte.
    for key in
        ["JBSWY3DPEHPK3PXPJBSWY3DPEH", "jbsw y3dp ehpk 3pxp jbsw y3dp eh", "JBSWY3DPEHPK3PXPJBSWY3DPEH==", "JBSWY3DPEHPK3PXPJBSWY3DPEE"]
    {
        totp.call(Update, "keys/k", json!({ "key": key })).await.unwrap();
        codes.push(code(&mut totp).await);
    }
    codes.dedup();
    assert_eq!(codes.len(), 1);
    for key in ["J", "JBS", "JBSWY3DP1", "====", "JB=SWY3D"] {
        let error = totp.call(Update, "keys/k", json!({ "key": key })).await.unwrap_err().to_string();
        assert!(error.contains("illegal base32 data") || error.contains("is required"), "{key}: {error}");
    }
}

#[tokio::test]
async fn invalid_urls_and_sizes_are_rejected() {
    let mut totp = Harness::new(&KIND, &[]);
    let long = "x".repeat(600);
    for (body, part) in [
        (json!({ "url": "otpauth://hotp/a?secret=AAAA" }), "must begin with otpauth://totp/"),
        (json!({ "url": "nonsense" }), "must begin with otpauth://totp/"),
        (json!({ "key": "A".repeat(2000) }), "at most 1024 letters"),
        (json!({ "key": KEY, "issuer": long }), "at most 512 bytes"),
        (json!({ "generate": true, "issuer": "a", "account_name": "b", "key_size": 513 }), "at most 512"),
        (json!({ "generate": true, "issuer": "a", "account_name": "b", "qr_size": 100_000 }), "at most 2048"),
        (json!({ "generate": true, "issuer": "é".repeat(250), "account_name": "é".repeat(250) }), "too long for a QR code"),
    ] {
        let error = totp.call(Update, "keys/k", body).await.unwrap_err().to_string();
        assert!(error.contains(part), "{error}");
    }
    totp.call(Update, "keys/k", json!({ "key": "y64v evmb tsxc yiwr" })).await.unwrap();
}
