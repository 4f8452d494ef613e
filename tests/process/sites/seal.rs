//! The seal in a cluster of three nodes, through standbys and failovers: unseal keys, root tokens, key rotation, step-down and sealing.

use std::time::Duration;

use serde_json::{Value, json};

use coffer_testkit::cluster::performance::wait_until_equal;
use coffer_testkit::cluster::{ApiResponse, Cluster, Node, Set};
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Steps down through a standby, and waits until another node is active.
fn step_down(cluster: &Cluster) {
    let before = cluster.active_index();
    cluster.standby().put_ok("sys/step-down", &cluster.root, &json!({}));
    wait_until("another node is active", TIMEOUT, || cluster.nodes.iter().enumerate().any(|(n, node)| n != before && node.health() == 200));
}

#[track_caller]
fn check_error(response: Option<ApiResponse>, status: u16, expected: &str) {
    let (response_status, response) = response.expect("a response");
    assert!(response_status == status && response["errors"].to_string().contains(expected), "{response_status} {response}");
}

/// Provides key shares to `path` through a standby, and returns the last response.
fn provide(cluster: &Cluster, path: &str, nonce: &Value, shares: &[String]) -> Value {
    shares.iter().fold(Value::Null, |_, key| cluster.standby().put_ok(path, &cluster.root, &json!({ "key": key, "nonce": nonce })))
}

fn key_status(node: &Node, root: &str) -> (u64, u64) {
    let (_, response) = node.get("sys/key-status", root).expect("a response");
    (response["data"]["term"].as_u64().unwrap(), response["data"]["encryptions"].as_u64().unwrap())
}

#[test]
fn a_root_token_is_generated_through_standbys_with_shares_and_password() {
    let folder = tempfile::tempdir().unwrap();
    let open = "enable_unauthenticated_access = [\"generate-root\"]\nstorage \"raft\" {";
    let cluster = Cluster::start_with(folder.path(), "roots", 3, |node| node.configure("storage \"raft\" {", open));
    let (attempt, update) = ("sys/generate-root/attempt", "sys/generate-root/update");
    let share = &cluster.keys[0];
    let node = cluster.standby();
    check_error(node.put(update, "", &json!({ "key": share, "nonce": "x" })), 400, "no root generation in progress");
    check_error(node.put(attempt, "", &json!({ "otp": "short" })), 400, "OTP string is wrong length");
    let attempt_status = node.put_ok(attempt, "", &json!({}));
    check_error(node.put(attempt, "", &json!({})), 400, "root generation already in progress");
    check_error(node.put(update, "", &json!({ "key": share, "nonce": "x" })), 400, "incorrect nonce supplied");
    check_error(node.put(update, "", &json!({ "nonce": attempt_status["nonce"] })), 400, "'key' must be specified");
    assert_eq!(provide(&cluster, update, &attempt_status["nonce"], &cluster.keys[..1])["progress"], 1);
    check_error(node.put(update, "", &json!({ "key": share, "nonce": attempt_status["nonce"] })), 400, "already been provided");
    assert_eq!(node.call("DELETE", attempt, "", None).unwrap().0, 204);
    assert_eq!(node.get(attempt, "").unwrap().1["started"], false);

    // An attempt ends when its node is no longer active.
    let attempt_status = node.put_ok(attempt, "", &json!({}));
    let first = cluster.active_index();
    provide(&cluster, update, &attempt_status["nonce"], &cluster.keys[..1]);
    step_down(&cluster);
    check_error(
        cluster.nodes[first].put(update, "", &json!({ "key": share, "nonce": attempt_status["nonce"] })),
        400,
        "no root generation in progress",
    );

    let otp = "A1b2C3d4E5f6G7h8I9j0K1l2M3n4";
    let attempt_status = cluster.standby().put_ok(attempt, "", &json!({ "otp": otp }));
    assert_eq!(attempt_status["otp"], "");
    let done = provide(&cluster, update, &attempt_status["nonce"], &cluster.keys);
    assert_eq!(done["complete"], true);
    let decoded = node.put_ok("sys/decode-token", "", &json!({ "encoded_token": done["encoded_token"], "otp": otp }));
    let token = decoded["data"]["token"].as_str().unwrap();
    assert_eq!(cluster.standby().get("auth/token/lookup-self", token).unwrap().1["data"]["policies"], json!(["root"]));
}

/// Replaces the unseal keys. Returns the response to the last current share.
fn rekey(node: &Node, root: &str, keys: &[String]) -> Value {
    let attempt_status = node.put_ok("sys/rekey/init", root, &json!({"secret_shares": 2, "secret_threshold": 2}));
    let provide = |key: &String| node.put_ok("sys/rekey/update", root, &json!({ "key": key, "nonce": attempt_status["nonce"] }));
    keys.iter().fold(Value::Null, |_, key| provide(key))
}

fn keys_created(node: &Node) -> String {
    node.get("sys/seal-status", "").unwrap().1["keys_created"].as_str().unwrap().to_owned()
}

#[test]
fn a_rekey_names_secondaries_that_still_have_the_previous_keys() {
    let folder = tempfile::tempdir().unwrap();
    let [first, mut second] = Set::new(folder.path()).secondary("second").start();
    let (node, root) = (&first.nodes[0], first.root.as_str());
    let new_keys = |done: &Value| -> Vec<String> {
        done["keys_base64"].as_array().unwrap().iter().map(|key| key.as_str().unwrap().to_owned()).collect()
    };
    let done = rekey(node, root, &first.keys);
    assert!(!done["warnings"].to_string().contains("second"), "the secondary is connected: {}", done["warnings"]);
    assert!(done["warnings"].to_string().contains("The root key was kept"), "{}", done["warnings"]);
    let earlier = new_keys(&done);
    assert_eq!(keys_created(node), keys_created(&second.nodes[0]));

    second.nodes[0].kill();
    let done = rekey(node, root, &earlier);
    assert!(done["warnings"].to_string().contains("\\\"second\\\" has not received the new keys"), "{}", done["warnings"]);
    second.nodes[0].start();
    assert_ne!(keys_created(node), keys_created(&second.nodes[0]), "a sealed node reports the creation time of its keys");
    second.nodes[0].unseal(&earlier);
    wait_until_equal(node, &second.nodes[0]);
    assert_eq!(keys_created(node), keys_created(&second.nodes[0]));
    second.nodes[0].kill();
    second.restart(0, &new_keys(&done));
}

#[test]
fn new_shares_replace_the_old_ones_on_all_nodes_and_the_number_of_encryptions_is_replicated() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(folder.path(), "shares", 3);
    let root = cluster.root.clone();
    let (init, update) = ("sys/rekey/init", "sys/rekey/update");
    let node = cluster.standby();
    let requested = json!({"secret_shares": 4, "secret_threshold": 3});
    check_error(node.put(update, &root, &json!({ "key": cluster.keys[0], "nonce": "x" })), 400, "no barrier rekey in progress");
    check_error(node.put(init, "", &requested), 403, "permission denied");
    check_error(node.get("sys/rekey/verify", &root), 400, "no rekey configuration found");
    check_error(node.get("sys/rekey/backup", &root), 400, "no backed-up keys found");
    check_error(node.get("sys/rekey-recovery-key/init", &root), 400, "recovery rekeying not supported");
    let attempt_status = node.put_ok(init, &root, &requested);
    check_error(node.put(init, &root, &requested), 400, "rekey already in progress");
    check_error(node.put(update, &root, &json!({ "key": cluster.keys[0], "nonce": "x" })), 400, "incorrect nonce supplied");
    provide(&cluster, update, &attempt_status["nonce"], &cluster.keys[..1]);
    assert_eq!(node.call("DELETE", init, &root, None).unwrap().0, 204);
    assert_eq!(node.get(init, &root).unwrap().1["started"], false);
    let attempt_status = node.put_ok(init, &root, &json!({"secret_shares": 4, "secret_threshold": 3, "require_verification": true}));
    let done = provide(&cluster, update, &attempt_status["nonce"], &cluster.keys);
    assert_eq!((&done["complete"], &done["verification_required"]), (&json!(true), &json!(true)));
    let new_keys: Vec<String> = done["keys_base64"].as_array().unwrap().iter().map(|key| key.as_str().unwrap().to_owned()).collect();
    assert_eq!(new_keys.len(), 4);
    let verify = "sys/rekey/verify";
    check_error(node.put(verify, &root, &json!({ "key": new_keys[0], "nonce": attempt_status["nonce"] })), 400, "incorrect nonce supplied");
    let waiting = node.get(verify, &root).unwrap().1;
    assert_eq!((&waiting["t"], &waiting["n"], &waiting["progress"]), (&json!(3), &json!(4), &json!(0)));
    assert_eq!(provide(&cluster, verify, &waiting["nonce"], &new_keys[..3])["complete"], true);

    // All nodes report the same number of encryptions, which continues after a failover.
    node.put_ok("sys/rotate", &root, &json!({}));
    node.put_ok("sys/policies/acl/one", &root, &json!({"policy": "path \"a\" { capabilities = [\"read\"] }"}));
    let counted = key_status(node, &root);
    assert_eq!(counted, (3, 1), "the rekey has added a key too");
    step_down(&cluster);
    assert_eq!(key_status(cluster.standby(), &root), counted);

    // After the active node is sealed, another node takes over. A standby cannot be sealed through the API.
    check_error(cluster.standby().put("sys/seal", &root, &json!({})), 500, "cannot seal when in standby mode");
    let active = cluster.active_index();
    cluster.nodes[active].put_ok("sys/seal", &root, &json!({}));
    assert_eq!(cluster.nodes[active].health(), 503);
    assert_ne!(cluster.active_index(), active);

    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes.iter_mut().for_each(Node::start);
    for node in &cluster.nodes {
        node.put_ok("sys/unseal", "", &json!({ "key": cluster.keys[0] }));
        node.put_ok("sys/unseal", "", &json!({ "key": cluster.keys[1] }));
        check_error(node.put("sys/unseal", "", &json!({ "key": new_keys[0] })), 400, "invalid key");
    }
    cluster.nodes.iter().for_each(|node| node.unseal(&new_keys[1..]));
    let (status, _) = cluster.standby().get("sys/policies/acl/one", &root).unwrap();
    assert_eq!((status, key_status(cluster.standby(), &root)), (200, counted));
}
