//! Automatic failover of a primary that still runs: its disks are rolled back, its audit devices fail, or it reaches no other site.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use nix::sys::signal::Signal;
use serde_json::json;

use crate::support::failing_primary::{enable_auto_failover, is_primary, start_sites};
use crate::support::roles::TIMEOUT;
use crate::support::switchover::wait_until_healthy;
use crate::support::sync_replication::{CONFIG, check, put_eventually};
use coffer_testkit::cluster::performance::status;
use coffer_testkit::cluster::{Cluster, Node, Set};
use coffer_testkit::wait_until;

fn copy_data(node: &Node, to: &Path) {
    node.signal(Signal::SIGSTOP);
    let copied = Command::new("cp").arg("-a").arg(node.folder()).arg(to).status();
    node.signal(Signal::SIGCONT);
    assert!(copied.unwrap().success());
}

#[test]
fn a_primary_whose_disk_is_rolled_back_is_replaced_without_a_loss() {
    let folder = tempfile::tempdir().unwrap();
    let sites = start_sites(folder.path());
    let copy = folder.path().join("copy");
    copy_data(&sites[0].nodes[0], &copy);
    roll_back(sites, &copy).iter().for_each(check_secrets);
}

#[test]
fn a_primary_that_is_rolled_back_to_before_the_group_is_replaced_without_a_loss() {
    let folder = tempfile::tempdir().unwrap();
    let sites: [Cluster; 3] = Set::new(folder.path()).secondary("second").secondary("third").start();
    wait_until_healthy(&sites[0].nodes[0], &sites[0].root, "performance", 3);
    put_eventually(&sites[0].nodes[0], &sites[0].root, CONFIG, &json!({"durability": "sync-strict"}));
    let copy = folder.path().join("copy");
    copy_data(&sites[0].nodes[0], &copy);
    enable_auto_failover(&sites);
    let [first, second, third] = roll_back(sites, &copy);
    check_secrets(&second);
    check_secrets(&third);
    wait_until("the former primary is fenced", TIMEOUT, || status(&first.nodes[0])["fenced_by_generation"].is_u64());
}

#[test]
fn a_primary_remembers_its_rollback_after_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let [mut first, second, third] = start_sites(folder.path());
    // The second site can't take over alone.
    drop(third);
    let copy = folder.path().join("copy");
    copy_data(&first.nodes[0], &copy);
    [first] = roll_back([first], &copy);
    let has_withdrawn = |site: &Cluster| status(&site.nodes[0])["state_reason"].to_string().contains("has lost writes");
    wait_until("the primary has left the group", TIMEOUT, || has_withdrawn(&first));

    drop(second);
    first.nodes[0].kill();
    first.restart(0, &first.keys.clone());
    wait_until("the primary stays out of the group", TIMEOUT, || has_withdrawn(&first));
}

/// Writes secrets, and restarts the first site from `copy`.
fn roll_back<const N: usize>(mut sites: [Cluster; N], copy: &Path) -> [Cluster; N] {
    let first = &mut sites[0];
    for n in 0..10 {
        put_eventually(&first.nodes[0], &first.root, &format!("shared/n{n}"), &json!({"v": "acknowledged"}));
    }

    first.nodes[0].kill();
    fs::remove_dir_all(first.nodes[0].folder()).unwrap();
    fs::rename(copy, first.nodes[0].folder()).unwrap();
    first.restart(0, &first.keys.clone());
    sites
}

fn check_secrets(site: &Cluster) {
    put_eventually(&site.nodes[0], &site.token, "shared/later", &json!({"v": "later"}));
    for n in 0..10 {
        check(site.nodes[0].get(&format!("shared/n{n}"), &site.token), 200, "acknowledged");
    }
}

#[test]
fn a_primary_that_is_cut_off_warns_rekeys_nothing_and_closes_after_max_staleness() {
    let folder = tempfile::tempdir().unwrap();
    let sites = start_sites(folder.path());
    put_eventually(&sites[0].nodes[0], &sites[0].root, CONFIG, &json!({"max_staleness": "1h"}));
    let primary = sites.iter().find(|site| is_primary(site)).unwrap();
    let (node, token) = (&primary.nodes[0], &primary.token);
    let signal_others = |signal| sites.iter().filter(|site| site.nodes[0].port != node.port).for_each(|site| site.nodes[0].signal(signal));

    let is_ready_primary = |site: &Cluster| site.nodes[0].get("sys/ready/primary", "").unwrap().0 == 200;
    wait_until("only the primary passes its probe", TIMEOUT, || sites.iter().all(|site| is_ready_primary(site) == is_primary(site)));
    signal_others(Signal::SIGSTOP);
    wait_until("reads warn", TIMEOUT, || node.get("shared/old", token).unwrap().1["warnings"].to_string().contains("may be outdated"));
    assert_eq!(node.health(), 200);
    assert!(!is_ready_primary(primary));

    let nonce = node.put_ok("sys/rekey/init", token, &json!({"secret_shares": 1, "secret_threshold": 1}))["nonce"].clone();
    node.put_ok("sys/rekey/update", token, &json!({"key": sites[0].keys[0], "nonce": nonce}));
    check(node.put("sys/rekey/update", token, &json!({"key": sites[0].keys[1], "nonce": nonce})), 503, "the write was refused");

    node.put_ok(CONFIG, token, &json!({"max_staleness": "3s"}));
    wait_until("the node is not ready", TIMEOUT, || node.health() == 472);
    check(node.get("shared/old", token), 503, "last had the lease");

    signal_others(Signal::SIGCONT);
    wait_until("the node serves again", TIMEOUT, || node.get("shared/old", token).unwrap().0 == 200);
}

#[test]
fn a_primary_whose_audit_devices_fail_is_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let sites = start_sites(folder.path());
    let (primary, others): (Vec<_>, Vec<_>) = sites.iter().partition(|site| is_primary(site));
    let node = &primary[0].nodes[0];
    put_eventually(node, &primary[0].token, "shared/app", &json!({"v": "acknowledged"}));
    let collector = TcpListener::bind("127.0.0.1:0").unwrap();
    let device = json!({"type": "socket", "local": true, "options": {"address": collector.local_addr().unwrap()}});
    put_eventually(node, &primary[0].token, "sys/audit/socket", &device);

    drop(collector);
    wait_until("requests fail", TIMEOUT, || node.get("shared/app", &primary[0].token).unwrap().0 == 500);
    wait_until("another site takes over", TIMEOUT, || others.iter().any(|site| is_primary(site)));
    put_eventually(&others[0].nodes[0], &others[0].token, "shared/later", &json!({"v": "later"}));
    check(others[0].nodes[0].get("shared/app", &others[0].token), 200, "acknowledged");
}
