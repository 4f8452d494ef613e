//! A copy back into the Vault that the data were moved in from, after both have changed.

use std::path::Path;
use std::time::Duration;

use serde_json::json;

use crate::support::move_out::{Api, copy, move_into, subjects};
use crate::support::vault_server::Vault;
use coffer_testkit::cluster::Node;
use coffer_testkit::{free_ports, wait_until};

/// Starts a node with the data of `vault`.
pub(super) fn move_in(vault: &Vault, folder: &Path, flags: &[&str]) -> Node {
    move_into(Node::new(folder, "new", "new-0", free_ports(), &[]), vault, folder, flags)
}

#[test]
fn only_the_changes_since_the_move_are_written_back() {
    let folder = tempfile::tempdir().unwrap();
    let vault = Vault::start(folder.path());
    let (old, root) = (vault.api(), vault.root.as_str());
    old.fill("sys/mounts/secret {\"type\":\"kv-v2\"}");
    old.fill(include_str!("objects.txt"));
    wait_until("Vault has prepared the mount", Duration::from_secs(30), || old.status("secret/config") == 200);
    for name in ["same", "newer", "diverged", "removed", "restored"] {
        old.put(&format!("secret/data/{name}"), json!({ "data": { "version": 1 } }));
    }
    old.fill("secret/delete/restored {\"versions\":[1]}\n kv/exact {\"number\":123456789012345678901234567890.10}");
    old.fill(r#"secret/data/same {"data":{"amount":1234567890123456.78,"id":123456789012345678901234567890}}"#);
    let login = old.put("auth/userpass/login/ann", json!({ "password": "s3cr3t" }))["auth"].take();

    let node = move_in(&vault, folder.path(), &["-accept=all"]);
    let new = Api { port: node.port, token: root };
    copy(&node, root, old, &["-verify"], 0);

    new.fill(
        r#"secret/data/newer {"data":{"version":2}}
        secret/destroy/newer {"versions":[1]}
        secret/data/diverged {"data":{"from":"new"}}
        secret/undelete/restored {"versions":[1]}
        kv/app {"password":"changed"}
        transit/keys/open/rotate
        transit/keys/closed/config {"deletion_allowed":true}
        auth/userpass/users/ann {"token_policies":"b"}
        auth/approle/role/r {"token_policies":[],"secret_id_ttl":60}
        pki/issuer/default {"issuer_name":"renamed"}
        sys/auth/userpass/tune {"listing_visibility":"hidden","default_lease_ttl":"system"}"#,
    );
    new.call("DELETE", "secret/metadata/removed", "");
    new.put(&format!("identity/entity/id/{}", login["entity_id"].as_str().unwrap()), json!({ "name": "ann", "policies": ["of-entity"] }));
    let serial = new.put("pki/issue/r", json!({ "common_name": "a.example.com" }))["data"]["serial_number"].take();
    new.put("pki/revoke", json!({ "serial_number": serial }));
    let ciphertext = new.put("transit/encrypt/open", json!({ "plaintext": "YQ==" }))["data"]["ciphertext"].take();
    old.put("secret/data/diverged", json!({ "data": { "from": "old" } }));
    old.call("DELETE", "kv/exact", "");

    let report = copy(&node, root, old, &[], 2);
    assert_eq!(subjects(&report, "losses"), ["kv/app", "secret/diverged"], "{report:#}");
    assert_eq!(subjects(&report, "only_in_target"), ["secret/removed"]);
    assert_eq!(old.get("secret/data/newer")["data"]["version"], 1);
    let report = copy(&node, root, old, &["-accept=all", "-skip=secret/diverged"], 0);
    assert_eq!((subjects(&report, "created"), subjects(&report, "updated").len()), (vec!["kv/exact"], 11), "{report:#}");
    assert_eq!(old.get("secret/data/diverged")["data"]["from"], "old");
    copy(&node, root, old, &["-accept=all"], 0);
    copy(&node, root, old, &["-verify"], 2);
    copy(&node, root, old, &["-verify", "-accept=secret/removed"], 0);

    for path in ["secret/data/same?version=1", "secret/data/newer?version=2", "secret/data/diverged?version=2", "secret/data/restored"] {
        assert_eq!(old.get(path)["data"], new.get(path)["data"], "{path}");
    }
    assert_eq!((old.status("secret/data/newer?version=1"), old.status("secret/data/removed")), (404, 200));
    assert!(old.text("GET", "kv/exact", "").unwrap().1.contains("123456789012345678901234567890.10"));
    assert_eq!(old.put("transit/decrypt/open", json!({ "ciphertext": ciphertext }))["data"]["plaintext"], "YQ==");
    assert_ne!(old.get(&format!("pki/cert/{}", serial.as_str().unwrap()))["revocation_time"], 0);
    let again = old.put("auth/userpass/login/ann", json!({ "password": "s3cr3t" }))["auth"].take();
    assert_eq!((&again["entity_id"], &again["policies"]), (&login["entity_id"], &json!(["b", "default", "of-entity"])));
    check_digits(&node, root);
}

#[test]
fn what_was_revoked_since_the_move_is_revoked_in_the_old_server() {
    let folder = tempfile::tempdir().unwrap();
    let vault = Vault::start(folder.path());
    let (old, root) = (vault.api(), vault.root.as_str());
    old.fill(
        r#"sys/auth/approle {"type":"approle"}
        auth/approle/role/app {"role_id":"app"}
        auth/approle/role/gone {"role_id":"gone"}
        sys/auth/disabled {"type":"approle"}
        auth/disabled/role/app {"role_id":"app"}
        sys/auth/replaced {"type":"approle"}
        auth/replaced/role/app {"role_id":"app"}"#,
    );
    let create_token = |parent: Api<'_>| parent.put("auth/token/create", json!({}))["auth"]["client_token"].take();
    let (valid, revoked) = (create_token(old), create_token(old));
    let children = [(); 4].map(|()| create_token(old.with(&revoked)));
    let roles = [("approle", "app"), ("approle", "app"), ("approle", "gone"), ("disabled", "app"), ("replaced", "app")];
    let logins = roles.map(|(mount, role)| {
        let created = old.put(&format!("auth/{mount}/role/{role}/secret-id"), json!({}));
        (format!("auth/{mount}/login"), json!({ "role_id": role, "secret_id": created["data"]["secret_id"] }))
    });

    let node = move_in(&vault, folder.path(), &["-accept=all"]);
    let new = Api { port: node.port, token: root };
    new.call("DELETE", "sys/hold", "");
    new.put("auth/token/revoke", json!({ "token": revoked }));
    new.put("auth/approle/role/app/secret-id/destroy", json!({ "secret_id": logins[1].1["secret_id"] }));
    new.call("DELETE", "auth/approle/role/gone", "");
    new.call("DELETE", "sys/auth/disabled", "");
    new.call("DELETE", "sys/auth/replaced", "");
    new.put("sys/auth/replaced", json!({ "type": "userpass" }));

    let report = copy(&node, root, old, &[], 2);
    assert_eq!(subjects(&report, "credentials"), ["auth/approle/role/app/secret-id", "auth/token/accessors/"], "{report:#}");
    let lookups = || [&valid, &revoked, &children[0]].map(|token| old.with(token).status("auth/token/lookup-self"));
    copy(&node, root, old, &["-revoke", "-accept=all"], 2);
    let flags = ["-revoke", "-accept=auth/replaced/", "-accept=auth/approle/role/gone", "-accept=auth/disabled/"];
    copy(&node, root, old, &[&flags[..], &["-dry-run"]].concat(), 0);
    assert_eq!(lookups(), [200; 3]);
    copy(&node, root, old, &flags, 0);
    assert_eq!(lookups(), [200, 403, 403]);
    assert_eq!(logins.map(|(path, login)| old.text("POST", &path, &login.to_string()).unwrap().0), [200, 400, 400, 400, 400]);
}

/// Checks that the command line prints and rewrites the numbers of moved secrets with all their digits.
fn check_digits(node: &Node, root: &str) {
    let run = |command: &str| {
        let (code, output) = node.coffer(&command.split(' ').collect::<Vec<_>>(), &[("VAULT_TOKEN", root)]);
        assert_eq!(code, 0, "{command}: {output}");
        output
    };
    let check = |command: &str| {
        let output = run(command);
        assert!(output.contains("1234567890123456.78") && output.contains("123456789012345678901234567890"), "{command}: {output}");
    };
    assert_eq!(run("kv get -field=number kv/exact").trim(), "123456789012345678901234567890.10");
    ["kv get secret/same", "kv diff secret/same", "read -format=json secret/data/same"].into_iter().for_each(check);
    run("kv patch -method=rw secret/same other=1");
    check("kv get -format=yaml secret/same");
    run("kv put secret/same other=2");
    run("kv rollback -version=3 secret/same");
    check("kv get secret/same");
}

#[test]
fn an_audit_device_that_coffer_cannot_open_needs_a_decision() {
    let folder = tempfile::tempdir().unwrap();
    let vault = Vault::start(folder.path());
    vault.api().put("sys/audit/xml", json!({"type": "file", "options": {"file_path": "discard", "format": "jsonx"}}));
    vault.api().get("sys/audit");
    let node = move_in(&vault, folder.path(), &["-accept=sys/audit/xml/"]);
    assert_eq!(node.get("sys/audit", &vault.root).unwrap().1["data"], json!({}));
}
