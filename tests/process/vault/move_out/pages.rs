//! The commands of the pages about moving in and moving out, with a real Vault.

use std::fs;

use regex::Regex;
use serde_json::json;

use crate::support::manual::{bash, fenced_blocks, page_blocks, shows};
use crate::support::move_out::Api;
use crate::support::vault_server::Vault;
use coffer_testkit::cluster::Node;
use coffer_testkit::free_ports;

fn check_samples(name: &str, output: &str) {
    let page = fs::read_to_string(format!("docs/tasks/{name}.md")).unwrap();
    assert!(shows(output, &fenced_blocks(&page, "text").join("…")), "{name} shows other output than:\n{output}");
}

#[test]
fn the_pages_lead_from_vault_and_back() {
    let folder = tempfile::tempdir().unwrap();
    let vault = Vault::start(folder.path());
    let (old, mut node) = (vault.api(), Node::new(folder.path(), "new", "new-0", free_ports(), &[]));
    old.fill(
        r#"sys/mounts/kv {"type":"kv"}
        kv/before {"v":"1"}
        sys/auth/cert {"type":"cert"}
        sys/mounts/terraform {"type":"terraform"}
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
        // A report with open decisions has the exit code 2.
        let commands = Regex::new("-dry-run.*").unwrap().replace_all(commands, "$0 || [ $$? = 2 ]");
        let output =
            bash(folder.path(), &format!("exec 2>&1\nset -e\nexport VAULT_ADDR={new_addr} VAULT_TOKEN={}\n{commands}", vault.root));
        assert!(output.status.success(), "{commands}\n{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let mut output = String::new();
    for block in page_blocks("tasks/move-in", &values).iter().filter(|block| !block.contains("-unwrap-command")) {
        if block.contains("-go-live") {
            old.put("sys/seal", json!({}));
        }
        output += &run(block);
    }
    check_samples("move-in", &output);
    run("coffer secrets disable terraform");

    let new = Api { port: node.port, ..old };
    new.put("kv/after", new.get("kv/before"));
    new.put("auth/cert/crls/ca", json!({ "crl": new.get("pki/cert/crl")["certificate"] }));
    new.put("transit/keys/new", json!({}));
    old.put("sys/unseal", json!({ "key": vault.key }));
    let commands = page_blocks("tasks/move-out", &values).concat();
    check_samples("move-out", &run(&commands.replace("-verify", "-verify -accept=auth/ -accept=transit/keys/new -accept=terraform/")));
    assert_eq!(old.get("kv/after"), json!({ "v": "1" }));
}
