//! Secrets must not be stored in plain text: not in data folders, logs or audit files. `traffic` checks network connections.

use std::fs;

use serde_json::json;

use crate::support::plaintext_scanner::PlaintextScanner;
use coffer_testkit::cluster::Cluster;

const CANARY: &str = "canary-7f3a9c51d2e8";

#[test]
fn no_value_token_or_password_is_stored_in_plain_text() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "quiet", 3);
    let root = cluster.root.as_str();
    let node = cluster.active();
    let audit = folder.path().join("audit.log");
    node.put_ok("sys/audit/file", root, &json!({"type": "file", "options": {"file_path": audit}}));
    node.put_ok("sys/mounts/secret", root, &json!({"type": "kv", "options": {"version": "2"}}));
    node.put_ok("secret/data/app", root, &json!({"data": {"password": CANARY}}));
    node.put_ok("cubbyhole/app", root, &json!({"password": CANARY}));
    node.put_ok("sys/auth/userpass", root, &json!({"type": "userpass"}));
    node.put_ok("auth/userpass/users/u", root, &json!({"password": CANARY, "policies": "default"}));
    let login = node.put_ok("auth/userpass/login/u", "", &json!({"password": CANARY}));
    let token = login["auth"]["client_token"].as_str().unwrap().to_owned();
    // Several kinds of invalid requests that contain the canary.
    node.put("secret/data/app", root, &json!({"data": CANARY}));
    node.put("auth/userpass/login/u", "", &json!({"password": format!("wrong-{CANARY}")}));
    node.put(&format!("auth/userpass/login/{}", "x"), "", &json!({ "nonsense": CANARY }));
    node.get("secret/data/app", CANARY);
    let (status, response) = node.get("secret/data/app", root).unwrap();
    assert_eq!((status, response["data"]["data"]["password"].as_str()), (200, Some(CANARY)));
    // The same requests through a standby, which forwards them.
    let standby = cluster.nodes.iter().find(|other| other.port != node.port).unwrap();
    assert_eq!(standby.get("secret/data/app", root).unwrap().1["data"]["data"]["password"], CANARY);

    let lines = fs::read_to_string(&audit).unwrap();
    assert!(lines.lines().count() >= 10, "the audit file has records");
    let mut secrets = PlaintextScanner::new();
    secrets.add("a value or password", CANARY);
    secrets.add("a token", &token);
    secrets.add("the root token", root);
    cluster.keys.iter().for_each(|key| secrets.add("an unseal key", key));
    let matches = secrets.matches_below(folder.path());
    assert!(matches.is_empty(), "stored in plain text: {matches:#?}");
}
