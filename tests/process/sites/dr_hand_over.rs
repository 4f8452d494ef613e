//! A replaced DR primary hands over the writes that its successor lacks.

use serde_json::{Value, json};

use crate::support::roles::{TIMEOUT, read};
use crate::support::sync_replication::put_eventually;
use coffer_testkit::cluster::dr::DR;
use coffer_testkit::cluster::performance::{API, start_primary};
use coffer_testkit::cluster::{Cluster, Node, dr};
use coffer_testkit::wait_until;

fn rejoin_and_hand_over(replaced: &Node, successor: &Node, root: &str) -> Value {
    let put = |path: &str, body: Value| put_eventually(replaced, root, &format!("{DR}/{path}"), &body)["data"].clone();
    put("primary/demote", json!({}));
    put("secondary/update-primary", json!({"token": dr::activation_token(successor, root, "main"), "dr_operation_token": root}));
    wait_until("the former primary streams", TIMEOUT, || dr::status(replaced)["state"] == "stream-wals");
    put("secondary/divergence/hand-over", json!({"all": true, "dr_operation_token": root}))
}

#[test]
fn revocations_of_both_sides_hold_after_the_hand_over() {
    let folder = tempfile::tempdir().unwrap();
    let (mut main, mut copy) = (Cluster::start(folder.path(), "main", 1), Cluster::start(folder.path(), "copy", 1));
    let (a, root, keys) = (&main.nodes[0], main.root.clone(), main.keys.clone());
    let put = |node: &Node, path: &str, body: Value| put_eventually(node, &root, path, &body)["data"].clone();
    put(a, "sys/auth/approle", json!({"type": "approle"}));
    put(a, "auth/approle/role/app", json!({"role_id": "app", "secret_id_ttl": "1h"}));
    let ids = [1, 2, 9].map(|uses| put(a, "auth/approle/role/app/secret-id", json!({ "num_uses": uses }))["secret_id"].clone());
    let log_in = |node: &Node, id: usize| node.put("auth/approle/login", "", &json!({"role_id": "app", "secret_id": ids[id]})).unwrap().0;
    assert_eq!(log_in(a, 2), 200);
    put(a, "sys/mounts/pki", json!({"type": "pki"}));
    put(a, "pki/root/generate/internal", json!({"common_name": "root", "key_type": "ec", "ttl": "24h"}));
    put(a, "pki/roles/any", json!({"allow_any_name": true, "key_type": "ec", "ttl": "1h"}));
    let serials = ["a", "b"].map(|name| put(a, "pki/issue/any", json!({ "common_name": name }))["serial_number"].clone());
    let listed = |node: &Node| {
        let list = hex::encode(pem::parse(node.text("pki/crl/pem", &[])).unwrap().contents());
        serials.each_ref().map(|serial| list.contains(&serial.as_str().unwrap().replace(':', "")))
    };
    dr::add_dr_secondary(a, &root, &copy, "copy");
    dr::wait_until_equal(a, &copy.nodes[0]);

    copy.nodes[0].kill();
    assert_eq!([0, 1, 1, 2].map(|id| log_in(a, id)), [200; 4]);
    put(a, "pki/revoke", json!({"serial_number": serials[0]}));
    main.nodes[0].kill();
    copy.restart(0, &keys);
    let b = &copy.nodes[0];
    put(b, &format!("{DR}/secondary/promote"), json!({ "dr_operation_token": root }));
    put(b, "pki/revoke", json!({"serial_number": serials[1]}));
    assert_eq!(([1, 2].map(|id| log_in(b, id)), listed(b)), ([200; 2], [false, true]));

    main.restart(0, &keys);
    let result = rejoin_and_hand_over(&main.nodes[0], b, &root);
    assert_eq!(([0, 1, 2].map(|id| log_in(b, id)), listed(b)), ([400, 400, 200], [true; 2]), "{result}");
    assert!(!result.to_string().contains("changed on the primary"), "{result}");
}

#[test]
fn shared_writes_of_a_demoted_performance_primary_are_handed_over() {
    let folder = tempfile::tempdir().unwrap();
    let (mut main, mut copy) = (start_primary(folder.path()), Cluster::start(folder.path(), "copy", 1));
    let (root, keys) = (main.root.clone(), main.keys.clone());
    let put = |node: &Node, path: &str, body: Value| put_eventually(node, &root, path, &body);
    dr::add_dr_secondary(&main.nodes[0], &root, &copy, "copy");
    dr::wait_until_equal(&main.nodes[0], &copy.nodes[0]);
    copy.nodes[0].kill();
    put(&main.nodes[0], "shared/lost", json!({"v": "lost"}));
    put(&main.nodes[0], &format!("{API}/primary/demote"), json!({}));
    main.nodes[0].kill();
    copy.restart(0, &keys);
    put(&copy.nodes[0], &format!("{DR}/secondary/promote"), json!({ "dr_operation_token": root }));

    main.restart(0, &keys);
    let result = rejoin_and_hand_over(&main.nodes[0], &copy.nodes[0], &root);
    assert_eq!(read(&copy.nodes[0], &root, "lost").as_deref(), Some("lost"), "{result}");
}
