//! The runbooks of `docs/runbooks`, command by command: each ends with a working cluster and all its data.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use serde_json::json;

use crate::support::certificate_authority::CertificateAuthority;
use crate::support::follow::{CommandTarget, by_role, follow};
use crate::support::load::{Load, check_all};
use crate::support::roles::{TIMEOUT, put, read};
use coffer_testkit::cluster::performance::{activate, start_primary, status, wait_for_role, wait_for_streaming, wait_until_equal};
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::{free_ports, wait_until};

/// Certificate authority of the second site.
const CA_FILE: &str = "ca.pem";

/// Two sites, the second with a private certificate authority.
fn two_sites() -> (tempfile::TempDir, Vec<Cluster>, String) {
    let folder = tempfile::tempdir().unwrap();
    let authority = CertificateAuthority::new();
    let (cert, key) = authority.sign(&["127.0.0.1"]);
    let file = |name: &str, text: &str| {
        fs::write(folder.path().join(name), text).unwrap();
        folder.path().join(name).display().to_string()
    };
    file(CA_FILE, &authority.pem);
    let tls = format!("tls_cert_file = \"{}\"\n  tls_key_file = \"{}\"", file("new.crt", &cert), file("new.key", &key));
    let second = Cluster::start_with(folder.path(), "second", 1, |node| {
        let port = free_ports();
        let listener = format!("listener \"tcp\" {{\n  address = \"127.0.0.1:{port}\"\n  {tls}\n}}\nstorage \"raft\" {{");
        node.configure("storage \"raft\" {", &listener);
        node.configure(&format!("api_addr = \"http://127.0.0.1:{}\"", node.port), &format!("api_addr = \"https://127.0.0.1:{port}\""));
    });
    let first = start_primary(folder.path());
    let tester = activate(&first.nodes[0], &first.root, &second, "us");
    wait_until_equal(&first.nodes[0], &second.nodes[0]);
    (folder, vec![first, second], tester)
}

fn sites(folder: &Path, root: &str, tester: &str) -> BTreeMap<&'static str, CommandTarget> {
    let target = |cluster, token: &str| CommandTarget { cluster, token: token.to_owned(), ..CommandTarget::default() };
    let old = CommandTarget { ca_file: Some(folder.join(CA_FILE)), ..target(0, root) };
    BTreeMap::from([("eu", old), ("us", target(1, tester))])
}

/// Waits after a change of roles until the cluster serves again.
fn settle(clusters: &[Cluster], command: &str) {
    for (step, at, mode) in [("primary/demote", 0, "secondary"), ("secondary/promote", 1, "primary")] {
        if command.contains(step) {
            wait_for_role(&clusters[at].nodes[0], mode);
        }
    }
}

#[test]
fn a_switchover_between_sites() {
    let (folder, mut clusters, tester) = two_sites();
    let (keys, targets) = (clusters[0].keys.clone(), sites(folder.path(), &clusters[0].root, &tester));
    follow("Switch sites", &mut clusters, &keys, &targets, settle);
    put(&clusters[0].nodes[0], &clusters[0].root, "after", "forwarded");
    assert_eq!(status(&clusters[1].nodes[0])["mode"], "primary");
    assert_eq!(read(&clusters[1].nodes[0], &tester, "after").as_deref(), Some("forwarded"));
}

#[test]
fn a_planned_switch_of_sites() {
    let (folder, mut clusters, tester) = two_sites();
    let (keys, targets) = (clusters[0].keys.clone(), sites(folder.path(), &clusters[0].root, &tester));
    let loads = [Load::start("old", &clusters[0], &clusters[0].root), Load::start("new", &clusters[1], &tester)];
    loads.iter().for_each(Load::wait_for_writes);
    follow("Switch sites with Vault's calls", &mut clusters, &keys, &targets, settle);
    loads.iter().for_each(Load::wait_for_writes);
    let [old, new] = &clusters[..] else { unreachable!("there are two") };
    for outcome in loads.map(Load::stop) {
        check_all(&new.nodes[0], &tester, &outcome.written);
        // Writes that timed out waiting for a primary get an error. None is rejected immediately.
        let rejected = |text: &&String| text.contains("took over") || text.contains("readonly storage\"");
        assert_eq!(outcome.errors.iter().find(rejected), None);
    }
    put(&new.nodes[0], &tester, "after", "after");
    wait_for_streaming(&old.nodes[0]);
    wait_until_equal(&old.nodes[0], &new.nodes[0]);
    assert_eq!(read(&old.nodes[0], &old.root, "after").as_deref(), Some("after"));
}

#[test]
fn a_site_is_lost_and_returns() {
    let (folder, mut clusters, tester) = two_sites();
    let (keys, root) = (clusters[0].keys.clone(), clusters[0].root.clone());
    clusters[1].nodes[0].kill();
    put(&clusters[0].nodes[0], &root, "late", "acknowledged here alone");
    clusters[0].nodes[0].kill();
    clusters[1].restart(0, &keys);
    wait_until("the other site serves", TIMEOUT, || clusters[1].nodes[0].health() == 200);
    let secondary_status = status(&clusters[1].nodes[0]);
    assert!(
        secondary_status["lag_records"].is_null() && secondary_status["last_remote_wal"].as_u64() > Some(0),
        "the number of missing records is unknown: {secondary_status}"
    );
    let targets = sites(folder.path(), &root, &tester);
    follow("A site is lost", &mut clusters, &keys, &targets, settle);
    clusters[0].restart(0, &keys);
    wait_until("the lost site is fenced", TIMEOUT, || status(&clusters[0].nodes[0])["writes_only_here"].as_u64().is_some());
    follow("A lost site returns", &mut clusters, &keys, &targets, |clusters, command| {
        settle(clusters, command);
        if command.contains("update-primary") {
            wait_for_streaming(&clusters[0].nodes[0]);
        }
    });
    assert_eq!(read(&clusters[1].nodes[0], &tester, "late").as_deref(), Some("acknowledged here alone"));
    wait_until_equal(&clusters[0].nodes[0], &clusters[1].nodes[0]);
}

/// Starts three nodes with the names on the page, and writes a secret.
fn three_nodes(folder: &Path) -> (Vec<Cluster>, BTreeMap<&'static str, CommandTarget>) {
    let cluster = Cluster::start_with(folder, "first", 3, |node| {
        let number = node.name.trim_start_matches("first-").parse::<usize>().unwrap() + 1;
        node.configure(&format!("node_id = \"{}\"", node.name), &format!("node_id = \"node-{number}\""));
    });
    cluster.active().put_ok("sys/mounts/shared", &cluster.root, &json!({"type": "kv"}));
    put(cluster.active(), &cluster.root, "old", "old");
    let target_at = |node| CommandTarget { cluster: 0, node, token: cluster.root.clone(), ..CommandTarget::default() };
    let targets = BTreeMap::from([("node-1", target_at(0)), ("node-2", target_at(1)), ("node-3", target_at(2))]);
    (vec![cluster], targets)
}

/// Replaces a node's machine: new disk, same name.
fn replace_machine(node: &mut Node) {
    node.kill();
    fs::remove_dir_all(node.folder()).unwrap();
}

/// Checks that all three nodes vote and that any two have a quorum with all data.
fn check_cluster(cluster: &mut Cluster) {
    let root = cluster.root.clone();
    wait_until("all nodes are voters", TIMEOUT, || {
        let response = cluster.active().get("sys/storage/raft/configuration", &root).unwrap_or_default().1;
        let servers = response["data"]["config"]["servers"].as_array().cloned().unwrap_or_default();
        servers.len() == 3 && servers.iter().all(|server| server["voter"] == true)
    });
    cluster.nodes[0].terminate();
    let node = cluster.active();
    put(node, &root, "new", "new");
    assert_eq!((read(node, &root, "old").as_deref(), read(node, &root, "new").as_deref()), (Some("old"), Some("new")));
}

#[test]
fn a_node_is_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let (mut clusters, targets) = three_nodes(folder.path());
    let keys = clusters[0].keys.clone();
    replace_machine(&mut clusters[0].nodes[2]);
    clusters[0].active();
    follow("Replace a node", &mut clusters, &keys, &targets, |_, _| {});
    check_cluster(&mut clusters[0]);
}

#[test]
fn a_majority_is_lost() {
    let folder = tempfile::tempdir().unwrap();
    let (mut clusters, targets) = three_nodes(folder.path());
    let (keys, root) = (clusters[0].keys.clone(), clusters[0].root.clone());
    wait_until("the remaining node has the secret", TIMEOUT, || read(&clusters[0].nodes[0], &root, "old").is_some());
    replace_machine(&mut clusters[0].nodes[1]);
    replace_machine(&mut clusters[0].nodes[2]);
    follow("A majority is lost", &mut clusters, &keys, &targets, |_, _| {});
    check_cluster(&mut clusters[0]);
}

#[test]
fn old_nodes_return_with_writes_that_the_recovered_cluster_lacks() {
    let folder = tempfile::tempdir().unwrap();
    let (mut clusters, targets) = three_nodes(folder.path());
    let (keys, root) = (clusters[0].keys.clone(), clusters[0].root.clone());
    let nodes = &mut clusters[0].nodes;
    wait_until("the node that is recovered has the secret", TIMEOUT, || read(&nodes[0], &root, "old").is_some());
    nodes.iter_mut().for_each(Node::terminate);
    let config = nodes[0].config().display().to_string();
    let (code, output) = nodes[0].coffer(&["operator", "raft", "recover", "-force", &config], &[]);
    assert_eq!(code, 0, "{output}");
    nodes[1..].iter_mut().for_each(Node::start);
    nodes[1..].iter().for_each(|node| node.unseal(&keys));
    put(clusters[0].active(), &root, "late", "accepted without the recovered node");
    clusters[0].restart(0, &keys);
    let old_node = &clusters[0].nodes[1];
    wait_until("the old node reports its writes", TIMEOUT, || {
        old_node.get("sys/seal-status", "").is_some_and(|(_, status)| status["unrecovered_writes"].as_u64() >= Some(1))
    });
    follow("Old nodes return", &mut clusters, &keys, &targets, |_, _| {});

    let recovered = &clusters[0].nodes[0];
    assert_eq!(read(recovered, &root, "late"), None);
    let run = |args: &[&str]| {
        let (code, output) = recovered.coffer(args, &[("VAULT_TOKEN", &root)]);
        assert_eq!(code, 0, "{args:?}: {output}");
        output.trim().to_owned()
    };
    let file = folder.path().join("old.snap").display().to_string();
    let id = run(&["operator", "raft", "snapshot", "load", "-field=snapshot_id", &file]);
    run(&["recover", &format!("-snapshot-id={id}"), "shared/late"]);
    assert_eq!(read(recovered, &root, "late").as_deref(), Some("accepted without the recovered node"));
}

#[test]
fn a_backup_restores_an_earlier_state_and_a_lost_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let (mut clusters, mut targets) = three_nodes(folder.path());
    let (keys, root) = (clusters[0].keys.clone(), clusters[0].root.clone());
    targets.insert("node", CommandTarget { cluster: 0, node: 1, token: root.clone(), ..CommandTarget::default() });
    follow("Back up and restore", &mut clusters, &keys, &targets, |_, _| {});
    put(clusters[0].active(), &root, "old", "overwritten");
    follow("Restore an earlier state", &mut clusters, &keys, &targets, |_, _| {});
    assert_eq!(read(clusters[0].active(), &root, "old").as_deref(), Some("old"));

    clusters[0].nodes.iter_mut().for_each(replace_machine);
    let mut new = Node::new(folder.path(), "second", "second", free_ports(), &[]);
    new.start();
    clusters.push(Cluster::of(vec![new], Vec::new(), String::new()));
    targets.insert("new", CommandTarget { cluster: 1, node: 0, token: root.clone(), ..CommandTarget::default() });
    follow("Into a new cluster", &mut clusters, &keys, &targets, |_, _| {});
    assert_eq!(read(clusters[1].active(), &root, "old").as_deref(), Some("old"));
}

#[test]
fn a_cluster_migrates_to_auto_unseal() {
    let folder = tempfile::tempdir().unwrap();
    let mut clusters = vec![Cluster::start(folder.path(), "first", 3)];
    let (keys, root) = (clusters[0].keys.clone(), clusters[0].root.clone());
    let file = folder.path().join("unseal.key");
    fs::write(&file, [7; 32]).unwrap();
    let seal = format!("seal \"static\" {{\n  current_key_id = \"one\"\n  current_key = \"file://{}\"\n}}", file.display());
    for node in &clusters[0].nodes {
        node.configure("storage \"raft\" {", &format!("{seal}\nstorage \"raft\" {{"));
    }
    let targets = by_role(&clusters, 0, &root);
    follow("Change the seal", &mut clusters, &keys, &targets, |_, _| {});
    for node in &clusters[0].nodes {
        wait_until("the node unseals itself", TIMEOUT, || matches!(node.health(), 200 | 429));
        let seal = node.get("sys/seal-status", "").unwrap().1;
        assert_eq!((&seal["type"], &seal["migration"]), (&json!("static"), &json!(false)), "{seal}");
    }
}

#[test]
fn a_rolling_upgrade_rejects_no_request() {
    let folder = tempfile::tempdir().unwrap();
    let mut clusters = vec![Cluster::start(folder.path(), "first", 3)];
    let (keys, root, active) = (clusters[0].keys.clone(), clusters[0].root.clone(), clusters[0].active_index());
    clusters[0].nodes[active].put_ok("sys/mounts/shared", &root, &json!({"type": "kv"}));
    let targets = by_role(&clusters, 0, &root);
    follow("Upgrade a cluster", &mut clusters, &keys, &targets, |clusters, command| put(clusters[0].active(), &root, "during", command));
    assert_ne!(clusters[0].active_index(), active);
}
