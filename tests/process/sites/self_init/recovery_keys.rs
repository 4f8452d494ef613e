//! The first recovery keys, as in `docs/tasks/self-init.md`.

use serde_json::{Value, json};

use super::{TIMEOUT, log, login, single, status};
use coffer_testkit::cluster::performance::{activation_token, replication_put, wait_for_role, wait_for_streaming};
use coffer_testkit::wait_until;

const PATH: &str = "sys/rotate/recovery/init";

#[test]
fn verified_keys_unseal_the_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = single(folder.path(), "");
    node.start();
    let token = login(&node);
    let run = |command: &str| {
        let (code, output) = node.coffer(&command.split(' ').collect::<Vec<_>>(), &[("VAULT_TOKEN", &token)]);
        assert_eq!(code, 0, "{command}: {output}");
        output
    };
    let create = format!("write -format=json {PATH} secret_shares=5 secret_threshold=3 require_verification=true");
    run(&create);
    run("operator rekey -target=recovery -cancel");
    assert!(run("status").contains("no recovery keys"));
    let response: Value = serde_json::from_str(&run(&create)).unwrap();
    let keys: Vec<String> = serde_json::from_value(response["data"]["keys_base64"].clone()).unwrap();
    for key in &keys[..3] {
        run(&format!("operator rekey -target=recovery -verify {key}"));
    }
    assert!(!run("status").contains("no recovery keys") && !log(&node).contains(&keys[0]));

    run("operator seal");
    wait_until("the node is sealed", TIMEOUT, || node.health() == 503);
    node.unseal(&keys[2..]);
    node.kill();
    node.start();
    login(&node);
}

#[test]
fn only_sudo_in_the_root_namespace_creates_keys_and_only_once() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = single(folder.path(), r#"enable_unauthenticated_access = ["rekey", "generate-root"]"#);
    node.start();
    let admin = login(&node);
    node.put_ok("sys/namespaces/team", &admin, &json!({}));
    node.put_ok("sys/policies/acl/writer", &admin, &json!({"policy": r#"path "*" { capabilities = ["update"] }"#}));
    let writer = node.put_ok("auth/token/create", &admin, &json!({"policies": ["writer"]}));
    for (path, token, expected) in [
        (PATH, "", 403),
        (PATH, writer["auth"]["client_token"].as_str().unwrap(), 403),
        ("team/sys/rotate/recovery/init", &admin, 404),
        ("sys/rekey-recovery-key/init", "", 400),
        ("sys/generate-root/attempt", "", 400),
        (PATH, &admin, 200),
        (PATH, &admin, 400),
        ("sys/generate-root/attempt", "", 200),
    ] {
        let (code, response) = node.put(path, token, &json!({"secret_shares": 1, "secret_threshold": 1})).unwrap();
        assert_eq!(code, expected, "{path}: {response}");
    }
}

#[test]
fn a_primary_needs_keys_and_only_the_primarys_root_namespace_creates_keys() {
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [mut primary, mut secondary] = folders.each_ref().map(|folder| single(folder.path(), ""));
    primary.start();
    secondary.start();
    let (token, shares) = (login(&primary), json!({ "secret_shares": 1, "secret_threshold": 1 }));
    primary.put_ok("sys/namespaces/team", &token, &json!({}));
    for kind in ["performance", "dr"] {
        let (code, response) = primary.put(&format!("sys/replication/{kind}/primary/enable"), &token, &json!({})).unwrap();
        assert!(code == 400 && response.to_string().contains("no recovery keys"), "{response}");
    }
    assert_eq!(primary.put(&format!("team/{PATH}"), &token, &shares).unwrap().0, 404);
    primary.put_ok(PATH, &token, &shares);
    replication_put(&primary, &token, "primary/enable", &json!({}));
    wait_for_role(&primary, "primary");
    replication_put(&secondary, &login(&secondary), "secondary/enable", &json!({ "token": activation_token(&primary, &token, "second") }));
    wait_for_streaming(&secondary);
    assert_eq!(secondary.put(PATH, &login(&secondary), &shares).unwrap().0, 400);
    secondary.kill();
    secondary.start();
    login(&secondary);
    wait_until("the keys are replicated", TIMEOUT, || status(&secondary)["n"] == 1);
}
