//! Folders of secrets on the command line: search and restore, within the permissions of the token.

use std::time::Duration;

use serde_json::json;

use coffer_testkit::cluster::Cluster;

const POLICY: &str = r#"
    path "secret/*" { capabilities = ["create", "read", "update", "delete", "list"] }
    path "secret/metadata/team/hidden/*" { capabilities = ["deny"] }
    path "secret/data/team/fixed" { capabilities = ["read"] }
"#;

#[test]
fn folders_are_searched_and_restored_within_the_tokens_permissions() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "primary", 1);
    let (node, root) = (cluster.active(), cluster.root.as_str());
    node.put_ok("sys/mounts/secret", root, &json!({"type": "kv", "options": {"version": "2"}}));
    node.put_ok("sys/policies/acl/team", root, &json!({"policy": POLICY}));
    let response = node.put_ok("auth/token/create", root, &json!({"policies": ["team"]}));
    let token = response["auth"]["client_token"].as_str().unwrap();
    let put = |path: &str, value: &str| {
        let written = node.put_ok(&format!("secret/data/team/{path}"), root, &json!({"data": {"password": value}}));
        written["data"]["created_time"].as_str().unwrap().to_owned()
    };
    let [.., moment] = ["app/db", "app/web", "hidden/a", "other", "fixed"].map(|path| put(path, "old"));
    std::thread::sleep(Duration::from_millis(5));
    for path in ["app/db", "fixed", "hidden/a", "new"] {
        put(path, "new");
    }

    let coffer = |args: &[&str]| node.coffer(args, &[("VAULT_TOKEN", token)]);
    let (code, output) = coffer(&["kv", "list", "-mount=secret", "-recursive", "-format=json", "team"]);
    assert_eq!(code, 0, "{output}");
    assert_eq!(serde_json::from_str::<Vec<String>>(&output).unwrap(), ["app/db", "app/web", "fixed", "new", "other"]);
    let (code, output) = coffer(&["kv", "list", "-mount=secret", "-search=WEB"]);
    assert!(code == 0 && output.contains("team/app/web") && !output.contains("db"), "{output}");
    assert_eq!(coffer(&["kv", "list", "-mount=secret", "-search=nowhere"]).0, 2);
    let (code, output) = coffer(&["kv", "diff", "-mount=secret", "team/app/db"]);
    assert!(code == 0 && output.contains("~ password = old -> new"), "{output}");

    let time = format!("-time={moment}");
    let (code, output) = coffer(&["kv", "restore", "-mount=secret", &time, "team"]);
    assert_eq!(code, 2, "{output}");
    let expected = [
        "app/db: restored from version 1, as version 3",
        "new: deleted: the secret did not exist at that time",
        "fixed: unchanged: permission denied",
        "hidden/: unchanged: permission denied",
        "deleted with their metadata are not covered",
        "2 secret(s) are unchanged",
    ];
    assert!(expected.iter().all(|line| output.contains(line)) && output.lines().count() == expected.len(), "{output}");
    let now = |path: &str| node.get(&format!("secret/data/team/{path}"), root).unwrap().1["data"]["data"]["password"].clone();
    assert_eq!((now("app/db"), now("hidden/a"), now("fixed")), (json!("old"), json!("new"), json!("new")));
}
