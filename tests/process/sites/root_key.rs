//! The replacement of the root key, with standbys, all kinds of secondaries, auto-unseal, backups and failovers.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::support::dr::promote;
use crate::support::manual::{run_commands, shows};
use crate::support::roles::{TIMEOUT, put, read};
use crate::support::snapshots::snapshot;
use coffer_testkit::cluster::dr::{self, add_dr_secondary};
use coffer_testkit::cluster::performance::{self, API, activate, activation_token, wait_until_equal};
use coffer_testkit::cluster::{Cluster, Node, Set};
use coffer_testkit::wait_until;

const REKEY: &str = "sys/rekey";

fn begin(node: &Node, root: &str, family: &str) -> (u16, Value) {
    let request = json!({ "secret_shares": 1, "secret_threshold": 1, "require_verification": true, "replace_root_key": true });
    node.put(&format!("{family}/init"), root, &request).unwrap()
}

/// Replaces the root key, and the keys of `cluster`. Returns the last response.
fn replace_root_key(cluster: &mut Cluster, family: &str) -> Value {
    let (node, root) = (cluster.active(), &cluster.root);
    let (code, attempt) = begin(node, root, family);
    assert_eq!((code, &attempt["replaces_root_key"]), (200, &json!(true)), "{attempt}");
    let provide = |key: &String| node.put_ok(&format!("{family}/update"), root, &json!({ "key": key, "nonce": attempt["nonce"] }));
    let issued = cluster.keys.iter().map(provide).find(|response| response["complete"] == true).unwrap();
    let key = issued["keys_base64"][0].as_str().unwrap().to_owned();
    let verified = node.put_ok(&format!("{family}/verify"), root, &json!({ "key": key, "nonce": issued["verification_nonce"] }));
    cluster.keys = vec![key];
    verified
}

fn epoch(node: &Node, token: &str) -> u64 {
    node.get("sys/key-status", token).unwrap().1["data"]["root_key_epoch"].as_u64().unwrap_or(0)
}

/// Returns the authorities whose certificates the node accepts on its cluster port.
fn trusted_authorities(node: &Node) -> String {
    let identity: Value = serde_json::from_slice(&fs::read(node.folder().join("node-identity.json")).unwrap()).unwrap();
    identity["ca_pem"].as_str().unwrap().to_owned()
}

fn seal_count(node: &Node) -> usize {
    fs::read_to_string(node.log_path()).unwrap().matches("must be unsealed again").count()
}

fn start_with_static_seal(folder: &Path, name: &str, size: usize) -> Cluster {
    let file = folder.join(format!("{name}.key"));
    fs::write(&file, [name.as_bytes()[0]; 32]).unwrap();
    let seal = format!("seal \"static\" {{\n  current_key_id = \"one\"\n  current_key = \"file://{}\"\n}}", file.display());
    Cluster::start_with(folder, name, size, |node| node.configure("storage \"raft\" {", &format!("{seal}\nstorage \"raft\" {{")))
}

#[track_caller]
fn wait_for_value(node: &Node, token: &str, name: &str) {
    wait_until(&format!("{} has {name}", node.name), TIMEOUT, || read(node, token, name).as_deref() == Some(name));
}

#[test]
fn a_rekey_from_the_command_line_replaces_the_root_key_or_warns() {
    let folder = tempfile::tempdir().unwrap();
    let mut primary = performance::start_primary(folder.path());
    let mut secondary = Cluster::start(folder.path(), "secondary", 1);
    let root = primary.root.clone();
    let tester = activate(primary.active(), &root, &secondary, "secondary");
    let batch = primary.active().put_ok("auth/token/create", &root, &json!({ "type": "batch", "policies": ["default"] }));
    let batch = batch["auth"]["client_token"].as_str().unwrap();
    let rekey = |cluster: &mut Cluster, flags: &[&str]| {
        let root = cluster.root.clone();
        let run = |args: &[&str]| cluster.active().coffer(&[&["operator", "rekey"], args].concat(), &[("VAULT_TOKEN", &root)]).1;
        run(&[&["-init", "-key-shares=1", "-key-threshold=1"], flags].concat());
        let output = cluster.keys.iter().map(|key| run(&[key])).find(|output| output.contains("Key 1: ")).unwrap();
        cluster.keys = Vec::from_iter(output.lines().filter_map(|line| line.strip_prefix("Key 1: ")).map(str::to_owned));
        (output.contains("The root key was kept"), epoch(cluster.active(), &root))
    };
    assert_eq!(rekey(&mut primary, &[]), (false, 1));
    wait_until("the secondary has the key", TIMEOUT, || epoch(secondary.active(), &tester) == 1);
    assert_eq!(rekey(&mut primary, &["-replace-root-key=false"]), (false, 1));
    assert_eq!(rekey(&mut primary, &[]), (false, 2));
    assert_eq!(primary.active().get("auth/token/lookup-self", batch).unwrap().0, 200);

    replace_root_key(&mut primary, REKEY);
    assert_eq!(primary.active().get("auth/token/lookup-self", batch).unwrap().0, 403);
    secondary.nodes[0].kill();
    assert_eq!(rekey(&mut primary, &[]), (false, 4));

    let mut cluster = Cluster::start(folder.path(), "three", 3);
    let standby = cluster.nodes.iter().position(|node| node.address != cluster.active().address).unwrap();
    cluster.nodes[standby].kill();
    assert_eq!(rekey(&mut cluster, &[]), (true, 0));
}

#[test]
fn an_earlier_backup_restores_under_the_new_keys_and_the_old_keys_open_no_later_one() {
    let folder = tempfile::tempdir().unwrap();
    let mut primary = performance::start_primary(folder.path());
    let secondary = Cluster::start(folder.path(), "secondary", 1);
    let root = primary.root.clone();
    let tester = activate(primary.active(), &root, &secondary, "secondary");
    let [before, after] = ["before.snap", "after.snap"].map(|name| folder.path().join(name).display().to_string());
    put(primary.active(), &root, "before", "before");
    let batch = primary.active().put_ok("auth/token/create", &root, &json!({ "type": "batch", "policies": ["default"] }));
    let batch = batch["auth"]["client_token"].as_str().unwrap();
    snapshot(primary.active(), &root, &["save", &before], 0);
    // This cluster has what a stolen site has: the old root key.
    let mut thief = Cluster::start(folder.path(), "thief", 1);
    snapshot(&thief.nodes[0], &thief.root, &["restore", "-force", &before], 0);
    thief.nodes[0].kill();
    thief.restart(0, &primary.keys);
    wait_for_value(&thief.nodes[0], &root, "before");

    replace_root_key(&mut primary, REKEY);
    let node = primary.active();
    let rejects_batch_token = || node.get("auth/token/lookup-self", batch).is_some_and(|(code, _)| code == 403);
    assert!(rejects_batch_token(), "the key of batch tokens is replaced before the response");
    put(node, &root, "after", "after");
    snapshot(node, &root, &["save", &after], 0);
    assert!(snapshot(&thief.nodes[0], &root, &["restore", &after], 2).contains("different set of unseal keys"));
    snapshot(node, &root, &["verify", &before], 0);

    let restored = snapshot(node, &root, &["restore", &before], 0);
    assert!(shows(&restored, "The present root key and unseal keys stay valid"), "{restored}");
    wait_until("the secondary has the backup", TIMEOUT, || read(&secondary.nodes[0], &tester, "after").is_none());
    wait_until("the restored key of batch tokens is replaced", TIMEOUT, rejects_batch_token);
    wait_until_equal(node, &secondary.nodes[0]);
    let keys = primary.keys.clone();
    for mut cluster in [primary, secondary] {
        cluster.nodes[0].kill();
        cluster.restart(0, &keys);
        wait_for_value(&cluster.nodes[0], &performance::wait_for_login(&cluster.nodes[0]), "before");
    }
}

#[test]
fn a_secondary_that_was_away_or_revoked_keeps_its_data_and_fetches_the_keys() {
    let folder = tempfile::tempdir().unwrap();
    let mut primary = performance::start_primary(folder.path());
    let (mut away, revoked) = (start_with_static_seal(folder.path(), "away", 1), Cluster::start(folder.path(), "revoked", 1));
    let root = primary.root.clone();
    let away_token = activate(primary.active(), &root, &away, "away");
    let revoked_token = activate(primary.active(), &root, &revoked, "revoked");
    primary.active().put_ok(&format!("{API}/primary/revoke-secondary"), &root, &json!({ "id": "revoked" }));
    away.nodes[0].kill();
    let verified = replace_root_key(&mut primary, REKEY);
    assert!(verified["warnings"].to_string().contains("away"), "{verified}");
    replace_root_key(&mut primary, REKEY);
    assert_eq!(epoch(primary.active(), &root), 2);
    put(primary.active(), &root, "after", "after");

    // Its local token proves that a site has kept its data.
    for _ in 0..2 {
        away.restart(0, &[]);
        wait_for_value(&away.nodes[0], &away_token, "after");
        away.nodes[0].kill();
    }
    let token = activation_token(primary.active(), &root, "revoked");
    revoked.nodes[0].put_ok(&format!("{API}/secondary/update-primary"), &revoked_token, &json!({ "token": token }));
    wait_for_value(&revoked.nodes[0], &revoked_token, "after");
    assert_eq!(seal_count(&away.nodes[0]) + seal_count(&revoked.nodes[0]), 0);
}

#[test]
fn a_cluster_with_auto_unseal_returns_to_its_set_after_a_new_root_key() {
    let folder = tempfile::tempdir().unwrap();
    let mut primary = performance::start_primary(folder.path());
    let mut site = start_with_static_seal(folder.path(), "site", 1);
    let root = primary.root.clone();
    site.root = activate(primary.active(), &root, &site, "site");
    site.active().put_ok(&format!("{API}/secondary/disable"), &site.root, &json!({}));
    primary.active().put_ok(&format!("{API}/primary/revoke-secondary"), &root, &json!({ "id": "site" }));
    replace_root_key(&mut primary, REKEY);
    put(primary.active(), &root, "after", "after");

    let token = activate(primary.active(), &root, &site, "site");
    site.nodes[0].kill();
    site.restart(0, &[]);
    wait_for_value(&site.nodes[0], &token, "after");
}

#[test]
fn a_primary_returns_to_the_keys_of_a_successor_that_lacks_the_replacement() {
    let folder = tempfile::tempdir().unwrap();
    let mut first = performance::start_primary(folder.path());
    let mut second = Cluster::start(folder.path(), "second", 1);
    let (root, old_keys) = (first.root.clone(), first.keys.clone());
    let tester = activate(first.active(), &root, &second, "second");
    wait_until_equal(first.active(), &second.nodes[0]);
    second.nodes[0].kill();
    replace_root_key(&mut first, REKEY);
    first.active().put_ok("cubbyhole/local", &root, &json!({ "v": "kept" }));
    first.nodes[0].kill();

    second.restart(0, &old_keys);
    second.nodes[0].put_ok(&format!("{API}/secondary/promote"), &tester, &json!({ "force": true }));
    performance::wait_for_role(&second.nodes[0], "primary");
    put(&second.nodes[0], &tester, "after", "after");
    let new_keys = first.keys.clone();
    first.restart(0, &new_keys);
    let node = &first.nodes[0];
    wait_until("the former primary is fenced", TIMEOUT, || !performance::status(node)["fenced_by_generation"].is_null());
    node.put_ok(&format!("{API}/primary/demote"), &root, &json!({}));
    let token = activation_token(&second.nodes[0], &tester, "first");
    node.put_ok(&format!("{API}/secondary/update-primary"), &root, &json!({ "token": token }));
    wait_for_value(node, &root, "after");
    first.nodes[0].kill();
    first.restart(0, &old_keys);
    assert_eq!(first.nodes[0].get("cubbyhole/local", &root).unwrap().1["data"]["v"], "kept");
}

#[test]
fn no_root_key_is_replaced_while_a_stolen_site_may_have_the_certificate_of_a_member() {
    let folder = tempfile::tempdir().unwrap();
    let [mut primary, _stolen, mut away, filtered] =
        Set::new(folder.path()).secondary("stolen").secondary("away").filtered("filtered", "other/").start();
    let (root, keys) = (primary.root.clone(), primary.keys.clone());
    let node = primary.active();
    let report = |id: &str| node.put(&format!("{API}/primary/compromised"), &root, &json!({ "id": id })).unwrap();
    assert!(report("stolen").1.to_string().contains("revoke it first"));
    assert!(report("typo").1.to_string().contains("has revoked no site"));
    let nodes = json!({ "addresses": "node.example.com", "add_nodes": true });
    let invitation = away.nodes[0].put_ok("sys/sites/invitations/away", &away.token, &nodes)["data"].take();
    let claim = json!({ "set": invitation["set"], "secret": invitation["secret"], "address": "node.example.com", "claim": "c" });
    let redeem = |site: &Node| site.put("sys/sites/redeem/away", "", &claim).unwrap().1.to_string();
    assert!(redeem(&away.nodes[0]).contains("api_addresses"));
    away.nodes[0].kill();
    node.put_ok(&format!("{API}/primary/revoke-secondary"), &root, &json!({ "id": "stolen" }));
    let members = report("stolen").1["data"]["members"].clone();
    assert_eq!((&members["away"]["exposed"], &members["filtered"]["exposed"]), (&json!(true), &json!(false)), "{members}");
    assert_eq!(members["filtered"]["fingerprint"], performance::status(&filtered.nodes[0])["site_fingerprint"]);
    let challenge = |node: &Node| node.put("sys/storage/raft/bootstrap/challenge", "", &json!({ "server_id": "new" })).unwrap();
    for site in [node, &filtered.nodes[0]] {
        wait_until("the site admits no node", TIMEOUT, || challenge(site).1.to_string().contains("no node can join"));
    }
    for (path, request) in [
        (&*format!("{API}/primary/secondary-token"), json!({ "id": "new" })),
        ("sys/sites/invitations/new", json!({ "addresses": "new.example.com" })),
    ] {
        let (code, refusal) = node.put(path, &root, &request).unwrap();
        assert!(code == 400 && refusal.to_string().contains("a stolen site has the root key"), "{path}: {code} {refusal}");
    }
    let (code, refusal) = begin(node, &root, REKEY);
    assert!(code == 503 && refusal.to_string().contains(r#"the certificate of \"away\""#), "{code} {refusal}");
    let unverified = node.put("sys/rekey/init", &root, &json!({ "secret_shares": 1, "secret_threshold": 1 })).unwrap();
    assert!(unverified.1.to_string().contains("requires verification"), "{unverified:?}");

    away.restart(0, &keys);
    performance::wait_for_streaming(&away.nodes[0]);
    assert_eq!(report("stolen").1["data"]["members"]["away"]["exposed"], false);
    wait_until("the invitation is revoked", TIMEOUT, || redeem(&away.nodes[0]).contains("was revoked"));
    replace_root_key(&mut primary, REKEY);
    put(primary.active(), &root, "after", "after");
    for site in [&away, &filtered] {
        wait_for_value(&site.nodes[0], &site.token, "after");
        assert_eq!(challenge(&site.nodes[0]).0, 200);
    }
    assert!(redeem(&away.nodes[0]).contains("was revoked"));
    assert_eq!(primary.active().get(&format!("{API}/primary/compromised"), &root).unwrap().1["data"]["root_key_exposed"], false);
}

#[test]
fn a_stolen_dr_secondary_is_shut_out_with_the_site_that_it_copies() {
    let folder = tempfile::tempdir().unwrap();
    let [mut primary, mut copied, other] = Set::new(folder.path()).secondary("copied").secondary("other").start();
    let (root, old_keys) = (primary.root.clone(), primary.keys.clone());
    let thief = Cluster::start(folder.path(), "copy", 1);
    add_dr_secondary(copied.active(), &copied.token, &thief, "copy");
    let commands = r#"
        coffer site remove -compromised -force copy    # → has the certificate authority of "copied"
        coffer site remove -compromised copied"#;
    run_commands(folder.path(), &primary, commands);
    copied.nodes[0].kill();
    replace_root_key(&mut primary, REKEY);
    put(primary.active(), &root, "after", "after");
    wait_for_value(&other.nodes[0], &other.token, "after");

    let stolen = &thief.nodes[0];
    promote(stolen, &old_keys);
    wait_until("the copy is rejected", TIMEOUT, || performance::status(stolen).to_string().contains("was revoked"));
    assert_eq!(read(stolen, &copied.token, "old").as_deref(), Some("old"));
    assert_eq!(read(stolen, &copied.token, "after"), None);
    assert_eq!(primary.active().get("shared/after", &copied.token).unwrap().0, 403);

    let replacement = Cluster::start(folder.path(), "replacement", 1);
    let token = activate(primary.active(), &root, &replacement, "copied");
    wait_for_value(&replacement.nodes[0], &token, "after");
    assert_eq!(read(stolen, &copied.token, "after"), None);
}

#[test]
fn a_cluster_that_is_restored_on_new_machines_has_another_authority_than_its_stolen_dr_secondary() {
    let folder = tempfile::tempdir().unwrap();
    let [mut first, _thief] = Set::new(folder.path()).dr_secondary("copy").start();
    let root = first.root.clone();
    let backup = folder.path().join("backup.snap").display().to_string();
    snapshot(first.active(), &root, &["save", &backup], 0);
    let stolen_authority = trusted_authorities(&first.nodes[0]);
    first.nodes[0].kill();

    let mut restored = Cluster::start(folder.path(), "restored", 1);
    snapshot(&restored.nodes[0], &restored.root, &["restore", "-force", &backup], 0);
    restored.nodes[0].kill();
    restored.restart(0, &first.keys);
    wait_for_value(&restored.nodes[0], &root, "old");
    (restored.root, restored.keys) = (root.clone(), first.keys.clone());
    replace_root_key(&mut restored, REKEY);
    assert_eq!(epoch(restored.active(), &root), 1);
    let (code, output) = restored.active().coffer(&["operator", "raft", "snapshot", "verify", &backup], &[("VAULT_TOKEN", &root)]);
    assert!(code == 0 && output.contains("the root key of epoch 0, which was replaced"), "{output}");
    assert!(!trusted_authorities(&restored.nodes[0]).contains(&stolen_authority));
    assert_eq!(dr::status(&restored.nodes[0])["mode"], "disabled");
}

mod heavy {
    use super::*;

    #[test]
    fn all_nodes_stay_unsealed_and_unseal_themselves_afterwards() {
        let folder = tempfile::tempdir().unwrap();
        let mut primary = start_with_static_seal(folder.path(), "primary", 2);
        let secondary = Cluster::start(folder.path(), "secondary", 2);
        let mut copy = start_with_static_seal(folder.path(), "copy", 2);
        let root = primary.root.clone();
        primary.active().put_ok("sys/mounts/shared", &root, &json!({ "type": "kv" }));
        put(primary.active(), &root, "before", "before");
        performance::enable_primary(&primary, &json!({}));
        let tester = activate(primary.active(), &root, &secondary, "secondary");
        add_dr_secondary(secondary.active(), &tester, &copy, "copy");
        assert!(begin(primary.active(), &root, REKEY).1.to_string().contains("-target=recovery"));

        secondary.nodes.iter().for_each(|node| wait_for_value(node, &tester, "before"));
        std::thread::scope(|scope| {
            let rekey = scope.spawn(|| {
                replace_root_key(&mut primary, "sys/rekey-recovery-key");
                put(primary.active(), &root, "after", "after");
                secondary.nodes.iter().for_each(|node| wait_for_value(node, &tester, "after"));
            });
            while !rekey.is_finished() {
                secondary.nodes.iter().for_each(|node| assert_eq!(read(node, &tester, "before").as_deref(), Some("before")));
            }
        });
        copy.nodes.iter().for_each(|node| dr::wait_until_equal(secondary.active(), node));
        let nodes = primary.nodes.iter().chain(&secondary.nodes).chain(&copy.nodes);
        assert_eq!(nodes.map(seal_count).sum::<usize>(), 0);
        assert!(copy.nodes.iter().all(|node| !fs::read_to_string(node.log_path()).unwrap().contains("filled again")));

        for cluster in [&mut primary, &mut copy] {
            cluster.nodes.iter_mut().for_each(Node::kill);
            cluster.nodes.iter_mut().for_each(Node::start);
        }
        primary.nodes.iter().for_each(|node| wait_for_value(node, &root, "after"));
        wait_until("the copy unseals itself", TIMEOUT, || copy.nodes.iter().all(|node| node.health() == 472));
    }
}
