//! Local rows never leave their cluster. Searches the files of the other cluster, including its log, for each row.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use crate::support::plaintext_scanner::PlaintextScanner;
use coffer::storage::{RocksOptions, RocksStore, StateStore};
use coffer::types::{KeyPrefix, RowKey, Scope};
use coffer_testkit::cluster::performance::{activate, add_tester, status, wait_for_role};
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Local rows that every cluster has, with different values.
const IN_EVERY_CLUSTER: &[&str] = &["sys/mount-epoch", "sys/mount/secret/cubbyhole", "sys/token/batch-key", "sys/token/salt"];

fn rows(store: &RocksStore, scope: Scope) -> BTreeMap<Arc<str>, Vec<u8>> {
    let paths = store.reader().list(&KeyPrefix::new(scope, ""), None, usize::MAX).unwrap();
    paths.into_iter().map(|path| (path.clone(), store.get(&RowKey::new(scope, path)).unwrap().unwrap().value.to_vec())).collect()
}

/// Creates tokens, leases, a cubbyhole, a local mount with data and a local user. `name` is part of their names.
fn fill(node: &Node, token: &str, name: &str) {
    let child = node.put_ok("auth/token/create", token, &json!({"policies": ["default"], "ttl": "1h", "renewable": true}));
    let child = child["auth"]["client_token"].as_str().unwrap().to_owned();
    node.put_ok("cubbyhole/note", &child, &json!({ "v": name }));
    node.put_ok(&format!("sys/mounts/local-{name}"), token, &json!({"type": "kv", "local": true}));
    node.put_ok(&format!("local-{name}/row-of-{name}"), token, &json!({ "v": name }));
    node.put_ok(&format!("sys/auth/users-{name}"), token, &json!({"type": "userpass", "local": true}));
    node.put_ok(&format!("auth/users-{name}/users/user-of-{name}"), token, &json!({"password": "changeme", "policies": "default"}));
    node.put_ok(&format!("auth/users-{name}/login/user-of-{name}"), "", &json!({"password": "changeme"}));
    node.put(&format!("auth/users-{name}/login/user-of-{name}"), "", &json!({"password": "wrong"}));
}

#[test]
fn local_rows_do_not_appear_in_the_files_of_the_other_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let (mut first, mut second) = (Cluster::start(folder.path(), "first", 1), Cluster::start(folder.path(), "second", 1));
    let root = first.root.clone();
    let (a, b) = (&first.nodes[0], &second.nodes[0]);
    add_tester(a, &root);
    a.put_ok("sys/mounts/shared", &root, &json!({"type": "kv"}));
    // Create some rows before and some after activating the secondary.
    fill(a, &root, "early");
    a.put_ok("sys/replication/performance/primary/enable", &root, &json!({}));
    wait_for_role(a, "primary");
    let tester = &activate(a, &root, &second, "second");
    let token_info = b.get("auth/token/lookup-self", tester).unwrap().1["data"].clone();
    a.put("auth/userpass/login/tester", "", &json!({"password": "wrong"}));
    b.put("auth/userpass/login/tester", "", &json!({"password": "wrong"}));
    fill(a, &root, "primary");
    fill(b, tester, "secondary");
    b.put_ok("shared/forwarded", tester, &json!({"v": "by a token that stays there"}));
    wait_until("the secondary is up to date", TIMEOUT, || status(a)["merkle_root"] == status(b)["merkle_root"]);
    first.nodes[0].terminate();
    second.nodes[0].terminate();

    let open = |name: &str| RocksStore::open(RocksOptions::new(folder.path().join(name).join("state"))).unwrap();
    let (first_store, second_store) = (open("first-0"), open("second-0"));
    assert_eq!(rows(&first_store, Scope::Shared), rows(&second_store, Scope::Shared), "shared rows are the same bytes on both sides");
    let (of_a, of_b) = (rows(&first_store, Scope::Local), rows(&second_store, Scope::Local));
    drop((first_store, second_store));
    let both: Vec<&str> = of_a.keys().filter(|path| of_b.contains_key(*path)).map(AsRef::as_ref).collect();
    let both: Vec<&str> = both.into_iter().filter(|path| !path.starts_with("sys/lockout/")).collect();
    assert_eq!(both, IN_EVERY_CLUSTER);
    for rows in [&of_a, &of_b] {
        for kind in
            ["sys/token/id/", "sys/token/accessor/", "sys/lease/due/", "cubbyhole/", "sys/mount/secret/local-", "sys/mount/auth/users-"]
        {
            assert!(rows.keys().any(|path| path.starts_with(kind)), "there are rows below {kind}: {:?}", rows.keys());
        }
    }

    let needles = |rows: &BTreeMap<Arc<str>, Vec<u8>>| {
        let mut needles = PlaintextScanner::new();
        for (path, value) in rows {
            // Every value is encrypted with its own nonce, so equal bytes mean the same row.
            needles.add("the value of a local row", value);
            if !IN_EVERY_CLUSTER.contains(&&**path) && !path.starts_with("sys/lockout/") {
                needles.add("the path of a local row", path.as_bytes());
            }
        }
        needles
    };
    let (mut of_a, mut of_b) = (needles(&of_a), needles(&of_b));
    of_a.add("the root token", &root);
    of_b.add("a token of the secondary", tester);
    of_b.add("its accessor", token_info["accessor"].as_str().unwrap());
    let search = |needles: &PlaintextScanner, name: &str| needles.matches_below(Path::new(&folder.path().join(name)));
    // Test the search itself: it finds the rows in the files of their own cluster.
    for (needles, own) in [(&of_a, "first-0"), (&of_b, "second-0")] {
        let matches = search(needles, own).join("\n");
        assert!(matches.contains("the value of a local row") && matches.contains("the path of a local row"), "{matches}");
    }
    for (needles, other_data) in [(&of_a, "second-0"), (&of_b, "first-0")] {
        let matches = search(needles, other_data);
        assert!(matches.is_empty(), "{matches:#?}");
    }
}
