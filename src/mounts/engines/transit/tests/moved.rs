//! Tests of keys that Vault has written.

use super::*;
use crate::vault_rows_tests::move_in;
use coffer_sdk::Operation::List;

#[tokio::test]
async fn moved_keys_have_the_ciphertexts_of_vault() {
    let moved = move_in("transit-keys");
    let (mut harness, facts) = (moved.harness, moved.facts);
    assert_eq!(harness.data(List, "keys", Value::Null).await["keys"], json!(["rsa", "v2", "v3"]));
    let (plaintext, context) = (base64::encode(b"text"), base64::encode(b"context"));
    let padded = json!({ "ciphertext": facts["rsa"], "padding_scheme": "pkcs1v15" });
    assert_eq!(write(&mut harness, "decrypt/rsa", padded).await["plaintext"], plaintext);

    let backup = harness.data(Read, "backup/v2", Value::Null).await;
    harness.call(Operation::Update, "restore/restored-v2", backup).await.unwrap();
    let mut cases: Vec<(String, u32, String)> = serde_json::from_value(facts["convergent"].clone()).unwrap();
    cases.push(("restored-v2".to_owned(), 1, cases[0].2.clone()));
    for (name, version, ciphertext) in cases {
        let request = json!({ "plaintext": plaintext, "context": context, "key_version": version });
        assert_eq!(write(&mut harness, &format!("encrypt/{name}"), request).await["ciphertext"], ciphertext, "{name} {version}");
        let request = json!({ "ciphertext": ciphertext, "context": context });
        assert_eq!(write(&mut harness, &format!("decrypt/{name}"), request).await["plaintext"], plaintext);
    }
}
