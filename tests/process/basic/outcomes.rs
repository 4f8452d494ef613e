//! A command succeeds only if all of its work is done, and prints nothing misleading.

use serde_json::json;

use crate::support::command::run;
use coffer_testkit::cluster::Cluster;

#[test]
fn work_that_is_left_undone_is_a_failure() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "outcomes", 1);
    run(&cluster, "secrets enable -path=app kv-v2", 0);
    run(&cluster, "write app/config max_versions=1", 0);
    let first = cluster.active().put_ok("app/data/a/db", &cluster.root, &json!({"data": {"password": "1"}}));
    std::thread::sleep(std::time::Duration::from_millis(20));
    run(&cluster, "kv put app/a/db password=2", 0);
    let time = first["data"]["created_time"].as_str().unwrap();
    assert!(run(&cluster, &format!("kv restore -mount=app -time={time} a"), 2).contains("1 secret(s) are unchanged"));

    run(&cluster, "kv put app/b/db password=3", 0);
    let file = folder.path().join("agent.hcl");
    let output = run(&cluster, &format!("agent generate-config -type=env-template -path=app/* {}", file.display()), 1);
    assert!(output.contains("DB_PASSWORD") && !file.exists(), "{output}");
}

#[test]
fn input_that_is_probably_a_mistake_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "mistakes", 1);
    run(&cluster, "auth enable approle", 0);
    assert!(run(&cluster, "write auth/approle/role/r secret_id_num_use=1", 2).contains(r#"did you mean "secret_id_num_uses""#));
    run(&cluster, "read auth/approle/role/r", 2);
    assert!(run(&cluster, "write sys/replication/drill site=us dry-run=true", 2).contains("unknown parameters: dry-run"));

    run(&cluster, "auth enable userpass", 0);
    let file = folder.path().join("password");
    for (content, code, message) in [("", 1, "is empty"), ("p\n", 0, "part of the password")] {
        std::fs::write(&file, content).unwrap();
        assert!(run(&cluster, &format!("write auth/userpass/users/u password=@{}", file.display()), code).contains(message));
    }

    cluster.active().put_ok("sys/mounts/real", &cluster.root, &json!({"type": "kv", "description": "first\nfake/    kv"}));
    let listing = run(&cluster, "secrets list", 0);
    assert!(listing.contains("fake/") && !listing.lines().any(|line| line.starts_with("fake/")), "{listing}");
}
