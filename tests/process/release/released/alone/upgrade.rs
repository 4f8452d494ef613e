//! Rolling upgrade from a released build while automatic failover is on.

use serde_json::json;

use crate::support::TIMEOUT;
use crate::support::auto_failover::start_witness;
use crate::support::follow::{by_role, follow};
use crate::support::load::{Load, check_all};
use crate::support::operations::{list_nodes, protect, restart_all, start_sites, wait_for_findings};
use crate::support::pair::{Pair, start_pair_with};
use crate::support::switchover::replication;
use crate::support::sync_replication::{CONFIG, put_eventually};
use crate::support::upgrade::released;
use coffer_testkit::cluster::performance::status;
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

#[test]
fn two_sites_and_a_witness_are_upgraded_without_a_failover() {
    let released = released();
    let use_release = |node: &mut Node| node.program.clone_from(&released);
    let folder = tempfile::tempdir().unwrap();
    let (mut witness, join_token) = start_witness(folder.path(), use_release);
    let pair = start_pair_with(3, use_release);
    let Pair { primary, secondary, tester, .. } = pair;
    let (keys, operators) = (primary.keys.clone(), [primary.root.clone(), tester]);
    primary.active().put_ok("sys/mounts/shared", &primary.root, &json!({"type": "kv"}));
    put_eventually(primary.active(), &primary.root, CONFIG, &json!({"auto_failover": true, "durability": "sync", "witness": join_token}));
    let wait_for_voters = |primary: &Cluster| {
        wait_until("all voters are ready", TIMEOUT, || {
            let (_, topology) = replication(primary.active(), &primary.root, &["topology"]);
            topology.contains("Automatic failover: ready") && !topology.contains("unreachable")
        });
    };
    wait_for_voters(&primary);
    let load = Load::start("upgrade", &primary, &primary.root);

    witness.terminate();
    witness.program = env!("CARGO_BIN_EXE_coffer").into();
    witness.spawn_as("witness");
    let mut clusters = vec![primary, secondary];
    for at in [1, 0] {
        wait_for_voters(&clusters[0]);
        let targets = by_role(&clusters, at, &operators[at]);
        follow("Upgrade a cluster", &mut clusters, &keys, &targets, |_, command| {
            if command.starts_with("coffer operator raft autopilot") {
                load.wait_for_writes();
            }
        });
    }
    let written = load.stop().written;
    wait_for_voters(&clusters[0]);
    assert_eq!(status(clusters[0].active())["generation"], 1);

    clusters[0].nodes.iter_mut().for_each(Node::kill);
    put_eventually(clusters[1].active(), &operators[1], "shared/after", &json!({"v": "the failover"}));
    check_all(clusters[1].active(), &operators[1], &written);
}

#[test]
fn one_command_upgrades_nine_nodes_without_a_failover() {
    let released = released();
    let folder = tempfile::tempdir().unwrap();
    let mut sites = start_sites(folder.path(), [3, 3, 3], |node| node.program.clone_from(&released));
    protect(&sites, "10s");
    list_nodes(folder.path(), &sites);
    let load = Load::start("upgrade", &sites[0], &sites[0].root);
    let (code, output, restarted) = restart_all(folder.path(), &mut sites, 9);
    assert!(code == 0 && restarted.len() == 9, "{output}");
    load.wait_for_writes();
    check_all(sites[0].active(), &sites[0].root, &load.stop().written);
    wait_for_findings(sites[0].active(), &sites[0].root, &["upgrade_unfinished"]);
    let (code, output) = sites[0].active().coffer(&["operator", "finish-upgrade"], &[("VAULT_TOKEN", &sites[0].root)]);
    assert_eq!(code, 0, "{output}");
    let report = wait_for_findings(sites[0].active(), &sites[0].root, &[]);
    assert!(!report.to_string().contains("mixed_releases"), "{report}");
    assert_eq!(status(sites[0].active())["generation"], 1);
}
