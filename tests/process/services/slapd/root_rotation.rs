//! Scheduled rotations in OpenLDAP, with `kill -9` just before and just after the password changes.

use serde_json::json;

use crate::support::root_rotation::{LossyProxy, Lost, check_failovers, check_initial_password_is_not_restored};
use crate::support::sync_replication::check;
use coffer_testkit::cluster::Cluster;
use coffer_testkit::slapd::Slapd;

fn check_directory(mount: &str, config: &str) {
    let (server, folder) = (Slapd::start(), tempfile::tempdir().unwrap());
    let (mut cluster, proxy) = (Cluster::start(folder.path(), "rotation", 3), LossyProxy::to(server.port, ["userPassword", ""]));
    let (node, root, url) = (cluster.active(), &cluster.root, format!("ldap://127.0.0.1:{}", proxy.port));
    node.put_ok("sys/namespaces/team", root, &json!({}));
    node.put_ok(mount, root, &json!({ "type": "ldap" }));
    let account = json!({ "url": url, "binddn": "cn=reader,dc=example,dc=org", "bindpass": "of-the-reader" });
    node.put_ok(config, root, &account);
    proxy.lose(Lost::Response, || drop(node.put_ok(config, root, &json!({ "rotation_period": 5 }))));
    // As Terraform does. Only the next password is valid now.
    node.put_ok(config, root, &account);
    let (active, keys) = (cluster.active_index(), cluster.keys.clone());
    cluster.nodes[active].kill();
    cluster.restart(active, &keys);
    check_failovers(&mut cluster, &proxy, config);
    check_initial_password_is_not_restored(&cluster, config, &account);
}

#[test]
fn the_next_active_node_completes_a_rotation_of_the_ldap_engine() {
    check_directory("team/sys/mounts/ldap", "team/ldap/config");
}

#[test]
fn the_next_active_node_completes_a_rotation_of_the_ldap_method() {
    check_directory("sys/auth/ldap", "auth/ldap/config");
}

#[test]
fn an_account_of_both_the_ldap_engine_and_the_ldap_method_is_not_rotated() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "rotation", 1);
    let (node, root, server) = (cluster.active(), &cluster.root, Slapd::start());
    let url = format!("ldap://127.0.0.1:{}", server.port);
    let config = |binddn| json!({"url": url, "binddn": binddn, "bindpass": "of-the-reader"});
    node.put_ok("sys/mounts/ldap", root, &json!({"type": "ldap"}));
    node.put_ok("sys/auth/ldap", root, &json!({"type": "ldap"}));
    node.put_ok("ldap/config", root, &config("cn=reader,dc=example,dc=org"));
    node.put_ok("auth/ldap/config", root, &config("CN=Reader,DC=example,DC=org"));
    for path in ["ldap/rotate-root", "auth/ldap/config/rotate-root"] {
        check(node.put(path, root, &json!({})), 400, "ldap/config uses the same account");
    }
    node.must("DELETE", "sys/auth/ldap", root, &json!({})).unwrap();
    node.put_ok("ldap/rotate-root", root, &json!({}));
}
