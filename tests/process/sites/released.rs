//! The folders of the archives in `tests/released` that `basic::released` doesn't open.

use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::support::TIMEOUT;
use crate::support::migrate::{check_equal, data};
use crate::support::released::{check_pair, check_set, check_solo, keys, releases_from, start_node, start_trio, unpack};
use crate::support::snapshots::snapshot;
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

/// Plaintext of the ciphertexts in `everything.seen.json`.
const PLAINTEXT: &str = "Y2FycmllZCBvdmVy";
/// Paths in `everything.seen.json` whose responses change over time, by rotations and scheduled deletions.
const CHANGING_PATHS: [&str; 3] = ["secret/data/", "sys/key-status", "transit/keys/exported"];
/// Folders of `full` that have objects in every release.
const FOLDERS: &str = "auth/approle/role auth/cert/certs auth/jwt/role auth/kubernetes/role auth/ldap/groups auth/ldap/users \
    auth/token/roles auth/userpass/users database/config database/roles identity/entity/id identity/group/id identity/mfa/method \
    identity/oidc/client identity/oidc/key identity/oidc/role kubernetes/roles ldap/role otp/keys pki/roles rabbitmq/roles ssh/roles \
    sys/policies/password sys/quotas/rate-limit transit/keys";
/// Less than the retention of the stored histories, in seconds.
const RETENTION_SECS_MIN: u64 = 364 * 86400;

#[test]
fn two_clusters_of_each_release_continue_replicating() {
    releases_from("21ca75b").for_each(check_pair);
}

#[test]
fn the_set_of_each_release_streams_and_keeps_its_filter() {
    releases_from("17148a5").for_each(check_set);
}

#[test]
fn all_engines_and_auth_methods_of_each_release_have_their_objects() {
    releases_from("21ca75b").for_each(open_full);
}

/// Leaves out the tokens and secret IDs of clients, which expire.
fn open_full(release: &str) {
    let folder = tempfile::tempdir().unwrap();
    unpack(release, folder.path());
    let json_of = |name| serde_json::from_slice::<Value>(&std::fs::read(folder.path().join(name)).unwrap()).unwrap();
    let (facts, mut seen) = (json_of("everything.keys.json"), json_of("everything.seen.json"));
    let root = facts["root_token"].as_str().unwrap();
    let node = start_node(folder.path(), "full0", &folder.path().join("full/full0/data"));
    node.unseal(&serde_json::from_value::<Vec<String>>(facts["shares_hex"].clone()).unwrap());

    for table in ["sys/mounts", "sys/auth"] {
        for mount in seen[table].as_object_mut().unwrap().values_mut() {
            mount.as_object_mut().unwrap().remove("running_plugin_version");
        }
    }
    for (path, expected) in seen.as_object().unwrap() {
        if path.contains('/') && !expected.is_null() && !CHANGING_PATHS.iter().any(|prefix| path.starts_with(prefix)) {
            let mut actual = data(&node, path, root);
            // The archives have the groups of an entity sorted by id.
            if let Some(Value::Array(ids)) = actual.get_mut("group_ids") {
                ids.sort_by_key(Value::to_string);
            }
            check_equal(expected, &actual, path);
        }
    }
    for path in FOLDERS.split_whitespace() {
        let names = data(&node, &format!("{path}?list=true"), root)["keys"].take();
        assert!(names[0].is_string(), "{path}: {names}");
        for name in names.as_array().unwrap() {
            data(&node, &format!("{path}/{}", name.as_str().unwrap()), root);
        }
    }

    node.put_ok("secret/undelete/app/db", root, &json!({ "versions": [2, 3, 4] }));
    for version in 2..=4 {
        assert_eq!(data(&node, &format!("secret/data/app/db?version={version}"), root)["data"]["password"], format!("p{version}"));
    }
    // The archives lack the context of the derived key.
    for (key, ciphertext) in seen["ciphertext"].as_object().unwrap().iter().filter(|(key, _)| *key != "derived") {
        let decrypted = node.put_ok(&format!("transit/decrypt/{key}"), root, &json!({ "ciphertext": ciphertext }));
        assert_eq!(decrypted["data"]["plaintext"], PLAINTEXT, "{key}");
    }
    let login = node.put_ok("auth/userpass/login/alice", "", &json!({ "password": "sample-alice" }));
    assert_eq!(login["auth"]["entity_id"], seen["lookup alice"]["entity_id"]);
    let secret_id = node.put_ok("auth/approle/role/app/secret-id", root, &json!({}))["data"]["secret_id"].take();
    node.put_ok("auth/approle/login", "", &json!({ "role_id": seen["approle"]["role_id"], "secret_id": secret_id }));
    assert_eq!(data(&node, "cubbyhole/mine", root)["k"], "root's");
}

#[test]
fn portable_tokens_and_histories_are_valid_at_all_sites() {
    releases_from("73e40c8").for_each(undo_accident);
}

fn undo_accident(release: &str) {
    let folder = tempfile::tempdir().unwrap();
    let facts = unpack(release, folder.path())["trio"].take();
    let (token, before) = (facts["portable"].as_str().unwrap(), facts["before_accident"].as_str().unwrap());
    let (_ports, nodes) = start_trio(folder.path(), &facts);
    for node in &nodes {
        wait_until("the site is in sync again", TIMEOUT, || node.get("auth/token/lookup-self", token).unwrap().0 != 503);
        assert_eq!(data(node, "auth/token/lookup-self", token)["portable"], true);
        assert_eq!(data(node, "cubbyhole/note", token)["v"], "everywhere");
        assert_eq!(["secret/data/deleted", "gone/x"].map(|path| node.get(path, token).unwrap().0), [404, 404]);
    }

    // The token is a few seconds older than the accident. After a year, the history of the accident has expired.
    let issued_secs = data(&nodes[0], "auth/token/lookup-self", token)["creation_time"].as_u64().unwrap();
    if SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() > issued_secs + RETENTION_SECS_MIN {
        return;
    }
    for node in &nodes {
        let (status, former) =
            node.call_with("GET", "secret/data/deleted", &[("X-Vault-Token", token), ("X-Coffer-At", before)], None).unwrap();
        assert_eq!((status, &former["data"]["data"]["v"]), (200, &json!("former")), "{former}");
    }
    let (code, output) = nodes[0].coffer(&["undo", &format!("-from={before}")], &[("VAULT_TOKEN", token)]);
    // Stored by 0.2.0: a history without configurations. The undo reports that gap.
    let has_gap = release == "73e40c8";
    assert_eq!((code, output.contains("configurations")), (if has_gap { 2 } else { 0 }, has_gap), "{output}");
    assert!(output.contains("2 restored"), "{output}");
    for node in &nodes {
        wait_until("the site has the restored secret", TIMEOUT, || node.get("secret/data/deleted", token).unwrap().0 == 200);
        assert_eq!(data(node, "secret/data/deleted", token)["data"]["v"], "former");
        assert_eq!(data(node, "gone/x", token)["v"], "in a disabled mount");
    }
}

/// Checks that `node` has the data of `epoch-N.snap`.
fn check_epoch(node: &Node, facts: &Value, epoch: usize) {
    check_solo(node, facts);
    assert_eq!(node.get("secret/data/later-epoch", facts["root"].as_str().unwrap()).unwrap().0, [404, 200][epoch]);
}

fn snapshot_of(folder: &Path, epoch: usize) -> String {
    folder.join(format!("epoch-{epoch}.snap")).display().to_string()
}

#[test]
fn a_node_with_a_replaced_root_key_restores_the_snapshots_of_both_epochs() {
    for release in releases_from("1ca6827") {
        let folder = tempfile::tempdir().unwrap();
        let facts = unpack(release, folder.path())["epoch"].take();
        let mut node = start_node(folder.path(), "epoch0", &folder.path().join("epoch/epoch0/data"));
        node.unseal(&keys(&facts));
        check_epoch(&node, &facts, 1);
        for epoch in [0, 1] {
            snapshot(&node, facts["root"].as_str().unwrap(), &["restore", &snapshot_of(folder.path(), epoch)], 0);
            node.kill();
            node.start();
            node.unseal(&keys(&facts));
            check_epoch(&node, &facts, epoch);
        }
    }
}

#[test]
fn a_new_cluster_opens_each_snapshot_with_the_keys_of_its_epoch() {
    for release in releases_from("1ca6827") {
        let folder = tempfile::tempdir().unwrap();
        let facts = unpack(release, folder.path())["epoch"].take();
        for (epoch, name) in ["former_keys", "keys"].into_iter().enumerate() {
            let mut cluster = Cluster::start(folder.path(), &format!("new{epoch}-"), 1);
            snapshot(&cluster.nodes[0], &cluster.root, &["restore", "-force", &snapshot_of(folder.path(), epoch)], 0);
            cluster.nodes[0].kill();
            cluster.restart(0, &serde_json::from_value::<Vec<String>>(facts[name].clone()).unwrap());
            check_epoch(&cluster.nodes[0], &facts, epoch);
        }
    }
}
