//! The runbook of an undo, across a failover.

use serde_json::{Value, json};

use crate::support::manual::{page_blocks, run_commands};
use crate::support::sync_replication::put_eventually;
use crate::support::undo::{CONFIG, mark, policy, read_at};
use coffer_testkit::cluster::performance::{activate, replication_put, start_primary, wait_for_role, wait_until_equal};
use coffer_testkit::cluster::{Client, Cluster};

fn read(node: &Client, token: &str, path: &str) -> Value {
    node.must("GET", path, token, &json!({})).unwrap()["data"].take()
}

fn fill(node: &Client, root: &str) {
    for (path, kind) in [("kv", "kv-v2"), ("transit", "transit"), ("pki", "pki")] {
        node.put_ok(&format!("sys/mounts/{path}"), root, &json!({ "type": kind }));
    }
    for n in 0..500 {
        node.put_ok(&format!("kv/data/{n}"), root, &json!({"data": { "v": n }}));
    }
    for name in ["a", "b", "c"] {
        node.put_ok(&format!("sys/policies/acl/{name}"), root, &policy(name));
    }
    node.put_ok("sys/policies/acl/script", root, &policy("*"));
    node.put_ok("auth/userpass/users/ann", root, &json!({"password": "ann"}));
    node.put_ok("pki/root/generate/internal", root, &json!({"common_name": "root", "key_type": "ec", "ttl": "100h"}));
    node.put_ok("pki/roles/r", root, &json!({"allow_any_name": true, "key_type": "ec", "ttl": "1h"}));
}

fn cause_accident(node: &Client, token: &str) {
    let delete = |path: &str| node.must("DELETE", path, token, &json!({})).unwrap();
    for n in 0..300 {
        node.put_ok(&format!("kv/data/{n}"), token, &json!({"data": {"v": "damaged"}}));
    }
    for n in 300..500 {
        delete(&format!("kv/metadata/{n}"));
    }
    for name in ["a", "b", "c"] {
        node.put_ok(&format!("sys/policies/acl/{name}"), token, &policy("damaged"));
    }
    node.put_ok("transit/keys/k/config", token, &json!({"deletion_allowed": true}));
    for path in ["transit/keys/k", "auth/userpass/users/ann", "sys/mounts/pki"] {
        delete(path);
    }
}

#[test]
fn the_runbook_undoes_an_accident_after_a_failover() {
    let folder = tempfile::tempdir().unwrap();
    let mut first = start_primary(folder.path());
    fill(first.active(), &first.root);
    let ciphertext = first.active().put_ok("transit/encrypt/k", &first.root, &json!({"plaintext": "YQ=="}))["data"]["ciphertext"].take();
    let [second, mut third] = ["second", "third"].map(|name| {
        let mut site = Cluster::start(folder.path(), name, 1);
        site.root = activate(first.active(), &first.root, &site, name);
        site
    });
    put_eventually(first.active(), &first.root, CONFIG, &json!({"retention": "72h"}));
    let serial = third.active().put_ok("pki/issue/r", &third.root, &json!({"common_name": "a"}))["data"]["serial_number"].take();
    third.active().put_ok("pki/revoke", &third.root, &json!({ "serial_number": serial }));
    let script = third.active().put_ok("auth/token/create", &third.root, &json!({"policies": "script"}))["auth"].take();

    let from = mark();
    cause_accident(third.active(), script["client_token"].as_str().unwrap());
    for name in ["7", "307", "new"] {
        first.active().put_ok(&format!("kv/data/{name}"), &first.root, &json!({"data": {"v": "other"}}));
    }
    wait_until_equal(first.active(), second.active());
    third.nodes[0].kill();
    third.restart(0, &first.keys);
    first.nodes[0].kill();
    replication_put(second.active(), &second.root, "secondary/promote", &json!({"force": true}));
    wait_for_role(second.active(), "primary");
    put_eventually(third.active(), &third.root, "kv/data/after", &json!({"data": {"v": "other"}}));
    wait_until_equal(second.active(), third.active());
    assert_eq!(read_at(third.active(), &third.root, &from, "kv/data/499").unwrap().1["data"]["data"]["v"], 499);

    let commands = page_blocks("runbooks/undo", &[]).concat();
    run_commands(folder.path(), &third, &format!("FROM={from} ACCESSOR={}\n{commands}", script["accessor"]));

    wait_until_equal(second.active(), third.active());
    let (node, token) = (third.active(), &third.root);
    for name in (0..500).map(|n| n.to_string()).chain(["new", "after"].map(str::to_owned)) {
        let expected = if ["7", "307", "new", "after"].contains(&name.as_str()) { "\"other\"" } else { &name };
        assert_eq!(read(node, token, &format!("kv/data/{name}"))["data"]["v"].to_string(), expected);
    }
    for name in ["a", "b", "c"] {
        assert_eq!(read(node, token, &format!("sys/policies/acl/{name}"))["policy"], policy(name)["policy"]);
    }
    assert_eq!(node.put_ok("transit/decrypt/k", token, &json!({ "ciphertext": ciphertext }))["data"]["plaintext"], "YQ==");
    node.put_ok("auth/userpass/login/ann", "", &json!({"password": "ann"}));
    node.put_ok("pki/issue/r", token, &json!({"common_name": "b"}));
    assert!(read(node, token, &format!("pki/cert/{}", serial.as_str().unwrap()))["revocation_time"].as_u64() > Some(0));
}
