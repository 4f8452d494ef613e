//! Transit keys in two clusters: each decrypts what the other has encrypted, and the secondary works without its primary.

use std::time::Duration;

use serde_json::json;

use crate::support::pair::start_pair;
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn a_secondary_uses_shared_keys_without_its_primary() {
    let mut pair = start_pair(1);
    let (root, tester) = (pair.primary.root.clone(), pair.tester.clone());
    let (primary, secondary) = (pair.primary.active(), pair.secondary.active());
    primary.put_ok("sys/mounts/transit", &root, &json!({"type": "transit"}));
    let text = json!({"plaintext": "dGV4dA=="});
    let ciphertext = primary.put_ok("transit/encrypt/shared", &root, &text)["data"]["ciphertext"].clone();
    wait_until("the key is replicated", TIMEOUT, || secondary.get("transit/keys/shared", &tester).is_some_and(|(status, _)| status == 200));
    assert_eq!(secondary.put_ok("transit/decrypt/shared", &tester, &json!({"ciphertext": ciphertext}))["data"]["plaintext"], "dGV4dA==");

    // The primary creates and rotates keys for requests to the secondary, which can use them immediately.
    let secondary_ciphertext = secondary.put_ok("transit/encrypt/made", &tester, &text)["data"]["ciphertext"].clone();
    assert_eq!(
        primary.put_ok("transit/decrypt/made", &root, &json!({"ciphertext": secondary_ciphertext}))["data"]["plaintext"],
        "dGV4dA=="
    );
    secondary.put_ok("transit/keys/shared/rotate", &tester, &json!({}));
    assert_eq!(secondary.put_ok("transit/encrypt/shared", &tester, &text)["data"]["key_version"], 2);

    pair.primary.nodes[0].kill();
    let secondary = pair.secondary.active();
    let alone = secondary.put_ok("transit/encrypt/shared", &tester, &text)["data"]["ciphertext"].clone();
    assert_eq!(secondary.put_ok("transit/decrypt/shared", &tester, &json!({"ciphertext": alone}))["data"]["plaintext"], "dGV4dA==");
    let (status, response) = secondary.put("transit/encrypt/new", &tester, &text).expect("a response");
    assert_eq!(status, 503, "only the primary creates keys: {response}");
}
