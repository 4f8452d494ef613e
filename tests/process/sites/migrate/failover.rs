//! Failover of a held cluster: the next active node is held too, and the move continues there.

use std::time::Duration;

use serde_json::json;

use crate::support::migrate::{data, json_of, keys_file, sample, shares};
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::{free_ports, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn a_held_cluster_stays_held_after_a_failover() {
    let folder = tempfile::tempdir().unwrap();
    let ports = [free_ports(), free_ports(), free_ports()];
    let node = |n: usize| {
        let others: Vec<u16> = ports.iter().copied().filter(|port| *port != ports[n]).collect();
        Node::new(folder.path(), "held", &format!("held-{n}"), ports[n], &others)
    };
    let mut nodes: Vec<Node> = (0..3).map(node).collect();
    nodes.iter_mut().for_each(Node::start);
    let (keys, backup) = (keys_file(folder.path(), "engines"), sample("engines.snap"));
    let root = json_of("engines.keys.json")["root_token"].as_str().unwrap().to_owned();
    let env = [("VAULT_TOKEN", root.as_str())];
    let migrate = |node: &Node| node.coffer(&["operator", "migrate", &keys, &backup], &env);
    let (code, output) = migrate(&nodes[0]);
    assert!(code == 0 && output.contains("The cluster is held"), "{output}");
    let keys = shares("engines");
    nodes.iter().for_each(|node| node.unseal(&keys));
    let mut cluster = Cluster::of(nodes, keys, root.clone());
    wait_until("all nodes are voters", TIMEOUT, || {
        let servers = data(cluster.active(), "sys/storage/raft/configuration", &root)["config"]["servers"].clone();
        servers.as_array().is_some_and(|servers| servers.len() == 3 && servers.iter().all(|server| server["voter"] == true))
    });

    let former = cluster.active_index();
    cluster.nodes[former].kill();
    let active = cluster.active();
    assert_eq!(data(active, "sys/hold", &root)["held"], true);
    let warning = active.coffer(&["status"], &env).1;
    assert!(warning.contains("held after a move"), "{warning}");
    // The old server may still use the credentials of a lease.
    let lease = json!({ "lease_id": json_of("engines.seen.json")["lease"]["lookup"]["id"] });
    let (status, response) = active.put("sys/leases/revoke", &root, &lease).unwrap();
    assert!(status == 503 && response.to_string().contains("held after a move"), "{status} {response}");
    // The next run goes on with the new active node, and finds what was written since.
    active.put_ok("sys/policies/acl/test", &root, &json!({ "policy": "path \"kv/*\" { capabilities = [\"read\"] }" }));
    let (code, output) = migrate(active);
    assert!(code == 0 && output.contains("Changed since the last run: 0 rows written, 1 deleted (policies: 1)"), "{output}");

    let keys = cluster.keys.clone();
    cluster.restart(former, &keys);
    let returned = &cluster.nodes[former];
    wait_until("the former active node has the data", TIMEOUT, || {
        returned.get("sys/policies/acl/test", &root).is_some_and(|(status, _)| status == 404)
    });
    assert_eq!(returned.get("sys/seal-status", "").unwrap().1["held"], true);
    let (code, output) = cluster.active().coffer(&["operator", "migrate", "-go-live", "-source-stopped"], &env);
    assert!(code == 0 && output.contains("is live"), "{output}");
    assert_eq!(data(returned, "sys/hold", &root)["held"], false);
}
