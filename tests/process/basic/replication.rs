//! Replication between two clusters of three nodes: shared and local data, and crashes.

use std::time::Duration;

use serde_json::{Value, json};

use crate::support::pair::start_pair;
use coffer_testkit::cluster::Node;
use coffer_testkit::cluster::performance::status;
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(60);

fn reads(node: &Node, token: &str, path: &str) -> Option<Value> {
    let (status, response) = node.get(path, token)?;
    (status == 200).then(|| response["data"]["data"]["v"].clone())
}

#[test]
fn shared_data_is_replicated_and_local_data_is_not() {
    let pair = start_pair(1);
    let (primary, secondary) = (pair.primary.active(), pair.secondary.active());
    let (root, tester) = (pair.primary.root.as_str(), pair.tester.as_str());
    for n in 0..50 {
        assert_eq!(reads(secondary, tester, &format!("secret/data/old{n}")), Some(json!(n)));
    }
    primary.put_ok("secret/data/new", root, &json!({"data": {"v": "new"}}));
    wait_until("a new secret is replicated", TIMEOUT, || reads(secondary, tester, "secret/data/new") == Some(json!("new")));
    // The primary runs writes that are sent to the secondary. The secondary can read them when the call returns.
    for n in 0..20 {
        secondary.put_ok(&format!("secret/data/there{n}"), tester, &json!({"data": {"v": n}}));
        assert_eq!(reads(secondary, tester, &format!("secret/data/there{n}")), Some(json!(n)));
        assert_eq!(reads(primary, root, &format!("secret/data/there{n}")), Some(json!(n)));
    }
    // The primary creates shared mounts for requests to the secondary.
    secondary.put_ok("sys/mounts/both", tester, &json!({"type": "kv"}));
    assert_eq!(primary.get("sys/mounts/both", root).unwrap().0, 200);
    // Tokens, cubbyholes and local mounts are not replicated.
    assert_eq!(secondary.get("auth/token/lookup-self", root).unwrap().0, 403);
    assert_eq!(primary.get("auth/token/lookup-self", tester).unwrap().0, 403);
    assert_eq!(secondary.get("here/note", tester).unwrap().0, 404);
    secondary.put_ok("sys/mounts/only-there", tester, &json!({"type": "kv", "local": true}));
    secondary.put_ok("only-there/note", tester, &json!({"v": 1}));
    assert_eq!(primary.get("only-there/note", root).unwrap().0, 404);
    assert_eq!(secondary.get("former/note", tester).unwrap().0, 404);
    // Equal shared data has equal Merkle roots.
    wait_until("the Merkle roots are equal", TIMEOUT, || {
        let (primary_status, secondary_status) = (status(primary), status(secondary));
        primary_status["merkle_root"].is_string() && primary_status["merkle_root"] == secondary_status["merkle_root"]
    });
    let secondary_status = status(secondary);
    assert_eq!((secondary_status["mode"].as_str(), secondary_status["connection_state"].as_str()), (Some("secondary"), Some("ready")));
    // A revoked secondary is disconnected and receives no more data.
    primary.put_ok("sys/replication/performance/primary/revoke-secondary", root, &json!({"id": "s1"}));
    wait_until("the link is closed", TIMEOUT, || status(secondary)["connection_state"] != "ready");
    let (code, response) = secondary.put("secret/data/late", tester, &json!({"data": {"v": 1}})).unwrap();
    let text = response["errors"][0].as_str().unwrap_or_default();
    assert!(code == 503 && text.contains("this secondary was revoked"), "{code} {text}");
}

mod heavy {
    use super::*;

    #[test]
    fn replication_continues_after_crashes_on_both_sides() {
        let mut pair = start_pair(3);
        let (root, tester) = (pair.primary.root.clone(), pair.tester.clone());
        let keys = pair.primary.keys.clone();
        for round in 0..2 {
            let victim = pair.primary.active_index();
            pair.primary.nodes[victim].kill();
            let name = format!("secret/data/primary-kill{round}");
            pair.primary.active().put_ok(&name, &root, &json!({"data": {"v": round}}));
            wait_until("it arrives after the primary's kill", TIMEOUT, || {
                pair.secondary.nodes.iter().any(|node| reads(node, &tester, &name) == Some(json!(round)))
            });
            pair.primary.restart(victim, &keys);

            let victim = pair.secondary.active_index();
            pair.secondary.nodes[victim].kill();
            let name = format!("secret/data/secondary-kill{round}");
            pair.primary.active().put_ok(&name, &root, &json!({"data": {"v": round}}));
            wait_until("it arrives after the secondary's kill", TIMEOUT, || {
                pair.secondary.nodes.iter().any(|node| node.is_running() && reads(node, &tester, &name) == Some(json!(round)))
            });
            // Restarted nodes of the secondary are unsealed with the primary's keys.
            pair.secondary.restart(victim, &keys);
        }
        // Stop and restart both clusters completely: they reconnect.
        for cluster in [&mut pair.primary, &mut pair.secondary] {
            cluster.nodes.iter_mut().for_each(Node::kill);
        }
        for cluster in [&mut pair.primary, &mut pair.secondary] {
            cluster.nodes.iter_mut().for_each(Node::start);
            cluster.nodes.iter().for_each(|node| node.unseal(&keys));
        }
        pair.primary.active().put_ok("secret/data/after-all", &root, &json!({"data": {"v": "after"}}));
        wait_until("it arrives after everything stopped", TIMEOUT, || {
            reads(pair.secondary.active(), &tester, "secret/data/after-all") == Some(json!("after"))
        });
        let (primary_status, secondary_status) = (status(pair.primary.active()), status(pair.secondary.active()));
        assert_eq!(primary_status["last_performance_wal"], secondary_status["last_remote_wal"]);
    }
}
