//! Tests of the engine on in-memory storage. The transcripts have the responses that clients receive.

mod certificates;
mod import;
mod moved;
mod openbao;

use serde_json::{Value, json};

use super::{KIND, is_key_name};
use coffer_sdk::Operation::{self, Delete, Read};
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, base64};

/// Returns the response to a write.
async fn write(harness: &mut Harness, path: &str, data: Value) -> Value {
    harness.data(Operation::Update, path, data).await
}

async fn refused(harness: &mut Harness, path: &str, data: Value) -> String {
    harness.call(Operation::Update, path, data).await.unwrap_err().to_string()
}

#[tokio::test]
async fn reads_have_all_versions_and_a_write_names_the_way_to_them() {
    let mut harness = Harness::new(&KIND, &[]);
    write(&mut harness, "keys/k", json!({ "type": "ed25519" })).await;
    for latest in 2..=1010 {
        write(&mut harness, "keys/k/rotate", json!({})).await;
        // Keeps the responses short.
        write(&mut harness, "keys/k/config", json!({ "min_decryption_version": latest })).await;
    }
    for (min_version, is_incomplete) in [(11, false), (1, true)] {
        let written =
            harness.call(coffer_sdk::Operation::Update, "keys/k/config", json!({ "min_decryption_version": min_version })).await.unwrap();
        assert_eq!(written.warnings.concat().contains("A read of keys/k returns all"), is_incomplete);
        for path in ["keys/k", "export/public-key/k"] {
            assert_eq!(harness.data(Read, path, json!({})).await["keys"].as_object().unwrap().len(), 1011 - min_version);
        }
    }
}

#[tokio::test]
async fn ciphertexts_are_decrypted_by_their_key_version_while_allowed() {
    let mut harness = Harness::new(&KIND, &[]);
    write(&mut harness, "keys/k", json!({})).await;
    let text = base64::encode(b"text");
    let encrypted = write(&mut harness, "encrypt/k", json!({ "plaintext": text })).await;
    assert_eq!(encrypted["key_version"], 1);
    for _ in 0..2 {
        write(&mut harness, "keys/k/rotate", json!({})).await;
    }
    // Kept in memory, but not longer than it is true.
    assert_eq!(write(&mut harness, "encrypt/k", json!({ "plaintext": text })).await["key_version"], 3);
    let first = json!({ "ciphertext": encrypted["ciphertext"] });
    assert_eq!(write(&mut harness, "decrypt/k", first.clone()).await["plaintext"], text);
    let rewrapped = write(&mut harness, "rewrap/k", first.clone()).await;
    assert_eq!(rewrapped["key_version"], 3);
    write(&mut harness, "keys/k/config", json!({ "min_decryption_version": 2, "min_encryption_version": 3 })).await;
    assert!(refused(&mut harness, "decrypt/k", first.clone()).await.contains("too old"));
    write(&mut harness, "keys/k/trim", json!({ "min_available_version": 2 })).await;
    assert!(refused(&mut harness, "keys/k/config", json!({ "min_decryption_version": 1 })).await.contains("min available"));
    let newest = json!({ "ciphertext": rewrapped["ciphertext"] });
    assert_eq!(write(&mut harness, "decrypt/k", newest).await["plaintext"], text);
}

#[tokio::test]
async fn using_a_key_writes_nothing() {
    let mut harness = Harness::new(&KIND, &[]);
    write(&mut harness, "keys/k", json!({ "type": "ecdsa-p256" })).await;
    write(&mut harness, "keys/s", json!({})).await;
    let input = json!({ "input": "", "plaintext": "" });
    for path in ["encrypt/s", "datakey/wrapped/s", "sign/k", "hmac/k", "hash", "random/5"] {
        let (txn, _) = harness.run(Operation::Update, path, input.clone()).await.unwrap();
        assert!(txn.is_read_only(), "{path}");
    }
}

#[tokio::test]
async fn encrypting_with_an_unknown_key_requires_the_create_capability() {
    let mut harness = Harness::new(&KIND, &[]);
    write(&mut harness, "encrypt/new", json!({ "plaintext": "", "context": "YQ==" })).await;
    assert_eq!(harness.data(Read, "keys/new", Value::Null).await["derived"], true);
    write(&mut harness, "config/keys", json!({ "disable_upsert": true })).await;
    assert_eq!(refused(&mut harness, "encrypt/newer", json!({ "plaintext": "" })).await, "encryption key not found");
}

#[tokio::test]
async fn a_key_rotates_when_its_period_has_passed_and_not_before() {
    let mut harness = Harness::new(&KIND, &[]);
    write(&mut harness, "keys/slow", json!({ "auto_rotate_period": "3h" })).await;
    write(&mut harness, "keys/fast", json!({ "auto_rotate_period": "1h" })).await;
    write(&mut harness, "keys/never", json!({})).await;
    let start = harness.now;
    for (minutes, fast, slow) in [(59, 1, 1), (61, 2, 1), (119, 2, 1), (181, 3, 2)] {
        harness.now = start.plus(coffer_types::Ttl(minutes * 60));
        harness.run_periodic(false).unwrap();
        for (name, version) in [("fast", fast), ("slow", slow), ("never", 1)] {
            assert_eq!(harness.data(Read, &format!("keys/{name}"), Value::Null).await["latest_version"], version, "{name} {minutes}");
        }
    }
    harness.now = start.plus(coffer_types::Ttl(9 * 3600));
    assert_eq!(harness.run_periodic(true).unwrap(), 1, "a copy leaves that to its primary");
    write(&mut harness, "keys/fast/config", json!({ "auto_rotate_period": 0 })).await;
    write(&mut harness, "keys/slow/config", json!({ "deletion_allowed": true })).await;
    harness.call(Operation::Delete, "keys/slow", Value::Null).await.unwrap();
    assert_eq!(harness.run_periodic(false).unwrap(), 1, "nothing is due any more");
}

#[tokio::test]
async fn a_deleted_key_leaves_nothing_behind() {
    let mut harness = Harness::new(&KIND, &[]);
    write(&mut harness, "keys/k", json!({ "auto_rotate_period": "1h" })).await;
    write(&mut harness, "keys/k/rotate", json!({})).await;
    assert!(harness.call(Delete, "keys/k", Value::Null).await.unwrap_err().to_string().contains("not allowed"));
    write(&mut harness, "keys/k/config", json!({ "deletion_allowed": true })).await;
    harness.call(Delete, "keys/k", Value::Null).await.unwrap();
    assert!(matches!(harness.call(Read, "keys/k", Value::Null).await.unwrap().body, Body::Missing(None)));
    assert_eq!(harness.rows(), 0);
}

#[tokio::test]
async fn large_batches_keep_their_order() {
    let mut harness = Harness::new(&KIND, &[]);
    write(&mut harness, "keys/k", json!({})).await;
    let texts: Vec<String> = (0..500).map(|n: i32| base64::encode(n.to_string().as_bytes())).collect();
    let items: Vec<Value> = texts.iter().map(|text| json!({ "plaintext": text })).collect();
    let encrypted = write(&mut harness, "encrypt/k", json!({ "batch_input": items })).await;
    let decrypted = write(&mut harness, "decrypt/k", json!({ "batch_input": encrypted["batch_results"] })).await;
    let back: Vec<&str> = decrypted["batch_results"].as_array().unwrap().iter().map(|item| item["plaintext"].as_str().unwrap()).collect();
    assert_eq!(back, texts);
}

#[tokio::test]
async fn each_item_of_each_batch_has_its_own_nonce() {
    let mut harness = Harness::new(&KIND, &[]);
    write(&mut harness, "keys/k", json!({})).await;
    let mut ciphertexts = std::collections::BTreeSet::new();
    for _ in 0..2 {
        let encrypted = write(&mut harness, "encrypt/k", json!({ "batch_input": vec![json!({ "plaintext": "YQ==" }); 100] })).await;
        ciphertexts.extend(encrypted["batch_results"].as_array().unwrap().iter().map(|item| item["ciphertext"].to_string()));
    }
    assert_eq!(ciphertexts.len(), 200);
}

#[test]
fn names_are_parts_of_paths() {
    for (name, expected) in [("a", true), ("a-b.c_D9", true), ("", false), ("-a", false), ("a.", false), ("a/b", false), ("é", false)] {
        assert_eq!(is_key_name(name), expected, "{name}");
    }
}
