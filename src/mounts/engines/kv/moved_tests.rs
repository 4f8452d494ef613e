//! Tests of secrets that Vault has written.

use serde_json::{Value, json};

use crate::test_backup::LONG_TEXT_BYTES;
use crate::vault_rows_tests::move_in;
use coffer_sdk::Body;
use coffer_sdk::Operation::{Patch, Read, Update};
use coffer_sdk::harness::Harness;
use coffer_types::Ttl;

const NUMBERS: &str = r#"{"amount":1234567890123456.78,"id":123456789012345678901234567890,"nested":{"list":[1.10,2,"3.10"]}}"#;

/// Returns the data of a response as the client receives it.
async fn rendered(harness: &mut Harness, path: &str) -> String {
    let reply = harness.call(Read, path, Value::Null).await.unwrap();
    let Body::Data(data) = reply.body else { panic!("{path} has no data") };
    reply.exact_numbers.unwrap().render(&data).unwrap()
}

#[tokio::test]
async fn secrets_keep_their_numbers_and_long_texts() {
    let (mut one, mut two) = (move_in("kv-1").harness, move_in("kv-2").harness);
    assert_eq!(rendered(&mut one, "numbers").await, NUMBERS);
    assert!(rendered(&mut two, "data/numbers").await.contains(NUMBERS));
    let long = "x".repeat(LONG_TEXT_BYTES);
    assert!(one.data(Read, "long", Value::Null).await["text"] == long);
    two.call(Patch, "data/long", json!({ "data": { "a": "b" } })).await.unwrap();
    assert!(two.data(Read, "data/long", Value::Null).await["data"] == json!({ "text": long, "a": "b" }));
}

#[tokio::test]
async fn a_patch_and_a_restore_keep_the_other_numbers() {
    let mut harness = move_in("kv-2").harness;
    harness.now = harness.now.plus(Ttl(3600));
    harness.call(Patch, "data/numbers", json!({ "data": { "id": 2.5, "nested": { "new": "1.0" } } })).await.unwrap();
    let patched = r#"{"amount":1234567890123456.78,"id":2.5,"nested":{"list":[1.10,2,"3.10"],"new":"1.0"}}"#;
    assert!(rendered(&mut harness, "data/numbers").await.contains(patched));
    harness.call(Update, "restore/", json!({ "time": "30m" })).await.unwrap();
    assert!(rendered(&mut harness, "data/numbers").await.contains(NUMBERS));
}

#[tokio::test]
async fn a_rewrite_and_a_diff_keep_the_digits() {
    let mut harness = move_in("kv-2").harness;
    let rounded = harness.data(Read, "data/numbers", Value::Null).await["data"].clone();
    harness.call(Update, "data/numbers", json!({ "data": rounded })).await.unwrap();
    let diff = rendered(&mut harness, "diff/numbers").await;
    assert!(diff.contains(r#""amount":{"from":1234567890123456.78,"to":1234567890123456.8}"#), "{diff}");

    let mut edited = rounded.clone();
    edited["amount"] = json!(2.5);
    harness.call(Update, "data/numbers", json!({ "data": edited, "options": { "digits_of_version": 1 } })).await.unwrap();
    assert!(rendered(&mut harness, "data/numbers").await.contains(&NUMBERS.replace("1234567890123456.78", "2.5")));
    harness.call(Update, "delete/numbers", json!({ "versions": [1] })).await.unwrap();
    for version in [json!(1), json!(9), json!("x")] {
        let write = json!({ "data": rounded, "options": { "digits_of_version": version } });
        assert!(harness.call(Update, "data/numbers", write).await.is_err(), "{version}");
    }
}
