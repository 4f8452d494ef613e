//! `coffer health` names what is broken at any site, and its advice repairs it.

use serde_json::json;

use crate::support::TIMEOUT;
use crate::support::operations::{list_nodes, run_with_keys, start_sites, wait_for_findings};
use crate::support::sync_replication::{check, put_eventually};
use coffer_testkit::cluster::{Cluster, Node, dr};
use coffer_testkit::{free_ports, wait_until};

#[test]
fn faults_of_nodes_and_sites_are_findings_at_every_site() {
    let folder = tempfile::tempdir().unwrap();
    let mut sites = start_sites(folder.path(), [1, 3, 1], |_| {});
    list_nodes(folder.path(), &sites);
    let (root, keys) = (sites[0].root.clone(), sites[0].keys.clone());
    let report = wait_for_findings(sites[2].active(), &sites[2].token, &[]);
    let nodes: Vec<_> = report["sites"].as_array().unwrap().iter().flat_map(|site| site["nodes"].as_array().unwrap()).collect();
    assert_eq!(nodes.len(), 5);
    assert!(nodes.iter().all(|node| node["process"]["release"].is_string()), "{report}");
    check(sites[0].active().get("sys/health/report", "invalid"), 403, "permission denied");

    let standby = (sites[1].active_index() + 1) % 3;
    let name = sites[1].nodes[standby].name.clone();
    sites[1].nodes[standby].kill();
    wait_for_findings(sites[0].active(), &root, &[&format!("node_unreachable us {name}"), "no_failure_tolerance us"]);
    sites[1].nodes[standby].start();
    wait_for_findings(sites[0].active(), &root, &[&format!("node_sealed us {name}"), "no_failure_tolerance us"]);
    wait_until("another site exports the findings", TIMEOUT, || sites[2].active().metric("coffer_health_finding") == Some(2.0));

    sites[0].nodes[0].kill();
    sites[0].nodes[0].start();
    let sealed_primary = format!("node_sealed eu 127.0.0.1:{}", sites[0].nodes[0].port);
    let expected = ["no_primary", "site_unreachable eu", &sealed_primary, &format!("node_sealed us {name}"), "no_failure_tolerance us"];
    let report = wait_for_findings(sites[2].active(), &sites[2].token, &expected);
    assert_eq!(report["findings"][1]["message"], "eu is sealed.");
    let (_, topology) = sites[2].active().coffer(&["replication", "topology"], &[("VAULT_TOKEN", &sites[2].token)]);
    assert!(topology.contains("eu is sealed: coffer operator unseal -address="), "{topology}");
    let (code, output) = run_with_keys(&sites[0].nodes[0], "", &["operator", "unseal", "-all", "-tls-skip-verify"], &keys);
    assert!(code == 1 && output.contains("only to verified nodes"), "{output}");
    let (code, output) = run_with_keys(&sites[0].nodes[0], "", &["operator", "unseal", "-all"], &keys);
    assert_eq!(code, 0, "{output}");
    wait_for_findings(sites[1].standby(), &sites[1].token, &[]);

    put_eventually(sites[0].active(), &root, "sys/mounts/pki", &json!({"type": "pki"}));
    sites[0].active().put_ok("pki/root/generate/internal", &root, &json!({"common_name": "soon", "ttl": "48h", "key_type": "ec"}));
    wait_for_findings(sites[1].active(), &sites[1].token, &["issuer_expires eu"]);
    sites[0].active().put_ok("sys/auth/ldap", &root, &json!({"type": "ldap"}));
    let closed = format!("ldap://127.0.0.1:{}", free_ports());
    let config = json!({"url": closed, "binddn": "cn=admin", "bindpass": "secret", "rotation_period": "10s"});
    sites[0].active().put_ok("auth/ldap/config", &root, &config);
    let report = wait_for_findings(sites[1].active(), &sites[1].token, &["rotation_failing eu", "issuer_expires eu"]);
    let message = report["findings"][0]["message"].as_str().unwrap();
    assert!(message.starts_with("eu fails to rotate auth/ldap/config. The first fails with \""), "{message}");

    sites.iter_mut().flat_map(|site| &mut site.nodes).for_each(Node::kill);
    let (code, output) = sites[0].nodes[0].coffer(&["health"], &[("VAULT_TOKEN", &root), ("VAULT_MAX_RETRIES", "0")]);
    assert!(code == 4 && output.contains("No active node of us responds"), "{output}");
}

#[test]
fn a_dr_secondary_is_listed_and_reports_the_set() {
    let folder = tempfile::tempdir().unwrap();
    let sites = start_sites(folder.path(), [1, 1, 1], |_| {});
    let root = &sites[0].root;
    let mut copy = Cluster::start(folder.path(), "copy", 1);
    dr::add_dr_secondary(sites[0].active(), root, &copy, "copy");
    let batch = json!({"type": "batch", "policies": "superuser", "ttl": "1h"});
    let response = sites[0].active().put_ok("auth/token/create-orphan", root, &batch);
    let dr_token = response["auth"]["client_token"].as_str().unwrap();
    for (node, token) in [(sites[1].active(), sites[1].token.as_str()), (&copy.nodes[0], dr_token)] {
        let report = wait_for_findings(node, token, &[]);
        let listed = report["sites"].as_array().unwrap().iter().map(|site| json!([site["id"], site["state"], site["copy_of"]]));
        let expected = json!([["ap", "streaming", null], ["copy", "streaming", "eu"], ["eu", "primary", null], ["us", "streaming", null]]);
        assert_eq!(serde_json::Value::from_iter(listed), expected);
    }
    copy.nodes[0].kill();
    wait_for_findings(sites[1].active(), &sites[1].token, &["site_unreachable copy"]);
}
