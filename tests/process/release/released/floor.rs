//! The end of an upgrade: the previous release is a member of the set until then, and is refused afterwards.

use serde_json::{Value, json};

use crate::support::TIMEOUT;
use crate::support::operations::wait_for_findings;
use crate::support::pair::{Pair, start_pair_with};
use crate::support::sync_replication::put_eventually;
use crate::support::upgrade::{released, upgrade_node};
use coffer_testkit::cluster::performance::{activation_token, enable_primary, enable_secondary, wait_until_equal};
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

const FINISH: &str = "sys/upgrade/finish";
const REFUSAL: &str = "runs 0.3.0, and 0.4.0 is required";

#[track_caller]
fn wait_for_refusal(node: &Node, token: &str, reason: &str) {
    wait_until(reason, TIMEOUT, || {
        let Some((status, response)) = node.put(FINISH, token, &json!({})) else { return false };
        assert!(status >= 400, "the upgrade was finished, although {reason}");
        response["errors"][0].as_str().is_some_and(|error| error.contains(reason))
    });
}

/// Waits for the guard of a finished upgrade, and checks that it keeps the previous program out. Then removes it, as if the node had missed
/// the end of the upgrade, and starts that program.
fn return_despite_the_guard(node: &mut Node) {
    let guard = node.folder().join("raft/log/0000000000000000.log");
    wait_until("the guard is raised", TIMEOUT, || std::fs::read(&guard).is_ok_and(|head| head.last() == Some(&5)));
    node.terminate();
    node.program = released();
    node.spawn();
    assert!(node.wait_for_failure().contains("the raft log has format 5"));
    std::fs::remove_file(guard).unwrap();
    node.start();
}

fn wait_for_log(node: &Node, text: &str) {
    wait_until(text, TIMEOUT, || std::fs::read_to_string(node.log_path()).unwrap().contains(text));
}

#[test]
fn an_upgrade_is_finished_once_all_sites_run_this_release() {
    let released = released();
    let pair = start_pair_with(1, |node| node.program.clone_from(&released));
    let Pair { mut primary, mut secondary, tester, .. } = pair;
    let (keys, root) = (primary.keys.clone(), primary.root.clone());
    upgrade_node(&mut primary, 0, &keys);
    let has_finding =
        |name: &str| primary.active().get("sys/health/report", &root).unwrap().1["data"]["findings"].to_string().contains(name);
    wait_until("the releases differ", TIMEOUT, || has_finding("mixed_releases"));
    wait_for_refusal(primary.active(), &root, "\"s1\" does not: the active node runs an earlier version");
    secondary.nodes[0].terminate();
    wait_for_refusal(primary.active(), &root, "\"s1\" does not: it does not respond");

    secondary.nodes[0].program.clone_from(&primary.nodes[0].program);
    secondary.restart(0, &keys);
    wait_for_findings(primary.active(), &root, &["upgrade_unfinished"]);
    assert!(has_finding("upgrade_unfinished") && !has_finding("mixed_releases"));
    assert_eq!(primary.active().put(FINISH, &root, &json!({"dry_run": true})).unwrap().0, 400);
    for _ in 0..2 {
        put_eventually(secondary.active(), &tester, FINISH, &json!({}));
    }
    wait_for_findings(primary.active(), &root, &[]);

    return_despite_the_guard(&mut secondary.nodes[0]);
    secondary.nodes[0].unseal(&keys);
    wait_for_log(primary.active(), REFUSAL);
    upgrade_node(&mut secondary, 0, &keys);
    wait_until_equal(primary.active(), secondary.active());
}

#[test]
fn a_node_that_is_down_holds_up_only_the_end_of_the_upgrade() {
    let (released, folder) = (released(), tempfile::tempdir().unwrap());
    let mut cluster = Cluster::start_with(folder.path(), "mixed", 3, |node| node.program.clone_from(&released));
    let (keys, root) = (cluster.keys.clone(), cluster.root.clone());
    let coffer = |cluster: &Cluster, args: &[&str]| {
        let (code, output) = cluster.active().coffer(args, &[("VAULT_TOKEN", &root)]);
        assert_eq!(code, 0, "{output}");
    };
    for node in [0, 1] {
        upgrade_node(&mut cluster, node, &keys);
    }
    if cluster.active_index() == 2 {
        cluster.nodes[2].terminate();
        cluster.restart(2, &keys);
    }
    wait_for_refusal(cluster.active(), &root, &format!("node {:?} {REFUSAL}", cluster.nodes[2].name));
    cluster.nodes[2].kill();
    wait_for_refusal(cluster.active(), &root, "does not respond");
    let snapshot = folder.path().join("before.snap").display().to_string();
    coffer(&cluster, &["namespace", "create", "team"]);
    coffer(&cluster, &["operator", "raft", "snapshot", "save", &snapshot]);
    coffer(&cluster, &["operator", "raft", "snapshot", "restore", &snapshot]);

    cluster.nodes[2].program = cluster.nodes[0].program.clone();
    cluster.restart(2, &keys);
    coffer(&cluster, &["operator", "finish-upgrade"]);
    coffer(&cluster, &["operator", "raft", "snapshot", "restore", &snapshot]);
    wait_for_findings(cluster.active(), &root, &[]);

    let standby = (cluster.active_index() + 1) % 3;
    return_despite_the_guard(&mut cluster.nodes[standby]);
    let others = Vec::from_iter((0..3).filter(|node| *node != standby));
    others.iter().for_each(|node| cluster.nodes[*node].terminate());
    others.iter().for_each(|node| cluster.nodes[*node].start());
    others.iter().for_each(|node| cluster.nodes[*node].unseal(&keys));
    wait_for_log(cluster.active(), REFUSAL);
    assert_ne!(cluster.active_index(), standby);
}

#[test]
fn a_new_set_refuses_a_cluster_of_the_previous_release_which_keeps_its_data() {
    let (released, folder) = (released(), tempfile::tempdir().unwrap());
    let primary = Cluster::start(folder.path(), "primary", 1);
    let mut old = Cluster::start_with(folder.path(), "old", 1, |node| node.program.clone_from(&released));
    enable_primary(&primary, &json!({}));
    old.active().put_ok("cubbyhole/note", &old.root, &json!({"v": "kept"}));

    let token = activation_token(primary.active(), &primary.root, "old");
    let (code, response) = old.active().put("sys/replication/performance/secondary/enable", &old.root, &json!({ "token": token })).unwrap();
    assert!(code == 400 && response.to_string().contains(REFUSAL), "{code}: {response}");
    assert_eq!(old.active().must("GET", "cubbyhole/note", &old.root, &Value::Null).unwrap()["data"]["v"], "kept");

    let keys = old.keys.clone();
    upgrade_node(&mut old, 0, &keys);
    enable_secondary(&old, &token);
}
