//! `operator restart -all` under writes.

use serde_json::json;

use crate::support::load::{Load, check_all};
use crate::support::operations::{list_nodes, protect, restart_all, run_with_keys, start_sites, url_of, wait_for_findings};
use crate::support::switchover::replication;
use coffer_testkit::cluster::performance::status;

#[test]
fn all_nodes_restart_in_order_and_an_interrupted_run_continues() {
    let folder = tempfile::tempdir().unwrap();
    let mut sites = start_sites(folder.path(), [3, 1, 1], |_| {});
    protect(&sites, "1m");
    list_nodes(folder.path(), &sites);
    let (root, keys) = (sites[0].root.clone(), sites[0].keys.clone());
    wait_for_findings(sites[0].active(), &root, &[]);
    let refusal = |args: &[&str]| run_with_keys(&sites[0].nodes[0], &root, &[&["operator", "restart", "-all"], args].concat(), &keys);
    let (code, output) = refusal(&["-dry-run", &format!("-node={}", url_of(&sites[0].nodes[0]))]);
    assert!(code == 2 && output.contains("is not in the list of nodes"), "{output}");
    let (code, output) = refusal(&["-exec=: {host}", "-timeout=3s"]);
    assert!(code == 2 && output.contains("the same process still runs"), "{output}");

    let load = Load::start("restart", &sites[0], &root);
    let (code, output, first) = restart_all(folder.path(), &mut sites, 2);
    assert!(code == 2 && output.contains("has failed"), "{output}");
    assert_eq!(first, [sites[2].nodes[0].name.clone(), sites[1].nodes[0].name.clone()]);
    let (code, output, mut rest) = restart_all(folder.path(), &mut sites, 3);
    assert!(code == 0 && output.contains("Continuing an interrupted run"), "{output}");
    rest.sort();
    assert_eq!(rest, Vec::from_iter(sites[0].nodes.iter().map(|node| node.name.clone())));
    load.wait_for_writes();
    check_all(sites[0].active(), &root, &load.stop().written);
    assert_eq!(status(sites[0].active())["generation"], 1);

    // A damaged primary can be left.
    let standby = (sites[0].active_index() + 1) % 3;
    sites[0].nodes[standby].kill();
    let (code, output) = run_with_keys(sites[0].active(), &root, &["operator", "restart", "-all", "-dry-run"], &keys);
    assert!(code == 2 && output.contains("Nothing was restarted"), "{output}");
    let (code, output) = replication(sites[0].active(), &root, &["switchover", "-to=us"]);
    assert_eq!(code, 0, "{output}");
}

#[test]
fn a_primary_of_one_node_is_switched_over_and_back() {
    let folder = tempfile::tempdir().unwrap();
    let mut sites = start_sites(folder.path(), [1, 1, 1], |_| {});
    list_nodes(folder.path(), &sites);
    wait_for_findings(sites[0].active(), &sites[0].root, &[]);
    let (code, output, restarted) = restart_all(folder.path(), &mut sites, 3);
    assert!(code == 0 && restarted.len() == 3, "{output}");
    assert!(!output.contains("finish-upgrade"), "no node has another release: {output}");
    let status = status(sites[0].active());
    assert_eq!((&status["mode"], &status["generation"]), (&json!("primary"), &json!(3)));
}
