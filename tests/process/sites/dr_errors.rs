//! Replication calls that are invalid in the cluster's role, and invalid tokens: each error names the correct call, and nothing changes.

use serde_json::{Value, json};

use crate::support::dr::operation_token;
use coffer_testkit::cluster::dr::{DR, activation_token, add_dr_secondary, status};
use coffer_testkit::cluster::performance::API;
use coffer_testkit::cluster::{Cluster, Node, performance};

/// Returns health and replication roles of a cluster.
fn role(node: &Node) -> Value {
    let of = |status: &Value| json!([status["mode"], status["cluster_id"], status["generation"], status["known_secondaries"]]);
    json!([node.health(), of(&status(node)), of(&performance::status(node))])
}

#[test]
fn an_invalid_call_returns_the_correct_one_and_changes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let first = performance::start_primary(folder.path());
    let (second, third) = (Cluster::start(folder.path(), "second", 1), Cluster::start(folder.path(), "third", 1));
    let (primary, dr_secondary, alone, root) = (&first.nodes[0], &second.nodes[0], &third.nodes[0], first.root.as_str());
    add_dr_secondary(primary, root, &second, "copy");
    let (dr, performance) = (activation_token(primary, root, "unused"), performance::activation_token(primary, root, "unused"));
    let client = primary.put_ok("auth/token/create", root, &json!({"policies": "superuser"}));
    let client = client["auth"]["client_token"].as_str().unwrap();
    let replaced = operation_token(dr_secondary, &first.keys);
    let valid = operation_token(dr_secondary, &first.keys);
    let clusters = [primary, dr_secondary, alone];
    let roles_before = clusters.map(role);

    let id = |id: &str| json!({ "id": id });
    let token = |token: &str| json!({ "token": token });
    let operation = |token: &str| json!({ "dr_operation_token": token });
    let dr_primary_first = "use sys/replication/dr/primary/enable first";
    let no_dr = "use sys/replication/dr/primary/enable or sys/replication/dr/secondary/enable";
    let demote = "use sys/replication/dr/primary/demote";
    let disabled = "path disabled in replication DR secondary mode: use sys/replication/dr/secondary/promote";
    let invalid = "the dr_operation_token is invalid";
    let own = third.root.as_str();
    #[rustfmt::skip]
    let calls: [(&Node, &str, &str, &str, Value, u16, &str); 34] = [
        (alone, own, DR, "primary/demote", json!({}), 400, "DR replication is disabled"),
        (alone, own, DR, "primary/disable", json!({}), 400, "DR replication is disabled already"),
        (alone, own, DR, "primary/secondary-token", id("x"), 400, dr_primary_first),
        (alone, own, DR, "primary/revoke-secondary", id("x"), 400, dr_primary_first),
        (alone, own, DR, "secondary/promote", operation(own), 400, no_dr),
        (alone, own, DR, "secondary/disable", operation(own), 400, no_dr),
        (alone, own, DR, "secondary/update-primary", operation(own), 400, no_dr),
        (alone, own, DR, "secondary/merkle-check", operation(own), 400, no_dr),
        (alone, own, DR, "secondary/operation-token/delete", operation(own), 400, no_dr),
        (alone, own, DR, "secondary/generate-operation-token/attempt", json!({}), 400, "use sys/generate-root"),
        (alone, own, DR, "secondary/enable", token(&performance), 400, "use sys/replication/performance/secondary/enable"),
        (alone, own, API, "secondary/enable", token(&dr), 400, "use sys/replication/dr/secondary/enable"),
        (alone, own, DR, "secondary/enable", token("coffer-key-1.AAAA"), 400, "sys/replication/dr/secondary/generate-public-key"),
        (alone, "", DR, "secondary/enable", token(&dr), 403, "permission denied"),
        (alone, "", DR, "secondary/generate-public-key", json!({}), 403, "permission denied"),
        (primary, root, DR, "primary/enable", json!({}), 400, "this cluster is a DR primary already"),
        (primary, root, DR, "primary/secondary-token", id("copy"), 400, "is known already"),
        (primary, root, DR, "primary/secondary-token", json!({"id": "x", "secondary_public_key": "x"}), 400, "secondary_public_key is invalid"),
        (primary, root, DR, "primary/revoke-secondary", id("x"), 400, "no secondary has the id"),
        (primary, root, DR, "secondary/enable", token(&dr), 400, demote),
        (primary, root, DR, "secondary/promote", operation(root), 400, demote),
        (primary, root, DR, "secondary/generate-public-key", json!({}), 400, demote),
        (dr_secondary, root, DR, "primary/enable", json!({}), 400, disabled),
        (dr_secondary, root, DR, "primary/demote", json!({}), 400, disabled),
        (dr_secondary, root, DR, "secondary/enable", token(&dr), 400, disabled),
        (dr_secondary, root, API, "primary/enable", json!({}), 400, disabled),
        (dr_secondary, root, DR, "secondary/promote", json!({}), 400, "missing dr_operation_token"),
        (dr_secondary, root, DR, "secondary/promote", operation("hvs.wrong"), 403, invalid),
        (dr_secondary, root, DR, "secondary/promote", operation(client), 403, invalid),
        (dr_secondary, root, DR, "secondary/promote", operation(&performance), 403, invalid),
        (dr_secondary, root, DR, "secondary/disable", operation(&replaced), 403, invalid),
        (dr_secondary, "", DR, "secondary/update-primary", json!({"token": performance, "dr_operation_token": valid}), 400, "use sys/replication/performance/secondary/enable"),
        (dr_secondary, "", "sys/storage/raft", "remove-peer", json!({"server_id": "second-0"}), 400, "missing dr_operation_token"),
        (dr_secondary, client, "sys/storage/raft", "remove-peer", json!({"server_id": "second-0"}), 403, invalid),
    ];
    for (node, token, api, call, body, status, words) in calls {
        let (code, response) = node.put(&format!("{api}/{call}"), token, &body).expect("a response");
        let text = response["errors"].to_string();
        assert!(code == status && text.contains(words), "{}: {api}/{call}: expected {status} {words:?}, got {code} {text}", node.name);
        assert_eq!(clusters.map(role), roles_before, "{api}/{call} changed a role");
    }

    // A deleted operation token is invalid, and unused activation tokens stay valid.
    dr_secondary.put_ok(&format!("{DR}/secondary/operation-token/delete"), "", &operation(&valid));
    assert_eq!(dr_secondary.put(&format!("{DR}/secondary/promote"), "", &operation(&valid)).unwrap().0, 403);
    for (api, token) in [(DR, &dr), (API, &performance)] {
        let dry = alone.put_ok(&format!("{api}/secondary/enable"), own, &json!({"token": token, "dry_run": true}));
        assert_eq!(dry["data"]["ready"], true, "{dry}");
    }
}
