//! `max_staleness`, reads that the primary confirms, and `replication lag`, with a secondary that has standbys.

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::support::roles::{TIMEOUT, put};
use crate::support::switchover::{replication, switch_over, wait_until_healthy};
use crate::support::sync_replication::{CONFIG, check, put_eventually};
use coffer_testkit::cluster::performance::{activation_token, replication_put, start_primary, status, wait_for_login};
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

#[test]
fn no_node_of_a_secondary_serves_data_beyond_its_limit() {
    let folder = tempfile::tempdir().unwrap();
    let (first, second) = (start_primary(folder.path()), Cluster::start(folder.path(), "second", 3));
    let (a, root) = (&first.nodes[0], first.root.as_str());
    replication_put(second.active(), &second.root, "secondary/enable", &json!({ "token": activation_token(a, root, "second") }));
    wait_until_healthy(a, root, "performance", 2);
    let token = wait_for_login(second.active());
    let confirmed =
        |node: &Node, value| node.call_with("GET", "shared/x", &[("X-Vault-Token", &token), ("X-Coffer-Consistency", value)], None);
    for (n, node) in second.nodes.iter().cycle().take(12).enumerate() {
        put(a, root, "x", &format!("value-{n}"));
        check(confirmed(node, "primary"), 200, &format!("value-{n}"));
    }
    check(confirmed(second.active(), "strong"), 400, "its only value is primary");

    let before = status(a)["merkle_root"].clone();
    let (code, output) = replication(second.standby(), &token, &["lag", "-duration=1s", "-rate=5", "-format=json"]);
    let sites: Value = serde_json::from_str(&output).unwrap_or_else(|_| panic!("{code}: {output}"));
    assert!(sites[0]["id"] == "second" && sites[0]["markers"] == 5 && sites[0]["p50_ms"].is_number(), "{output}");
    assert!(sites[0]["round_trip_ms"].is_number() && sites[0]["visible_ms"].as_f64() <= sites[0]["p50_ms"].as_f64(), "{output}");
    assert_eq!(status(a)["merkle_root"], before);

    check(a.put(CONFIG, root, &json!({"max_staleness": "500ms"})), 400, "at least 3s");
    put_eventually(a, root, CONFIG, &json!({"max_staleness": "4s"}));
    let standby = second.standby();
    a.signal(Signal::SIGSTOP);
    check(confirmed(standby, "primary"), 503, "the primary has not confirmed");
    for node in &second.nodes {
        wait_until("the node is not ready", TIMEOUT, || node.health() == 472);
        check(node.get("shared/x", &token), 503, "max_staleness is 4s");
        assert_eq!(status(node)["stale"], true);
    }
    a.signal(Signal::SIGCONT);
    wait_until("all nodes serve again", TIMEOUT, || second.nodes.iter().all(|node| node.get("shared/x", &token).unwrap().0 == 200));

    // As the standbys of a primary, they serve no unconfirmed write.
    put_eventually(a, root, CONFIG, &json!({"max_staleness": 0, "durability": "sync-strict"}));
    switch_over(a, root, &["-to=second"]);
    put_eventually(second.active(), &token, "shared/x", &json!({"v": "confirmed"}));
    a.signal(Signal::SIGSTOP);
    check(second.active().put("shared/x", &token, &json!({"v": "unconfirmed"})), 500, "not known");
    for node in &second.nodes {
        check(node.get("shared/x", &token), 503, "depends on a write");
        check(node.get("shared/old", &token), 200, "old");
    }
}
