//! `operator migrate`: a new cluster takes over the data of an OpenBao server, and its clients continue with their tokens and passwords.
//!
//! `tests/migrate` has the backups, with what the API of the old server returned.

mod accounting;
mod engines;
mod from_vault;
mod go_live;
mod logins;

use std::time::Duration;

use serde_json::{Value, json};

use crate::support::migrate::{check_equal, data, json_of, keys_file, sample, shares};
use coffer_testkit::cluster::Node;
use coffer_testkit::{free_ports, wait_until};

#[test]
fn a_new_cluster_takes_over_the_data_of_another_server() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Node::new(folder.path(), "new", "new-0", free_ports(), &[]);
    node.start();
    let (keys, backup) = (keys_file(folder.path(), "long-lived"), sample("long-lived.snap"));
    let migrate = |node: &Node, args: &[&str]| node.coffer(&[&["operator", "migrate", &keys], args, &[&backup]].concat(), &[]);

    let (code, output) = migrate(&node, &["-dry-run"]);
    assert!(code == 0 && output.contains("OpenBao 2.7.2") && output.contains("1 namespace,"), "{output}");
    // This server had a namespace with its own seal.
    let (other_keys, other) = (keys_file(folder.path(), "bao-2.6.1"), sample("bao-2.6.1.snap"));
    let (code, output) = node.coffer(&["operator", "migrate", &other_keys, &other], &[]);
    assert!(code == 2 && output.contains("vaulted/") && output.contains("Nothing was changed"), "{output}");
    assert_eq!(node.health(), 501, "the cluster is not initialized");
    let (code, output) = migrate(&node, &[]);
    assert!(code == 0 && output.contains("This node is unsealed"), "{output}");
    wait_until("the node is active", Duration::from_secs(30), || node.health() == 200);

    let (seen, root) = (json_of("long-lived.seen.json"), json_of("long-lived.keys.json")["root_token"].as_str().unwrap().to_owned());
    for (path, expected) in seen.as_object().unwrap().iter().filter(|(path, _)| path.contains('/') && !path.starts_with("sys/")) {
        check_equal(expected, &data(&node, &path.replace(' ', "%20"), &root), path);
    }
    let policy = "sys/policies/acl/reader";
    assert_eq!(data(&node, policy, &root)["policy"], seen[policy]["policy"]);
    let mounts = data(&node, "sys/mounts", &root);
    ["kv1/", "secret/", "transit/", "identity/"].iter().for_each(|path| check_equal(&seen["sys/mounts"][path], &mounts[path], path));
    assert_eq!(node.get("secret/data/app/db?version=2", &root).unwrap().0, 404, "it was deleted");
    node.put_ok("secret/undelete/app/db", &root, &json!({ "versions": [2] }));
    assert_eq!(data(&node, "secret/data/app/db?version=2", &root)["data"]["password"], "p2");

    check_logins(&node, &seen, &root);
    check_tokens(&node, &seen, &root);
    for (key, ciphertext) in seen["ciphertext"].as_object().unwrap() {
        let plain = node.put_ok(&format!("transit/decrypt/{key}"), &root, &json!({ "ciphertext": ciphertext }));
        assert_eq!(plain["data"]["plaintext"], "Y2FycmllZCBvdmVy", "{key}");
    }
    let signed = json!({ "input": "Y2FycmllZCBvdmVy", "signature": seen["signature"] });
    assert_eq!(node.put_ok("transit/verify/ed25519", &root, &signed)["data"]["valid"], true);

    // The old keys unseal the cluster after a restart.
    node.terminate();
    node.start();
    node.unseal(&shares("long-lived"));
    assert_eq!(data(&node, "kv1/a", &root), seen["kv1/a"]);
    let (code, output) = node.coffer(&["operator", "migrate", "-go-live", "-source-stopped"], &[("VAULT_TOKEN", &root)]);
    assert!(code == 0 && output.contains("is live"), "{output}");
    let (code, output) = migrate(&node, &["-accept=all"]);
    assert!(code == 1 && output.contains("use -force"), "{output}");
}

#[track_caller]
fn check_logins(node: &Node, seen: &Value, root: &str) {
    let login = node.put_ok("auth/userpass/login/alice", "", &json!({ "password": "sample-alice" }));
    assert_eq!(login["auth"]["token_policies"], json!(["default", "reader"]));
    let entity = login["auth"]["entity_id"].as_str().unwrap();
    assert!(seen.get(format!("identity/entity/id/{entity}")).is_some(), "the user has the same entity");
    let token = login["auth"]["client_token"].as_str().unwrap();
    assert_eq!(data(node, "secret/data/app/db", token)["data"]["password"], "p4");

    let approle = &seen["approle"];
    let ids = json!({ "role_id": approle["role_id"], "secret_id": approle["secret_id"] });
    let login = node.put_ok("auth/approle/login", "", &ids);
    assert_eq!((&login["auth"]["metadata"]["role_name"], &login["auth"]["metadata"]["host"]), (&json!("app"), &json!("h1")));
    let accessor = json!({ "secret_id_accessor": approle["accessor"] });
    let secret_id = node.put_ok("auth/approle/role/app/secret-id-accessor/lookup", root, &accessor);
    assert_eq!(secret_id["data"]["secret_id_num_uses"], 39, "the login used it once");
    node.put_ok("auth/approle/login", "", &json!({ "role_id": "chosen-role-id", "secret_id": "chosen-secret-id" }));
    let other_role = json!({ "role_id": approle["role_id"], "secret_id": "chosen-secret-id" });
    assert_eq!(node.put("auth/approle/login", "", &other_role).unwrap().0, 400);
    node.put_ok("auth/approle/role/app/secret-id-accessor/destroy", root, &accessor);
    assert_eq!(node.put("auth/approle/login", "", &ids).unwrap().0, 400, "the secret ID is deleted");
}

#[track_caller]
fn check_tokens(node: &Node, seen: &Value, root: &str) {
    let token = |name: &str| seen["tokens"][name].as_str().unwrap();
    let token_info = node.put_ok("auth/token/lookup", root, &json!({ "token": token("parent") }))["data"].clone();
    for field in ["accessor", "policies", "meta", "display_name", "expire_time", "path", "num_uses", "orphan", "renewable", "creation_time"]
    {
        check_equal(&seen["lookup parent"][field], &token_info[field], field);
    }
    assert_eq!(data(node, "secret/data/app/db", token("limited"))["data"]["password"], "p4");
    assert_eq!(data(node, "auth/token/lookup-self", token("limited"))["num_uses"], 7, "both requests used it");
    assert_eq!(data(node, "cubbyhole/mine", root), json!({ "k": "root's" }));
    assert_eq!(data(node, "cubbyhole/own", token("chosen")), json!({ "k": "by a chosen id" }));
    let unwrapped = node.put_ok("sys/wrapping/unwrap", token("wrapping"), &json!({}));
    assert_eq!(unwrapped["data"]["data"]["password"], "p4");
    node.put_ok("auth/token/revoke", root, &json!({ "token": token("parent") }));
    assert_eq!(node.get("auth/token/lookup-self", token("parent")).unwrap().0, 403);
}
