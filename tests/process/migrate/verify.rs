//! `operator migrate -verify`: names each object that differs between two servers.

use std::path::Path;
use std::time::Duration;

use serde_json::json;

use super::{json_of, keys_file, sample};
use crate::node::{Node, free_ports, wait_until};

fn moved(folder: &Path, name: &str) -> Node {
    let mut node = Node::new(folder, name, name, free_ports(), &[]);
    node.start();
    let keys = keys_file(folder, "long-lived");
    let (code, output) = node.coffer(&["operator", "migrate", &keys, &sample("long-lived.snap")], &[]);
    assert_eq!(code, 0, "{output}");
    wait_until("the node is active", Duration::from_secs(30), || node.health() == 200);
    node
}

#[test]
fn differences_between_servers_are_named() {
    let folder = tempfile::tempdir().unwrap();
    // Any server with the API can be the old one.
    let (old, new) = (moved(folder.path(), "old"), moved(folder.path(), "new"));
    let root = json_of("long-lived.keys.json")["root_token"].as_str().unwrap().to_owned();
    let source = format!("-source=http://127.0.0.1:{}", old.port);
    let verify = || new.coffer(&["operator", "migrate", "-verify", &source], &[("VAULT_TOKEN", &root)]);
    let (code, output) = verify();
    assert!(code == 0 && output.contains("no differences"), "{output}");

    new.put_ok("secret/data/app/db", &root, &json!({ "data": { "password": "other" } }));
    new.put_ok("kv1/a", &root, &json!({ "k": "other" }));
    new.put_ok("auth/approle/role/app", &root, &json!({ "token_ttl": 60 }));
    old.put_ok("sys/policies/acl/newer", &root, &json!({ "policy": "path \"kv1/*\" { capabilities = [\"read\"] }" }));
    old.put_ok("transit/keys/ed25519/rotate", &root, &json!({}));
    let (code, output) = verify();
    assert_eq!(code, 2, "{output}");
    for (path, text) in [
        ("secret/metadata/app/db", "different: current_version"),
        ("kv1/a", "different: k"),
        ("auth/approle/role/app", "different: token_ttl"),
        ("sys/policies/acl/newer", "missing on the new server"),
        ("transit/keys/ed25519", "the new server doesn't accept signatures of the old one"),
    ] {
        assert!(output.lines().any(|line| line.contains(path) && line.contains(text)), "{path}: {output}");
    }
    assert!(!output.contains("other\n"), "values are not printed: {output}");
}
