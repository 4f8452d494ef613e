//! A backup of Vault 2.0.1 with every engine and auth method needs no decision, and its clients continue with their credentials.

use serde_json::{Value, json};

use crate::support::migrate::{check_equal, data, json_of, moved, root_token};
use coffer_testkit::cluster::Node;

const BACKUP: &str = "vault-2.0.1";
/// A moved time has whole seconds.
const ROUNDED: &str = "last_vault_rotation";
const TEXT: &str = "Y2FycmllZCBvdmVy";

#[test]
fn everything_is_carried_from_vault() {
    let folder = tempfile::tempdir().unwrap();
    let (node, root, seen) = (moved(folder.path(), "new", BACKUP), root_token(BACKUP), json_of("vault-2.0.1.seen.json"));
    for (path, expected) in seen["objects"].as_object().unwrap() {
        let (actual, mut expected) = (data(&node, path, &root), expected.clone());
        // Vault also returns settings that Coffer doesn't have, with their defaults.
        expected.as_object_mut().unwrap().retain(|name, _| actual.get(name).is_some() && name != ROUNDED);
        assert_ne!(expected, json!({}), "{path}");
        check_equal(&expected, &actual, path);
    }
    let counters = data(&node, "sys/internal/counters/config", &root);
    assert_eq!((&counters["enabled"], &counters["retention_months"]), (&json!("disable"), &json!(50)));
    for path in ["kv1/numbers", "secret/data/numbers"] {
        let text = node.text(path, &[("X-Vault-Token", &root)]);
        assert!(text.contains(":1234567890123456.78") && text.contains(":123456789012345678901234567890"), "{text}");
    }
    assert_eq!(data(&node, "database/static-creds/app", &root)["password"], seen["static_password"]);
    node.put_ok("sys/leases/lookup", &root, &json!({ "lease_id": seen["lease_id"] }));
    check_transit(&node, &seen, &root);
    check_credentials(&node, &seen);
}

fn check_transit(node: &Node, seen: &Value, root: &str) {
    let call = |path: &str, body: Value| node.put_ok(&format!("transit/{path}"), root, &body)["data"].clone();
    for (key, ciphertext) in seen["ciphertexts"].as_object().unwrap() {
        assert_eq!(call(&format!("decrypt/{key}"), json!({ "ciphertext": ciphertext }))["plaintext"], TEXT, "{key}");
    }
    assert_eq!(call("encrypt/convergent", json!({ "plaintext": TEXT, "context": TEXT }))["ciphertext"], seen["convergent"]);
    assert_eq!(call("verify/ed25519", json!({ "input": TEXT, "signature": seen["signature"] }))["valid"], true);
    assert_eq!(data(node, "transit/wrapping_key", root)["public_key"], seen["wrapping_key"]);
}

fn check_credentials(node: &Node, seen: &Value) {
    for (path, login) in seen["logins"].as_object().unwrap() {
        assert_eq!(data(node, "kv1/a", login["token"].as_str().unwrap())["password"], "first", "{path}");
        assert_eq!(node.put_ok(path, "", &login["fields"])["auth"]["entity_id"], login["entity_id"], "{path}");
    }
    let [child, orphan] = [0, 1].map(|at| seen["root_tokens"][at].as_str().unwrap());
    assert_eq!(data(node, "cubbyhole/mine", child)["owner"], "child");
    for token in [child, orphan] {
        let token = data(node, "auth/token/lookup-self", token);
        assert_eq!((&token["policies"], &token["expire_time"]), (&json!(["root"]), &Value::Null));
    }
}
