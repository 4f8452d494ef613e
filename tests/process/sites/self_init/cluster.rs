//! Several nodes form exactly one cluster.

use std::fs;

use serde_json::{Value, json};

use super::{TIMEOUT, check_waiting, configure, log, login, status, three};
use coffer_testkit::cluster::Node;
use coffer_testkit::{free_ports, wait_until};

#[test]
fn three_nodes_form_one_cluster_that_survives_the_loss_of_the_founders_disk() {
    let folder = tempfile::tempdir().unwrap();
    let mut nodes = three(folder.path(), "");
    nodes[..2].iter_mut().for_each(Node::start);
    check_waiting(&nodes[0], "every node of retry_join must respond");
    assert!(nodes[0].coffer(&["status"], &[]).1.contains("self-initialization is waiting"));
    let (code, response) = nodes[1].put("sys/init", "", &json!({"recovery_shares": 1, "recovery_threshold": 1})).unwrap();
    assert!(code == 400 && response.to_string().contains("initializes itself"), "{response}");

    nodes[2].start();
    let [token, ..] = nodes.each_ref().map(login);
    let cluster_id = status(&nodes[0])["cluster_id"].clone();
    let check_members = |nodes: &[Node; 3]| {
        for node in nodes {
            wait_until("there are three voters", TIMEOUT, || {
                node.get("sys/storage/raft/configuration", &token).unwrap().1.to_string().matches("\"voter\":true").count() == 3
            });
            assert_eq!(status(node)["cluster_id"], cluster_id);
        }
    };
    check_members(&nodes);
    for accessor in nodes[0].get("auth/token/accessors?list=true", &token).unwrap().1["data"]["keys"].as_array().unwrap() {
        let entry = nodes[0].put_ok("auth/token/lookup-accessor", &token, &json!({ "accessor": accessor }));
        assert_eq!(entry["data"]["policies"], json!(["admin", "default"]));
    }
    for path in ["auth/userpass/users/admin", "auth/token/revoke-self", "auth/userpass/login/admin"] {
        assert!(log(&nodes[0]).contains(&format!("\"path\":\"{path}\"")), "{path} is not audited");
    }

    nodes.iter_mut().for_each(Node::kill);
    fs::remove_dir_all(nodes[0].folder()).unwrap();
    fs::remove_file(folder.path().join("password")).unwrap();
    nodes[0].start();
    check_waiting(&nodes[0], "every node of retry_join must respond");
    nodes[1].start();
    check_waiting(&nodes[0], "has a cluster");
    nodes[2].start();
    check_members(&nodes);
    assert_eq!(nodes.each_ref().map(|node| log(node).matches("cluster initialized").count()), [1, 0, 0]);
}

#[test]
fn nodes_that_disagree_on_the_founder_create_no_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let (a, b) = (free_ports(), free_ports());
    let mut nodes = [configure(folder.path(), "a", a, &[a, b], ""), configure(folder.path(), "b", b, &[b, a], "")];
    nodes.iter_mut().for_each(Node::start);
    nodes.iter().for_each(|node| check_waiting(node, "the same node at its first retry_join address"));
    nodes.iter_mut().for_each(Node::terminate);
}

#[test]
fn stanzas_do_not_run_on_an_existing_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = coffer_testkit::cluster::Cluster::start(folder.path(), "existing", 1);
    let node = &mut cluster.nodes[0];
    node.kill();
    let stanza = r#"initialize "a" { request "b" { operation = "update" path = "sys/auth/late" data = { type = "userpass" } } }"#;
    node.configure("disable_mlock = true", stanza);
    node.start();
    node.unseal(&cluster.keys);
    wait_until("the node is active", TIMEOUT, || node.health() == 200);
    let (code, methods) = node.get("sys/auth", &cluster.root).unwrap();
    assert_eq!((code, &methods["data"]["late/"]), (200, &Value::Null));
}
