//! Diverged histories, whichever cluster has more writes: every acknowledged write is on the primary, or reported.

use std::fs;
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::data_folder::copy_folder;
use crate::support::divergence::{DIVERGENCE, diverged};
use crate::support::roles::{TIMEOUT, put, read};
use coffer_testkit::cluster::performance::{
    API, activate, activation_token, add_tester, replication_put, start_primary, status, wait_for_role, wait_for_streaming,
    wait_until_equal,
};
use coffer_testkit::cluster::{Cluster, Node, Set};
use coffer_testkit::wait_until;

/// Returns the summary of the only diverged history.
#[track_caller]
fn history(node: &Node, token: &str) -> Value {
    let histories = node.get(DIVERGENCE, token).unwrap().1["data"]["histories"].clone();
    assert_eq!(histories.as_array().map(Vec::len), Some(1), "{histories}");
    histories[0].clone()
}

/// Checks that both clusters report the diverged writes of the secondary.
#[track_caller]
fn check_reported_divergence(primary: &Node, secondary: &Node, writes: u64) {
    wait_until("the secondary reports its diverged writes", TIMEOUT, || status(secondary)["diverged_writes"] == writes);
    wait_until("the primary reports the diverged writes", TIMEOUT, || status(primary)["secondaries"][0]["diverged_writes"] == writes);
    for node in [primary, secondary] {
        wait_until("the metric contains the diverged writes", TIMEOUT, || {
            node.metric("coffer_replication_diverged_writes") == Some(writes as f64)
        });
    }
}

/// The primary's disk is replaced by an older copy, like a virtual machine that is reset to a snapshot.
#[test]
fn a_secondary_keeps_writes_that_a_reset_primary_lacks() {
    let folder = tempfile::tempdir().unwrap();
    let [mut first, second] = Set::new(folder.path()).secondary("second").start();
    let (root, keys) = (first.root.clone(), first.keys.clone());
    let tester = second.token.clone();
    let b = &second.nodes[0];
    let (data, old_data) = (folder.path().join("first-0"), folder.path().join("kept"));
    first.nodes[0].kill();
    copy_folder(&data, &old_data);
    first.restart(0, &keys);
    for n in 0..5 {
        put(&first.nodes[0], &root, &format!("lost{n}"), "lost");
    }
    put(&first.nodes[0], &root, "old", "newer");
    wait_until_equal(&first.nodes[0], b);
    first.nodes[0].kill();
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&old_data, &data).unwrap();
    first.restart(0, &keys);
    wait_for_streaming(b);
    let a = &first.nodes[0];
    wait_until_equal(a, b);
    assert_eq!((read(b, &tester, "lost3"), read(b, &tester, "old").as_deref()), (None, Some("old")));
    check_reported_divergence(a, b, 6);
    let paths: Vec<String> = (0..5).map(|n| format!("shared/lost{n}")).chain(["shared/old".to_owned()]).collect();
    assert_eq!(diverged(b, &tester), paths);

    // Nothing has changed on the primary since, so all writes are handed over.
    let response = b.put_ok(&format!("{DIVERGENCE}/hand-over"), &tester, &json!({"all": true}));
    assert_eq!((&response["data"]["handed_over"], &response["data"]["refused"]), (&json!(6), &json!(0)), "{response}");
    assert_eq!((read(a, &root, "lost3").as_deref(), read(a, &root, "old").as_deref()), (Some("lost"), Some("newer")));
    wait_until("no diverged writes are reported", TIMEOUT, || status(a)["secondaries"][0].get("diverged_writes").is_none());
}

#[test]
fn a_hand_over_keeps_the_key_versions_and_secrets_of_two_abandoned_histories() {
    let folder = tempfile::tempdir().unwrap();
    let [mut first, second] = Set::new(folder.path()).secondary("second").start();
    let (root, keys) = (first.root.clone(), first.keys.clone());
    first.active().put_ok("sys/mounts/transit", &root, &json!({"type": "transit"}));
    first.active().put_ok("transit/keys/app", &root, &json!({}));
    let (data, old_data) = (folder.path().join("first-0"), folder.path().join("kept"));
    let ciphertexts = ["earlier", "later"].map(|history| {
        first.nodes[0].kill();
        copy_folder(&data, &old_data);
        first.restart(0, &keys);
        put(first.active(), &root, "twice", history);
        first.active().put_ok("transit/keys/app/rotate", &root, &json!({}));
        let ciphertext = first.active().put_ok("transit/encrypt/app", &root, &json!({"plaintext": "YQ=="}))["data"]["ciphertext"].take();
        wait_until_equal(first.active(), second.active());
        first.nodes[0].kill();
        fs::remove_dir_all(&data).unwrap();
        fs::rename(&old_data, &data).unwrap();
        first.restart(0, &keys);
        wait_for_streaming(second.active());
        wait_until_equal(first.active(), second.active());
        ciphertext
    });
    let (code, response) = second.active().put(&format!("{DIVERGENCE}/hand-over"), &second.token, &json!({"all": true})).unwrap();
    assert!(code == 400 && response.to_string().contains("1 path(s) have other values from an earlier history"), "{response}");
    for ciphertext in ciphertexts {
        first.active().put_ok("transit/decrypt/app", &root, &json!({"ciphertext": ciphertext}));
    }
    assert_eq!(read(first.active(), &root, "twice").as_deref(), Some("later"));
    assert_eq!(diverged(second.active(), &second.token), ["shared/twice"]);
}

/// Two of three nodes are lost, and the third node lags behind.
#[test]
fn a_secondary_keeps_writes_that_a_recovered_primary_lacks() {
    let folder = tempfile::tempdir().unwrap();
    let (mut first, second) = (Cluster::start(folder.path(), "first", 3), Cluster::start(folder.path(), "second", 1));
    let (root, keys, b) = (first.root.clone(), first.keys.clone(), &second.nodes[0]);
    first.active().put_ok("sys/mounts/shared", &root, &json!({"type": "kv"}));
    add_tester(first.active(), &root);
    replication_put(first.active(), &root, "primary/enable", &json!({}));
    wait_for_role(first.active(), "primary");
    let tester = activate(first.active(), &root, &second, "second");
    wait_until_equal(first.active(), b);

    let active = first.active_index();
    let lagging = (active + 1) % 3;
    first.nodes[lagging].kill();
    for n in 0..8 {
        put(&first.nodes[active], &root, &format!("n{n}"), "acknowledged");
    }
    wait_until_equal(&first.nodes[active], b);
    first.nodes.iter_mut().for_each(Node::kill);
    let config = first.nodes[lagging].config().display().to_string();
    let (code, output) = first.nodes[lagging].coffer(&["operator", "raft", "recover", "-force", &config], &[]);
    assert_eq!(code, 0, "{output}");
    first.restart(lagging, &keys);
    let a = &first.nodes[lagging];
    wait_for_role(a, "primary");
    wait_for_streaming(b);
    wait_until_equal(a, b);
    check_reported_divergence(a, b, 8);
    assert_eq!(diverged(b, &tester), (0..8).map(|n| format!("shared/n{n}")).collect::<Vec<_>>());
}

/// The sites were separated for longer than the WAL retention.
#[test]
fn expired_records_are_counted_and_saved_in_a_snapshot() {
    let folder = tempfile::tempdir().unwrap();
    let [mut first, mut second] = Set::new(folder.path()).secondary("second").start();
    let (root, keys) = (first.root.clone(), first.keys.clone());
    let tester = second.token.clone();
    wait_until_equal(&first.nodes[0], &second.nodes[0]);
    second.nodes[0].kill();
    first.nodes[0].terminate();
    first.nodes[0].configure("storage \"raft\"", "replication {\n  keep = \"2s\"\n  outage_wait = \"1s\"\n}\nstorage \"raft\"");
    first.restart(0, &keys);
    let a = &first.nodes[0];
    let accepts = || a.put("shared/early0", &root, &json!({"v": "early"})).is_some_and(|(code, _)| code == 204);
    wait_until("the primary accepts shared writes after its outage", TIMEOUT, accepts);
    for n in 1..30 {
        put(a, &root, &format!("early{n}"), "early");
    }
    std::thread::sleep(Duration::from_millis(2500));
    for n in 0..4 {
        put(a, &root, &format!("late{n}"), "late");
    }
    wait_until("old records have expired", TIMEOUT, || a.metric("vault_logshipper_buffer_length") == Some(4.0));
    first.nodes[0].kill();

    second.restart(0, &keys);
    let b = &second.nodes[0];
    wait_until("the node serves", TIMEOUT, || b.health() == 200);
    replication_put(b, &tester, "secondary/promote", &json!({}));
    wait_for_role(b, "primary");
    first.restart(0, &keys);
    let (a, root) = (&first.nodes[0], root.as_str());
    wait_until("the cluster reports its diverged writes", TIMEOUT, || status(a)["writes_only_here"] == 34);
    assert_eq!(status(a)["writes_only_here_expired"], 30);
    let check_warning = |response: &Value| {
        let text = response["warnings"].to_string();
        assert!(text.contains("34 shared writes") && text.contains("The records of 30 of them have expired"), "{response}");
    };
    check_warning(&replication_put(a, root, "primary/demote", &json!({"dry_run": true})));
    check_warning(&replication_put(a, root, "primary/demote", &json!({})));
    wait_for_role(a, "secondary");
    assert_eq!(status(a)["writes_only_here"], 34);
    let token = activation_token(b, &tester, "first");
    check_warning(&replication_put(a, root, "secondary/update-primary", &json!({ "token": token, "dry_run": true })));
    check_warning(&replication_put(a, root, "secondary/update-primary", &json!({ "token": token })));
    wait_for_streaming(a);
    wait_until_equal(a, b);
    check_reported_divergence(b, a, 34);
    let history = history(a, root);
    let numbers = ["writes", "writes_set_aside", "writes_in_snapshot", "writes_lost"].map(|name| history[name].as_u64().unwrap());
    assert_eq!(numbers, [34, 4, 30, 0], "{history}");
    assert_eq!(diverged(a, root), (0..4).map(|n| format!("shared/late{n}")).collect::<Vec<_>>());

    // The other writes are in the snapshot that the report names.
    let command = history["snapshot"].as_str().unwrap().split_once("operator raft snapshot restore -force ").unwrap().1;
    let file = command.split_once(". ").unwrap().0;
    let third = Cluster::start(folder.path(), "third", 1);
    let (code, output) =
        third.nodes[0].coffer(&["operator", "raft", "snapshot", "restore", "-force", file], &[("VAULT_TOKEN", &third.root)]);
    assert_eq!(code, 0, "{output}");
    wait_until("the node is sealed", TIMEOUT, || third.nodes[0].health() == 503);
    third.nodes[0].unseal(&keys);
    wait_until("the restored cluster has the writes", TIMEOUT, || read(&third.nodes[0], root, "early7").as_deref() == Some("early"));

    a.put_ok(&format!("{DIVERGENCE}/hand-over"), root, &json!({"all": true}));
    assert_eq!(status(a)["has_divergence"], true, "the snapshot is still reported");
    a.put_ok(&format!("{DIVERGENCE}/discard"), root, &json!({"all": true}));
    wait_until("no diverged writes are reported", TIMEOUT, || status(a).get("has_divergence").is_none());
}

#[test]
fn after_two_promotions_the_fenced_cluster_reports_its_own_writes() {
    let folder = tempfile::tempdir().unwrap();
    let mut first = start_primary(folder.path());
    let mut others = ["second", "third"].map(|name| Cluster::start(folder.path(), name, 1));
    let (root, keys) = (first.root.clone(), first.keys.clone());
    let testers = others.each_ref().map(|other| activate(&first.nodes[0], &root, other, &other.nodes[0].name));
    others.iter().for_each(|other| wait_until_equal(&first.nodes[0], &other.nodes[0]));
    first.nodes[0].kill();
    // A secondary that reaches a promoted cluster follows it, so only one runs at a time.
    others.iter_mut().for_each(|other| other.nodes[0].kill());
    for (other, tester) in others.iter_mut().zip(&testers) {
        other.restart(0, &keys);
        wait_for_role(&other.nodes[0], "secondary");
        replication_put(&other.nodes[0], tester, "secondary/promote", &json!({ "force": true }));
        wait_for_role(&other.nodes[0], "primary");
        for n in 0..10 {
            put(&other.nodes[0], tester, &format!("{}-{n}", other.nodes[0].name), "own");
        }
        other.nodes[0].kill();
    }
    others.iter_mut().for_each(|other| other.restart(0, &keys));
    first.restart(0, &keys);
    let is_fenced = |n: usize| status(&others[n].nodes[0])["fenced_by_generation"].is_u64();
    wait_until("one primary is fenced", TIMEOUT, || is_fenced(0) || is_fenced(1));
    let loser = usize::from(is_fenced(1));
    let (b, c) = (&others[1 - loser].nodes[0], &others[loser].nodes[0]);
    let (of_b, of_c) = (testers[1 - loser].as_str(), testers[loser].as_str());
    wait_until("the cluster reports its own writes", TIMEOUT, || status(c)["writes_only_here"] == 10);
    let response = replication_put(c, of_c, "primary/demote", &json!({"dry_run": true}));
    assert!(response["warnings"].to_string().contains("10 shared writes that its successor lacks"), "{response}");
    assert_eq!(status(&first.nodes[0]).get("writes_only_here"), None, "the first primary has none");

    replication_put(c, of_c, "primary/demote", &json!({}));
    wait_for_role(c, "secondary");
    replication_put(c, of_c, "secondary/update-primary", &json!({ "token": activation_token(b, of_b, "loser") }));
    wait_for_streaming(c);
    wait_until_equal(b, c);
    check_reported_divergence(b, c, 10);
    assert_eq!(diverged(c, of_c).len(), 10);
}

/// An operator discards writes by restoring a backup of the primary. The secondary received them from there, so it discards them too.
#[test]
fn writes_discarded_by_a_restore_are_not_reported_as_diverged() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("early.snap").display().to_string();
    let [first, second] = Set::new(folder.path()).secondary("second").start();
    let (a, b, root) = (&first.nodes[0], &second.nodes[0], first.root.as_str());
    let tester = second.token.clone();
    let run = |node: &Node, args: &[&str], token: &str| {
        let (code, output) = node.coffer(&[&["operator", "raft", "snapshot"], args].concat(), &[("VAULT_TOKEN", token)]);
        assert_eq!(code, 0, "{output}");
    };
    run(a, &["save", &file], root);
    replication_put(a, root, "primary/demote", &json!({}));
    wait_for_role(a, "secondary");
    replication_put(b, &tester, "secondary/promote", &json!({}));
    wait_for_role(b, "primary");
    replication_put(a, root, "secondary/update-primary", &json!({ "token": activation_token(b, &tester, "first") }));
    wait_for_streaming(a);
    put(b, &tester, "discarded", "on purpose");
    wait_until_equal(a, b);
    run(b, &["restore", &file], &tester);
    wait_until("the secondary has restored the same state", TIMEOUT, || a.health() == 200 && read(a, root, "discarded").is_none());
    wait_for_streaming(a);
    wait_until_equal(a, b);
    assert!(diverged(a, root).is_empty());
    assert_eq!(a.get(&format!("{API}/status"), "").unwrap().1["data"].get("has_divergence"), None);
}
