//! One command moves a server with auto-unseal into a new cluster with auto-unseal.

use std::time::Duration;

use serde_json::json;

use crate::support::migrate::{data, json_of, root_token, sample, unwrap_command};
use coffer_testkit::cluster::Node;
use coffer_testkit::{free_ports, wait_until};

#[test]
fn nodes_unseal_themselves_after_the_move() {
    let folder = tempfile::tempdir().unwrap();
    let key = folder.path().join("unseal.key");
    std::fs::write(&key, [7; 32]).unwrap();
    let seal = format!("seal \"static\" {{ current_key_id = \"one\"\n current_key = \"file://{}\" }}\nstorage \"raft\" {{", key.display());
    let ports = [(); 3].map(|()| free_ports());
    let mut nodes = ports.map(|port| {
        let others: Vec<u16> = ports.into_iter().filter(|other| *other != port).collect();
        let mut node = Node::new(folder.path(), "new", &format!("new-{port}"), port, &others);
        node.configure("storage \"raft\" {", &seal);
        node.start();
        node
    });
    let root = root_token("transit-seal");
    // The second run replaces the data of a cluster that all nodes have joined.
    for flags in [&[][..], &["-force"]] {
        let (command, backup) = (unwrap_command(), sample("transit-seal.snap"));
        let (code, output) = nodes[0].coffer(&[&["operator", "migrate", &command], flags, &[&backup]].concat(), &[("VAULT_TOKEN", &root)]);
        assert!(code == 0 && output.contains("the others unseal themselves"), "{output}");
        wait_until_all_serve(&nodes, &root);
    }
    nodes.iter_mut().for_each(Node::kill);
    nodes.iter_mut().for_each(Node::start);
    wait_until_all_serve(&nodes, &root);
    assert_eq!(data(&nodes[1], "sys/hold", &root)["held"], true);

    // The recovery keys are those of the old server.
    let attempt = nodes[0].put_ok("sys/generate-root/attempt", &root, &json!({}));
    let shares = &json_of("transit-seal.keys.json")["recovery_shares_hex"];
    let updates =
        [0, 2].map(|at| nodes[0].put_ok("sys/generate-root/update", &root, &json!({ "key": shares[at], "nonce": attempt["nonce"] })));
    assert_eq!(updates[1]["complete"], true);
}

#[track_caller]
fn wait_until_all_serve(nodes: &[Node], root: &str) {
    wait_until("all nodes are unsealed voters", Duration::from_secs(90), || {
        nodes.iter().all(|node| {
            let Some((200, response)) = node.get("sys/storage/raft/configuration", root) else { return false };
            let servers = response["data"]["config"]["servers"].as_array().into_iter().flatten();
            matches!(node.health(), 200 | 429) && servers.filter(|server| server["voter"] == true).count() == nodes.len()
        })
    });
}
