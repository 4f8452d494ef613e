//! A performance secondary sends events about the secrets that it receives from its primary.

use std::io::{BufRead, BufReader};

use serde_json::{Value, json};

use crate::support::roles::TIMEOUT;
use coffer_testkit::cluster::Cluster;
use coffer_testkit::cluster::performance::{activate, start_primary};

#[test]
fn a_secondary_reports_changes_of_shared_secrets() {
    let folder = tempfile::tempdir().unwrap();
    let (first, second) = (start_primary(folder.path()), Cluster::start(folder.path(), "second", 1));
    let (a, b, root) = (&first.nodes[0], &second.nodes[0], first.root.as_str());
    a.put_ok("sys/mounts/v1", root, &json!({"type": "kv"}));
    a.put_ok("sys/mounts/v2", root, &json!({"type": "kv", "options": {"version": "2"}}));
    let rules = r#"path "sys/events/*" { capabilities = ["read"] }
        path "v*" { capabilities = ["subscribe", "create", "update"] subscribe_event_types = ["*"] }"#;
    a.put_ok("sys/policies/acl/events", root, &json!({ "policy": rules }));
    a.put_ok("auth/userpass/users/app", root, &json!({"password": "changeme", "policies": "events"}));
    activate(a, root, &second, "second");
    let login = b.put_ok("auth/userpass/login/app", "", &json!({"password": "changeme"}));
    let token = login["auth"]["client_token"].as_str().unwrap();

    let request = ureq::get(format!("http://127.0.0.1:{}/v1/sys/events/subscribe/kv*", b.port)).header("X-Vault-Token", token);
    let response = request.config().timeout_global(Some(TIMEOUT)).build().call().unwrap();
    let mut lines = BufReader::new(response.into_body().into_reader()).lines();
    let mut check = |kind: &str, path: &str, version: Option<&str>| {
        let event: Value = serde_json::from_str(&lines.next().unwrap().unwrap()).unwrap();
        let metadata = &event["data"]["event"]["metadata"];
        let actual = (event["data"]["event_type"].as_str(), metadata["data_path"].as_str(), metadata["current_version"].as_str());
        assert_eq!(actual, (Some(kind), Some(path), version));
    };
    let delete = |path: &str| assert_eq!(a.call("DELETE", path, root, None).unwrap().0, 204);

    a.put_ok("v2/data/app/db", root, &json!({"data": {"v": 1}}));
    check("kv-v2/data-write", "v2/data/app/db", Some("1"));
    // A write through the secondary is reported once.
    b.put_ok("v2/data/app/db", token, &json!({"data": {"v": 2}}));
    check("kv-v2/data-write", "v2/data/app/db", Some("2"));
    delete("v2/data/app/db");
    check("kv-v2/data-delete", "v2/data/app/db", Some("2"));
    a.put_ok("v2/metadata/app/db", root, &json!({"max_versions": 3}));
    check("kv-v2/metadata-write", "v2/data/app/db", None);
    delete("v2/metadata/app/db");
    check("kv-v2/metadata-delete", "v2/data/app/db", None);
    check("kv-v2/data-delete", "v2/data/app/db", None);
    a.put_ok("v1/app", root, &json!({"v": 1}));
    check("kv-v1/write", "v1/app", None);
    delete("v1/app");
    check("kv-v1/delete", "v1/app", None);
}
