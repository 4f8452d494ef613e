//! The commands of the pages about moving in and moving out, with a real Vault.

use std::fs;

use serde_json::json;

use super::{Api, Vault};
use crate::manual::{bash, page_blocks};
use coffer_testkit::cluster::Node;
use coffer_testkit::free_ports;

#[test]
fn the_pages_lead_from_vault_and_back() {
    let folder = tempfile::tempdir().unwrap();
    let vault = Vault::start(folder.path());
    let (old, mut node) = (vault.api(), Node::new(folder.path(), "new", "new-0", free_ports(), &[]));
    old.fill(
        r#"sys/mounts/kv {"type":"kv"}
        kv/before {"v":"1"}
        sys/auth/cert {"type":"cert"}
        sys/mounts/pki {"type":"pki"}
        pki/root/generate/internal {"common_name":"ca","key_type":"ec"}
        sys/mounts/transit {"type":"transit"}
        transit/keys/index {"derived":true,"convergent_encryption":true,"exportable":true,"allow_plaintext_backup":true}"#,
    );
    node.start();
    fs::write(folder.path().join("keys"), &vault.key).unwrap();
    let [old_addr, new_addr] = [old.port, node.port].map(|port| format!("http://127.0.0.1:{port}"));
    let backup = format!("-keys-file=keys {}", vault.storage.display());
    let values = [
        ("https://vault.example.com:8200", &*old_addr),
        ("https://coffer.example.com:8200", &new_addr),
        ("vault.snap", &backup),
        ("vault.db", &backup),
        ("…", &vault.root),
    ];
    let run = |commands: &str| {
        let output = bash(folder.path(), &format!("set -e\nexport VAULT_ADDR={new_addr} VAULT_TOKEN={}\n{commands}", vault.root));
        assert!(output.status.success(), "{commands}\n{output:?}");
    };
    for block in page_blocks("tasks/move-in", &values).iter().filter(|block| !block.contains("-unwrap-command")) {
        if block.contains("-go-live") {
            old.put("sys/seal", json!({}));
        }
        run(block);
    }

    let new = Api { port: node.port, ..old };
    new.put("kv/after", new.get("kv/before"));
    new.put("auth/cert/crls/ca", json!({ "crl": new.get("pki/cert/crl")["certificate"] }));
    old.put("sys/unseal", json!({ "key": vault.key }));
    // A report with open decisions has the exit code 2.
    run(&page_blocks("tasks/move-out", &values)
        .concat()
        .replace("-dry-run", "-dry-run || [ $? = 2 ]")
        .replace("-verify", "-verify -accept=auth/"));
    assert_eq!(old.get("kv/after"), json!({ "v": "1" }));
}
