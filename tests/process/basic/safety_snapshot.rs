//! A cluster with data becomes a secondary: it saves a snapshot first, which another cluster can restore.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use coffer_testkit::cluster::Cluster;
use coffer_testkit::cluster::performance::activation_token;
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(60);
const ENABLE: &str = "sys/replication/performance/secondary/enable";

fn warnings(response: &Value) -> String {
    response["warnings"].as_array().into_iter().flatten().map(|text| format!("{}\n", text.as_str().unwrap())).collect()
}

#[test]
fn a_new_secondary_saves_its_data_first_and_it_can_be_restored() {
    let folder = tempfile::tempdir().unwrap();
    let primary = Cluster::start(folder.path(), "first", 1);
    primary.active().put_ok("sys/replication/performance/primary/enable", &primary.root, &json!({}));
    wait_until("the primary serves", TIMEOUT, || primary.nodes[0].health() == 200);
    // A file in place of the folder makes the snapshot fail.
    std::fs::write(folder.path().join("file"), "").unwrap();
    let setting = format!("replication {{ kept_snapshots_path = \"{}\" }}\nstorage", folder.path().join("file/kept").display());
    let mut second = Cluster::start_with(folder.path(), "second", 1, |node| node.configure("storage", &setting));
    let root = second.root.clone();
    second.nodes[0].put_ok("sys/mounts/own", &root, &json!({ "type": "kv" }));
    second.nodes[0].put_ok("own/a", &root, &json!({ "kept": "yes" }));

    let token = activation_token(primary.active(), &primary.root, "second");
    let (status, error) = second.nodes[0].put(ENABLE, &root, &json!({ "token": token })).unwrap();
    assert_eq!(status, 503, "{error}");
    assert!(error.to_string().contains("Nothing was changed") && error.to_string().contains("skip_snapshot=true"), "{error}");
    second.nodes[0].put_ok("own/b", &root, &json!({ "written": "again" }));

    // The failure has not used up the activation token. Now the snapshot succeeds.
    second.nodes[0].terminate();
    second.nodes[0].configure(&setting, "storage");
    second.nodes[0].start();
    second.nodes[0].unseal(&second.keys);
    wait_until("the node serves", TIMEOUT, || second.nodes[0].health() == 200);
    let dry = second.nodes[0].put_ok(ENABLE, &root, &json!({ "token": token, "dry_run": true }));
    assert!(warnings(&dry).contains("it saves a snapshot of itself to"), "{dry}");
    let warning = warnings(&second.nodes[0].put_ok(ENABLE, &root, &json!({ "token": token })));
    let command = warning.split_once("operator raft snapshot restore -force ").expect("the warning contains the restore command").1;
    let file = command.split_once(". ").unwrap().0;
    assert!(warning.contains("on the node second-0, and is kept for 720h "), "{warning}");
    assert_eq!(Path::new(file).metadata().unwrap().permissions().mode() & 0o777, 0o600);
    wait_until("the secondary has the shared data", TIMEOUT, || {
        let status = second.nodes[0].get("sys/replication/performance/status", "");
        status.is_some_and(|(_, status)| status["data"]["state"] == "stream-wals")
    });
    assert_ne!(second.nodes[0].get("own/a", &primary.root).map(|(status, _)| status), Some(200));

    let third = Cluster::start(folder.path(), "third", 1);
    let (code, error) =
        third.nodes[0].coffer(&["operator", "raft", "snapshot", "restore", "-force", file], &[("VAULT_TOKEN", &third.root)]);
    assert_eq!(code, 0, "{error}");
    wait_until("the node is sealed", TIMEOUT, || third.nodes[0].health() == 503);
    third.nodes[0].unseal(&second.keys);
    wait_until("the earlier data is restored", TIMEOUT, || third.nodes[0].get("own/b", &root).is_some_and(|(status, _)| status == 200));
    assert_eq!(third.nodes[0].get("own/a", &root).unwrap().1["data"]["kept"], "yes");
}

#[test]
fn no_snapshot_is_saved_of_an_empty_cluster_or_with_skip_snapshot() {
    let folder = tempfile::tempdir().unwrap();
    let primary = Cluster::start(folder.path(), "first", 1);
    primary.active().put_ok("sys/replication/performance/primary/enable", &primary.root, &json!({}));
    wait_until("the primary serves", TIMEOUT, || primary.nodes[0].health() == 200);
    for (name, has_data) in [("fresh", false), ("unwanted", true)] {
        let other = Cluster::start(folder.path(), name, 1);
        if has_data {
            other.nodes[0].put_ok("cubbyhole/a", &other.root, &json!({ "a": "b" }));
        }
        let enable = json!({ "token": activation_token(primary.active(), &primary.root, name), "skip_snapshot": has_data });
        let warning = warnings(&other.nodes[0].put_ok(ENABLE, &other.root, &enable));
        assert!(!warning.contains("was saved to"), "{warning}");
        assert!(!folder.path().join(format!("{name}-0/kept-snapshots")).exists());
    }
}
