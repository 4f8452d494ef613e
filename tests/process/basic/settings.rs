//! Settings take effect in a running server, and its log names the objects whose meaning differs from earlier builds.

use std::time::Duration;

use serde_json::json;

use crate::support::manual::run_commands;
use coffer_testkit::cluster::{Cluster, Node, performance};
use coffer_testkit::{free_ports, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn a_mount_trims_the_final_slash_of_writes_if_it_is_tuned_to() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "slash", 1);
    let (node, root) = (cluster.active(), cluster.root.as_str());
    let write = |path| node.put(path, root, &json!({"a": 1})).unwrap().0;
    let tune = |settings| node.put("sys/mounts/kv/tune", root, &settings).unwrap().0;
    node.put_ok("sys/mounts/kv", root, &json!({"type": "kv"}));
    assert_eq!([write("kv/a/"), write("nowhere/a/")], [400, 400]);

    assert_eq!(tune(json!({"trim_request_trailing_slashes": true, "override_pinned_version": false})), 204);
    assert_eq!(node.get("sys/mounts/kv/tune", root).unwrap().1["data"]["trim_request_trailing_slashes"], true);
    assert_eq!([write("kv/a/"), write("cubbyhole/a/")], [204, 400]);
    assert_eq!(node.get("kv/a", root).unwrap().1["data"], json!({"a": 1}));

    // Policies judge the path without the slash.
    let policy = r#"path "kv/*" { capabilities = ["create", "update"] } path "kv/a" { capabilities = ["deny"] }"#;
    node.put_ok("sys/policies/acl/p", root, &json!({ "policy": policy }));
    let created = node.put_ok("auth/token/create", root, &json!({"policies": ["p"]}));
    let write_as_user = |path| node.put(path, created["auth"]["client_token"].as_str().unwrap(), &json!({"a": 2})).unwrap().0;
    assert_eq!([write_as_user("kv/a/"), write_as_user("kv/b/")], [403, 204]);

    assert_eq!(tune(json!({"override_pinned_version": true})), 400);
    assert_eq!(tune(json!({"trim_request_trailing_slashes": false})), 204);
    assert_eq!(write("kv/a/"), 400);
}

#[test]
fn a_new_node_votes_after_the_stabilization_time() {
    const AUTOPILOT: &str = "sys/storage/raft/autopilot/configuration";
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "stable", 1);
    let (first, root) = (cluster.active(), cluster.root.as_str());
    assert_eq!(first.get(AUTOPILOT, root).unwrap().1["data"]["server_stabilization_time"], "0s");
    first.put_ok(AUTOPILOT, root, &json!({"server_stabilization_time": "1h"}));
    let mut second = Node::new(folder.path(), "stable", "stable-1", free_ports(), &[first.port]);
    second.start();
    second.unseal(&cluster.keys);
    let is_voter = || first.get("sys/storage/raft/configuration", root).unwrap().1["data"]["config"]["servers"][1]["voter"].clone();
    std::thread::sleep(Duration::from_millis(500));
    assert_eq!(is_voter(), false);
    first.put_ok(AUTOPILOT, root, &json!({"server_stabilization_time": "1s"}));
    wait_until("the node votes", TIMEOUT, || is_voter() == true);
}

#[test]
fn the_log_names_affected_policies_and_aliases_when_they_are_used() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "affected", 1);
    let (node, root) = (cluster.active(), cluster.root.as_str());
    let policies = [
        ("by-condition", r#"path "a" { capabilities = ["read"] mfa_methods = ["m"] }"#, "unsupported condition"),
        ("by-comma", r#"path "b" { capabilities = ["update"] allowed_parameters = { "x" = ["a*"] } }"#, "split at commas"),
        ("by-case", r#"path "c/{{identity.entity.aliases.auth_x.name}}" { capabilities = ["read"] }"#, "keeps its case"),
        ("by-nothing", r#"path "d/{{identity.entity.aliases.auth_x.metadata.name}}" { capabilities = ["read"] }"#, ""),
    ];
    for (name, policy, _) in policies {
        node.put_ok(&format!("sys/policies/acl/{name}"), root, &json!({ "policy": policy }));
    }
    node.put_ok("sys/auth/userpass", root, &json!({"type": "userpass"}));
    node.put_ok("auth/userpass/users/ada", root, &json!({"password": "p", "policies": policies.map(|(name, ..)| name)}));
    let auth = node.put_ok("auth/userpass/login/ada", "", &json!({"password": "p"}))["auth"].clone();
    node.get("auth/token/lookup-self", auth["client_token"].as_str().unwrap()).unwrap();
    let accessor = node.get("sys/auth/userpass", root).unwrap().1["data"]["accessor"].clone();
    let alias = node.put_ok("identity/entity-alias", root, &json!({"name": "Grace", "mount_accessor": accessor}));

    let is_logged = |object: &str, message: &str| {
        std::fs::read_to_string(node.log_path()).unwrap().lines().any(|line| line.contains(object) && line.contains(message))
    };
    wait_until("the alias is logged", TIMEOUT, || is_logged(alias["data"]["canonical_id"].as_str().unwrap(), "has capitals"));
    assert!(!is_logged(auth["entity_id"].as_str().unwrap(), "has capitals"));
    for (name, _, message) in policies {
        assert_eq!(is_logged(name, message), !message.is_empty(), "{name}");
    }
}

#[test]
fn report_enterprise_selects_the_suffix_of_the_version() {
    for (setting, version) in [("", "2.0.1+ent"), ("report_enterprise = false", "2.0.1")] {
        let folder = tempfile::tempdir().unwrap();
        let cluster =
            Cluster::start_with(folder.path(), "version", 1, |node| node.configure("log_level", &format!("{setting}\nlog_level")));
        for path in ["sys/health", "sys/seal-status"] {
            assert_eq!(cluster.active().get(path, "").unwrap().1["version"], version);
        }
    }
}

#[test]
fn version_status_and_topology_name_the_release_and_its_commit() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = performance::start_primary(folder.path());
    let release = env!("COFFER_RELEASE");
    for command in [&["version"][..], &["status"], &["replication", "topology"]] {
        let (code, output) = cluster.active().coffer(command, &[("VAULT_TOKEN", &cluster.root)]);
        assert!(code == 0 && output.contains(release), "{output}");
    }
}

#[test]
fn missing_features_of_vault_enterprise_are_named() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "first", 1);
    let commands = "coffer secrets enable -path=ca pki
        coffer namespace create team
        coffer secrets enable kmip                               # → Coffer has no mounts of type kmip
        coffer auth enable saml                                  # → Coffer has no mounts of type saml
        coffer write ca/config/est enabled=true                  # → Coffer has no EST
        coffer read sys/license/status                           # → Coffer has no licence keys
        coffer read sys/sealwrap/rewrap                          # → Coffer has no seal wrapping
        coffer write -namespace=team sys/policies/egp/a policy=b # → Coffer has no Sentinel policies";
    run_commands(folder.path(), &cluster, commands);
}

#[test]
fn a_redacted_cluster_name_is_not_the_id_of_its_site() {
    let folder = tempfile::tempdir().unwrap();
    let redact = |node: &mut Node| node.configure("listener \"tcp\" {", "listener \"tcp\" {\n  redact_cluster_name = true");
    let primary = Cluster::start_with(folder.path(), "confidential", 1, redact);
    performance::enable_primary(&primary, &json!({}));
    let secondary = Cluster::start(folder.path(), "second", 1);
    performance::activate(primary.active(), &primary.root, &secondary, "second");
    for node in [primary.active(), secondary.active()] {
        wait_until("the site knows its members", TIMEOUT, || performance::status(node)["members"].is_array());
        let status = performance::status(node).to_string();
        assert!(status.contains("\"cluster-") && !status.contains("confidential"), "{status}");
    }
}
