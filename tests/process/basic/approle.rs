//! AppRole logins at both clusters of a replication set: each cluster issues its own tokens, and uses are counted once.

use std::time::Duration;

use serde_json::{Value, json};

use crate::support::pair::start_pair;
use coffer_testkit::cluster::Node;
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the status of a login, and the token.
fn log_in(node: &Node, role_id: &str, secret_id: &str) -> (u16, String) {
    let (status, response) = node.put("auth/approle/login", "", &json!({"role_id": role_id, "secret_id": secret_id})).expect("a response");
    (status, response["auth"]["client_token"].as_str().unwrap_or_default().to_owned())
}

fn is_valid(node: &Node, token: &str) -> bool {
    node.get("auth/token/lookup-self", token).unwrap().0 == 200
}

fn new_secret_id(node: &Node, token: &str, role: &str) -> String {
    let response = node.put_ok(&format!("auth/approle/role/{role}/secret-id"), token, &json!({}));
    response["data"]["secret_id"].as_str().expect("a secret id").to_owned()
}

#[test]
fn a_secret_id_is_valid_at_both_clusters_and_its_uses_are_counted_once() {
    let mut pair = start_pair(1);
    let (root, tester) = (pair.primary.root.clone(), pair.tester.clone());
    let (primary, secondary) = (pair.primary.active(), pair.secondary.active());
    primary.put_ok("sys/auth/approle", &root, &json!({"type": "approle"}));
    for (role, settings) in [
        ("counted", json!({"role_id": "counted", "secret_id_num_uses": 3})),
        ("free", json!({"role_id": "free"})),
        ("local", json!({"role_id": "local", "local_secret_ids": true, "secret_id_num_uses": 2})),
    ] {
        primary.put_ok(&format!("auth/approle/role/{role}"), &root, &settings);
    }
    let last = "auth/approle/role/local";
    wait_until("the roles are replicated", TIMEOUT, || secondary.get(last, &tester).is_some_and(|(status, _)| status == 200));

    // The primary creates secret ids for requests to the secondary. They are valid at both clusters.
    let secret_id = new_secret_id(secondary, &tester, "counted");
    let (status, token) = log_in(secondary, "counted", &secret_id);
    assert_eq!((status, is_valid(secondary, &token), is_valid(primary, &token)), (200, true, false));
    let (status, token) = log_in(primary, "counted", &secret_id);
    assert_eq!((status, is_valid(secondary, &token), is_valid(primary, &token)), (200, false, true));
    assert_eq!(log_in(secondary, "counted", &secret_id).0, 200);
    assert_eq!(
        (log_in(secondary, "counted", &secret_id).0, log_in(primary, "counted", &secret_id).0),
        (400, 400),
        "all three uses are consumed"
    );

    // Local secret ids are unknown in the other cluster.
    let secret_id = new_secret_id(secondary, &tester, "local");
    assert_eq!((log_in(primary, "local", &secret_id).0, log_in(secondary, "local", &secret_id).0), (400, 200));

    // Without the primary, logins succeed that need no shared write.
    let (free, counted) = (new_secret_id(secondary, &tester, "free"), new_secret_id(secondary, &tester, "counted"));
    pair.primary.nodes[0].kill();
    let secondary = pair.secondary.active();
    assert_eq!(log_in(secondary, "free", &free).0, 200);
    assert_eq!(log_in(secondary, "local", &secret_id).0, 200);
    assert_eq!(log_in(secondary, "local", &secret_id).0, 400, "both uses are consumed");
    let (status, response) = secondary.put("auth/approle/login", "", &json!({"role_id": "counted", "secret_id": counted})).unwrap();
    let text = response["errors"][0].as_str().unwrap_or_default();
    assert!(status == 503 && text.contains("cannot write to readonly storage"), "{status} {text}");
    assert_eq!(response["auth"], Value::Null);
}
