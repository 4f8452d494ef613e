//! A performance secondary with a paths filter gets only the selected mounts and namespaces.

use std::path::Path;

use serde_json::{Value, json};

use crate::support::divergence::DIVERGENCE;
use crate::support::dr::operation_token;
use crate::support::plaintext_scanner::PlaintextScanner;
use crate::support::roles::{TIMEOUT, put, read};
use coffer_testkit::cluster::performance::{
    API, activate, activation_token, replication_put, start_primary, status, wait_for_role, wait_for_streaming, wait_until_equal,
};
use coffer_testkit::cluster::{Cluster, Node, dr};
use coffer_testkit::wait_until;

/// Names of secrets. Unlike values, names are stored as they are.
const KEPT: &str = "canary-of-a-selected-mount";
const DENIED: &str = "canary-of-a-denied-mount";

fn has(node: &Node, token: &str, path: &str) -> bool {
    match node.get(path, token).expect("a response") {
        (200, _) => true,
        (400 | 403 | 404, _) => false,
        (code, response) => panic!("{path}: {code} {response}"),
    }
}

#[track_caller]
fn wait_for(node: &Node, token: &str, expected: &[(&str, bool)]) {
    let state = || expected.iter().map(|(path, _)| (*path, has(node, token, path))).collect::<Vec<_>>();
    wait_until(&format!("the secondary has {expected:?}"), TIMEOUT, || state() == expected);
}

fn filter(node: &Node, token: &str, mode: &str, paths: &[&str]) -> Value {
    replication_put(node, token, "primary/paths-filter/second", &json!({ "mode": mode, "paths": paths }))
}

/// Names of canaries in the files below `folder`.
fn canaries(folder: &Path) -> Vec<String> {
    let mut scanner = PlaintextScanner::new();
    scanner.add("kept", KEPT);
    scanner.add("denied", DENIED);
    let mut found: Vec<String> =
        scanner.matches_below(folder).iter().map(|found| found.split_whitespace().next().unwrap_or_default().to_owned()).collect();
    found.sort();
    found.dedup();
    found
}

/// Starts a primary with mounts and a namespace, and a second cluster.
fn start(folder: &Path) -> (Cluster, Cluster) {
    let (first, second) = (start_primary(folder), Cluster::start(folder, "second", 1));
    let (a, root) = (&first.nodes[0], first.root.as_str());
    a.put_ok("sys/mounts/eu", root, &json!({"type": "kv"}));
    a.put_ok("sys/namespaces/team", root, &json!({}));
    a.put_ok("team/sys/mounts/kv", root, &json!({"type": "kv"}));
    put(a, root, KEPT, "1");
    a.put_ok(&format!("eu/{DENIED}"), root, &json!({"v": 1}));
    a.put_ok(&format!("team/kv/{DENIED}"), root, &json!({"v": 1}));
    (first, second)
}

#[test]
fn filtered_data_never_reaches_the_secondary() {
    let folder = tempfile::tempdir().unwrap();
    let (first, second) = start(folder.path());
    let (a, b, root) = (&first.nodes[0], &second.nodes[0], first.root.as_str());
    let response = filter(a, root, "deny", &["eu/", "team/", "later/"]);
    assert!(
        response["warnings"].to_string().contains("later/") && response["warnings"].to_string().contains("not known yet"),
        "{response}"
    );
    let tester = activate(a, root, &second, "second");
    let (denied, kept) = (format!("eu/{DENIED}"), format!("shared/{KEPT}"));
    wait_for(b, &tester, &[(&kept, true), (&denied, false), (&format!("team/kv/{DENIED}"), false), ("sys/namespaces/team", false)]);
    // Streamed as well.
    put(a, root, &format!("{KEPT}-2"), "1");
    a.put_ok(&format!("eu/{DENIED}-2"), root, &json!({"v": 1}));
    a.put_ok("sys/mounts/later", root, &json!({"type": "kv"}));
    a.put_ok(&format!("later/{DENIED}"), root, &json!({"v": 1}));
    put(a, root, "last", "1");
    wait_until("the last write arrives", TIMEOUT, || read(b, &tester, "last").is_some());
    assert_eq!((has(b, &tester, &format!("shared/{KEPT}-2")), has(b, &tester, "sys/mounts/later")), (true, false));
    // Writes through the secondary still arrive there at once.
    put(b, &tester, "through", "1");
    assert!(read(b, &tester, "through").is_some());
    let (code, response) = b.get(&denied, &tester).unwrap();
    assert!(code == 404 && response.to_string().contains("no handler for route"), "{code} {response}");
    assert_eq!((&status(a)["paths_filters"], &status(b)["paths_filter"]), (&json!({"second": "deny"}), &json!("deny")));

    let expected = json!({"dynamic_filtered_mounts": ["eu/", "later/", "team/kv/"], "dynamic_filtered_namespaces": ["team/"]});
    assert_eq!(a.get(&format!("{API}/primary/dynamic-filter/second"), root).unwrap().1["data"], expected);
    assert_eq!(b.get(&format!("{API}/secondary/dynamic-filter/second"), &tester).unwrap().1["data"], expected);

    assert_eq!(canaries(&a.folder()), ["denied", "kept"]);
    assert_eq!(canaries(&b.folder()), ["kept"]);
}

#[test]
fn a_changed_filter_adds_and_removes_data() {
    let folder = tempfile::tempdir().unwrap();
    let (first, mut second) = start(folder.path());
    let (a, root) = (&first.nodes[0], first.root.as_str());
    let tester = activate(a, root, &second, "second");
    let b = &second.nodes[0];
    let (eu, shared, team) = (format!("eu/{DENIED}"), format!("shared/{KEPT}"), format!("team/kv/{DENIED}"));
    wait_for(b, &tester, &[(&eu, true), (&shared, true), (&team, true)]);

    filter(a, root, "allow", &["shared/", "auth/userpass/"]);
    wait_for(b, &tester, &[(&eu, false), (&shared, true), (&team, false)]);
    // A mount that moves changes sides.
    a.put_ok("sys/remount", root, &json!({"from": "eu", "to": "shared-eu"}));
    filter(a, root, "deny", &["team/", "moved/"]);
    let moved = format!("shared-eu/{DENIED}");
    wait_for(b, &tester, &[(&moved, true), (&shared, true), (&team, false)]);
    a.put_ok("sys/remount", root, &json!({"from": "shared-eu", "to": "moved"}));
    wait_for(b, &tester, &[(&moved, false), (&format!("moved/{DENIED}"), false), (&shared, true)]);
    a.put_ok("sys/remount", root, &json!({"from": "moved", "to": "back"}));
    wait_for(b, &tester, &[(&format!("back/{DENIED}"), true)]);

    // A restarted secondary continues without a comparison.
    wait_for_streaming(b);
    put(a, root, "before", "1");
    wait_until("the write arrives", TIMEOUT, || read(b, &tester, "before").is_some());
    let comparisons = || a.metric("coffer_replication_comparison_rounds_total");
    let before = comparisons();
    second.nodes[0].kill();
    put(a, root, "meanwhile", "1");
    a.put_ok("team/kv/meanwhile", root, &json!({"v": 1}));
    second.restart(0, &first.keys);
    let b = &second.nodes[0];
    wait_until("the write arrives", TIMEOUT, || read(b, &tester, "meanwhile").is_some());
    assert!(before.is_some() && comparisons() == before, "{before:?} {:?}", comparisons());

    assert_eq!(a.call("DELETE", &format!("{API}/primary/paths-filter/second"), root, None).unwrap().0, 204);
    wait_for(b, &tester, &[(&team, true), ("team/kv/meanwhile", true)]);
    wait_until_equal(a, b);
    assert_eq!(status(b).get("paths_filter"), None);
    assert_eq!(status(b).get("has_divergence"), None, "{}", status(b));
}

#[test]
fn a_filtered_secondary_is_promoted_only_by_force() {
    let folder = tempfile::tempdir().unwrap();
    let (first, second) = start(folder.path());
    let (a, b, root) = (&first.nodes[0], &second.nodes[0], first.root.as_str());
    filter(a, root, "deny", &["eu/"]);
    let tester = activate(a, root, &second, "second");
    wait_until("the filter is known", TIMEOUT, || status(b)["paths_filter"] == "deny");
    let (code, response) = b.put(&format!("{API}/secondary/promote"), &tester, &json!({})).unwrap();
    assert!(code == 400 && response.to_string().contains("lacks these mounts and namespaces of the primary: eu/"), "{code} {response}");
    let response = replication_put(b, &tester, "secondary/promote", &json!({"force": true}));
    assert!(response["warnings"].to_string().contains("eu/"), "{response}");
    wait_for_role(b, "primary");
    put(b, &tester, "new", "1");

    wait_until("the old primary knows its successor", TIMEOUT, || {
        status(a)["successor_api_addr"].as_str().is_some_and(|addr| !addr.is_empty())
    });
    // The old primary follows. It has mounts that the new primary lacks, so the clusters must compare their rows.
    replication_put(a, root, "primary/demote", &json!({}));
    wait_for_role(a, "secondary");
    replication_put(a, root, "secondary/update-primary", &json!({ "token": activation_token(b, &tester, "first") }));
    wait_for_streaming(a);
    wait_until_equal(a, b);
    assert!(!has(a, root, &format!("eu/{DENIED}")) && read(a, root, "new").is_some());
    let history = &a.get(DIVERGENCE, root).unwrap().1["data"]["histories"][0];
    assert!(history["snapshot"].is_string(), "{history}");
}

#[test]
fn the_dr_copy_of_a_filtered_secondary_takes_over_with_its_filter() {
    let folder = tempfile::tempdir().unwrap();
    let (first, mut second) = start(folder.path());
    let copy = Cluster::start(folder.path(), "copy", 1);
    let (a, c, root) = (&first.nodes[0], &copy.nodes[0], first.root.as_str());
    filter(a, root, "deny", &["eu/", "team/"]);
    let tester = activate(a, root, &second, "second");
    dr::add_dr_secondary(&second.nodes[0], &tester, &copy, "copy");
    put(a, root, "before", "1");
    wait_until("the write arrives", TIMEOUT, || read(&second.nodes[0], &tester, "before").is_some());
    dr::wait_until_equal(&second.nodes[0], c);

    second.nodes[0].kill();
    let operation_token = operation_token(c, &first.keys);
    c.put_ok(&format!("{}/secondary/promote", dr::DR), "", &json!({ "dr_operation_token": operation_token }));
    wait_until("the copy serves", TIMEOUT, || c.health() == 200);
    a.put_ok(&format!("eu/{DENIED}-2"), root, &json!({"v": 1}));
    put(a, root, "after", "1");
    wait_for(c, &tester, &[("shared/before", true), ("shared/after", true), (&format!("eu/{DENIED}"), false)]);
    assert_eq!((&status(c)["paths_filter"], canaries(&c.folder())), (&json!("deny"), vec!["kept".to_owned()]));
}

#[test]
fn invalid_filters_are_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let first = start_primary(folder.path());
    let (a, root) = (&first.nodes[0], first.root.as_str());
    let path = format!("{API}/primary/paths-filter/second");
    for (body, expected) in [
        (json!({"mode": "some", "paths": ["kv/"]}), "allow"),
        (json!({"paths": ["sys/"]}), "replicated to every secondary"),
        (json!({"paths": ["kv/*"]}), "not the path of a mount"),
    ] {
        let (code, response) = a.put(&path, root, &body).unwrap();
        assert!(code == 400 && response.to_string().contains(expected), "{code} {response}");
    }
    assert_eq!(a.get(&path, root).unwrap().0, 404);
    filter(a, root, "deny", &["/shared"]);
    assert_eq!(a.get(&path, root).unwrap().1["data"], json!({"mode": "deny", "paths": ["shared/"]}));
    // A new activation must not widen the filter.
    activation_token(a, root, "second");
    replication_put(a, root, "primary/revoke-secondary", &json!({"id": "second"}));
    assert_eq!(a.get(&path, root).unwrap().1["data"]["paths"], json!(["shared/"]));
}
