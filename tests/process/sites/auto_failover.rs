//! Automatic failover between three sites, and between two with a witness. On a busy machine, a set may also fail over between the steps.

use std::fs;

use serde_json::{Value, json};

use crate::support::auto_failover::{start_witness, wait_until_ready};
use crate::support::follow::blocks;
use crate::support::manual::run_commands;
use crate::support::roles::TIMEOUT;
use crate::support::switchover::wait_until_healthy;
use crate::support::sync_replication::{CONFIG, check, put_eventually};
use coffer_testkit::cluster::dr::DR;
use coffer_testkit::cluster::performance::{API, activate, enable_primary, start_primary, status};
use coffer_testkit::cluster::{Cluster, Set, dr};
use coffer_testkit::wait_until;

#[test]
fn a_dr_secondary_takes_over_with_the_vote_of_a_witness() {
    let folder = tempfile::tempdir().unwrap();
    let (mut first, copy) = (Cluster::start(folder.path(), "first", 1), Cluster::start(folder.path(), "copy", 1));
    let (a, b, root, keys) = (&first.nodes[0], &copy.nodes[0], first.root.clone(), first.keys.clone());
    a.put_ok("sys/mounts/shared", &root, &json!({"type": "kv"}));
    dr::add_dr_secondary(a, &root, &copy, "copy");
    wait_until_healthy(a, &root, "dr", 2);
    check(a.put(CONFIG, &root, &json!({"auto_failover": true})), 400, "needs 3 voters");
    check(a.put(CONFIG, &root, &json!({"auto_failover": true, "witness": "127.0.0.1:1"})), 400, "join-token");
    let (mut witness, join_token) = start_witness(folder.path(), |_| {});
    put_eventually(a, &root, CONFIG, &json!({"auto_failover": true, "durability": "sync", "witness": join_token}));
    run_commands(&witness.folder(), &first, &blocks("Two sites and a witness", "sh").concat());
    witness.kill();
    witness.spawn_as("witness");
    wait_until_ready(b, dr::status);

    let create = || put_eventually(a, &root, "auth/token/create", &json!({}))["auth"]["client_token"].as_str().unwrap().to_owned();
    let (valid, revoked) = (create(), create());
    put_eventually(a, &root, "auth/token/revoke", &json!({ "token": revoked }));
    wait_until_ready(a, dr::status);
    first.nodes[0].kill();
    put_eventually(b, &valid, "shared/after", &json!({"v": "the failover"}));
    check(b.get("shared/after", &revoked), 403, "permission denied");

    first.nodes[0].start();
    first.nodes[0].unseal(&keys);
    wait_until_ready(b, dr::status);
    assert_eq!(dr::status(&first.nodes[0])["mode"], "secondary");
    check(b.put(&format!("{DR}/primary/disable"), &root, &json!({})), 400, "set auto_failover=false");
    let mut record: Value = serde_json::from_slice(&fs::read(witness.folder().join("witness.json")).unwrap()).unwrap();
    let received = json!([record["config"].take(), record["stored"].take()]).to_string();
    assert!(received.contains("CERTIFICATE") && !received.contains("PRIVATE KEY"));
}

#[test]
fn a_site_without_a_quorum_waits_for_its_operator() {
    let folder = tempfile::tempdir().unwrap();
    let (mut first, mut second) = (start_primary(folder.path()), Cluster::start(folder.path(), "second", 1));
    let (root, keys, secret) = (first.root.clone(), first.keys.clone(), json!({"v": "1"}));
    let at_b = activate(&first.nodes[0], &root, &second, "second");
    wait_until_healthy(&first.nodes[0], &root, "performance", 2);
    let (mut witness, join_token) = start_witness(folder.path(), |_| {});
    let response = put_eventually(&first.nodes[0], &root, CONFIG, &json!({"auto_failover": true, "witness": join_token}));
    assert!(response["warnings"].to_string().contains("can lose the writes of the last 15s"), "{response}");
    check(first.nodes[0].put(CONFIG, &root, &json!({"mount_durability": "shared/=sync-strict"})), 400, "set durability=sync");
    let strict = [("X-Vault-Token", root.as_str()), ("X-Coffer-Durability", "sync-strict")];
    check(first.nodes[0].call_with("PUT", "shared/strict", &strict, Some(&secret)), 200, "can elect a site that lacks this write");
    wait_until_ready(&second.nodes[0], status);

    witness.kill();
    second.nodes[0].kill();
    let a = &first.nodes[0];
    wait_until("the lease has expired", TIMEOUT, || status(a)["state_reason"].to_string().contains("no lease"));
    check(a.put("shared/refused", &root, &secret), 503, "set auto_failover=false");
    check(a.get("shared/old", &root), 200, "old");

    first.nodes[0].kill();
    second.restart(0, &keys);
    let b = &second.nodes[0];
    put_eventually(b, &at_b, &format!("{API}/secondary/promote"), &json!({}));
    put_eventually(b, &at_b, "shared/accepted", &secret);
    check(b.put(CONFIG, &at_b, &json!({"auto_failover": false})), 200, "has not confirmed this");
}

#[test]
fn five_voters_survive_two_losses() {
    let folder = tempfile::tempdir().unwrap();
    let mut sites: [Cluster; 4] = Set::new(folder.path()).secondary("second").secondary("third").secondary("fourth").start();
    let (_witness, join_token) = start_witness(folder.path(), |_| {});
    let settings = json!({"auto_failover": true, "durability": "sync-strict", "witness": join_token});
    wait_until_healthy(&sites[0].nodes[0], &sites[0].token, "performance", 4);
    put_eventually(&sites[0].nodes[0], &sites[0].token, CONFIG, &settings);
    sites.iter().for_each(|site| wait_until_ready(&site.nodes[0], status));

    sites[3].nodes[0].kill();
    let is_lost = |voter: &Value| voter["id"] == "fourth" && voter["reachable"] == false && voter["candidate"] == false;
    wait_until("the set is ready without the fourth site", TIMEOUT, || {
        let group = &status(&sites[1].nodes[0])["auto_failover"];
        group["ready"] == true && group["voters"].as_array().unwrap().iter().any(is_lost)
    });
    put_eventually(&sites[0].nodes[0], &sites[0].token, "shared/before", &json!({"v": "acknowledged"}));
    sites[0].nodes[0].kill();
    put_eventually(&sites[1].nodes[0], &sites[1].token, "shared/after", &json!({"v": "two losses"}));
    check(sites[1].nodes[0].get("shared/before", &sites[1].token), 200, "acknowledged");
}

#[test]
fn a_set_reports_that_it_has_too_few_sites() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second, _copy] = Set::new(folder.path()).secondary("second").dr_secondary("copy").start();
    let primary = &first.nodes[0];
    put_eventually(primary, &first.root, CONFIG, &json!({"auto_failover": true, "durability": "sync-strict", "failover_timeout": "20s"}));
    for site in [&first, &second] {
        let reason = || status(&site.nodes[0])["auto_failover"]["reason"].to_string();
        wait_until("the status has the reason", TIMEOUT, || reason().contains("two secondaries of each type"));
    }
    put_eventually(primary, &first.root, CONFIG, &json!({"durability": "async"}));
    wait_until_ready(primary, status);
    for dry_run in [true, false] {
        let revocation = json!({"id": "second", "dry_run": dry_run});
        check(primary.put(&format!("{API}/primary/revoke-secondary"), &first.root, &revocation), 200, "this set has 2 left");
    }
}

#[test]
fn the_voter_of_a_successor_runs_through_its_promotion() {
    let folder = tempfile::tempdir().unwrap();
    let [mut first, second] = Set::new(folder.path()).secondary("second").start();
    let (_witness, join_token) = start_witness(folder.path(), |_| {});
    put_eventually(&first.nodes[0], &first.root, CONFIG, &json!({"auto_failover": true, "witness": join_token}));
    let successor = &second.nodes[0];
    wait_until_ready(successor, status);
    first.nodes[0].kill();
    put_eventually(successor, &second.token, "shared/after", &json!({"v": "the failover"}));
    let log = fs::read_to_string(successor.log_path()).unwrap();
    let (before, after) = log.split_once("has elected this cluster").unwrap();
    assert!(before.contains("started the voter"), "{before}");
    assert!(!after.contains("started the voter"), "{after}");
}

#[test]
fn standbys_warn_while_their_primary_has_no_lease() {
    let folder = tempfile::tempdir().unwrap();
    let first = Cluster::start(folder.path(), "first", 2);
    let mut second = Cluster::start(folder.path(), "second", 1);
    let root = &first.root;
    first.active().put_ok("sys/namespaces/team", root, &json!({}));
    first.active().put_ok("team/sys/mounts/kv", root, &json!({"type": "kv"}));
    first.active().put_ok("team/kv/app", root, &json!({"v": "1"}));
    enable_primary(&first, &json!({}));
    activate(first.active(), root, &second, "second");
    let (mut witness, join_token) = start_witness(folder.path(), |_| {});
    put_eventually(first.active(), root, CONFIG, &json!({"auto_failover": true, "witness": join_token}));
    wait_until_ready(first.active(), status);

    let warns = || match first.standby().get("team/kv/app", root) {
        Some((200, response)) => Some(response["warnings"].to_string().contains("no lease")),
        _ => None,
    };
    second.nodes[0].kill();
    witness.kill();
    wait_until("the standby warns", TIMEOUT, || warns() == Some(true));
    witness.spawn_as("witness");
    wait_until("the standby no longer warns", TIMEOUT, || warns() == Some(false));
}

mod alone {
    use super::*;

    #[test]
    fn the_target_of_a_switchover_has_its_lease_for_the_first_request() {
        let folder = tempfile::tempdir().unwrap();
        let sites: [Cluster; 3] = Set::new(folder.path()).secondary("second").secondary("third").start();
        let (first, root) = (sites[0].active(), &sites[0].root);
        wait_until_healthy(first, root, "performance", 3);
        put_eventually(first, root, "shared/x", &json!({"v": 1}));
        // With this timeout, an election in the group would take ten seconds or more.
        put_eventually(first, root, CONFIG, &json!({"auto_failover": true, "durability": "sync", "failover_timeout": "60s"}));
        for (id, site) in [("second", &sites[1]), ("third", &sites[2]), ("second", &sites[1])] {
            sites.iter().for_each(|site| wait_until_ready(&site.nodes[0], status));
            put_eventually(first, root, &format!("{API}/switchover"), &json!({"to": id}));
            let response = site.nodes[0].must("GET", "shared/x", &site.token, &Value::Null).unwrap();
            assert!(response["warnings"].is_null(), "{response}");
            site.nodes[0].put_ok("shared/x", &site.token, &json!({"v": id}));
        }
    }
}
