//! Automated snapshots into a folder that survives the loss of nodes.

use std::path::Path;

use serde_json::json;

use crate::support::auto_snapshots::{CONFIG, TIMEOUT, check_snapshot, status};
use coffer_testkit::cluster::Cluster;
use coffer_testkit::wait_until;

fn files(folder: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(folder).into_iter().flatten();
    let mut names: Vec<String> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[test]
fn each_active_node_saves_snapshots_to_the_folder() {
    let temp = tempfile::tempdir().unwrap();
    let folder = temp.path().join("backups");
    let mut cluster = Cluster::start(temp.path(), "blue", 3);
    let root = cluster.root.clone();
    let often = json!({ "interval": "2s", "retain": 2, "storage_type": "local", "path_prefix": folder, "local_max_space": 100_000_000 });
    cluster.active().put_ok(&format!("{CONFIG}/often"), &root, &often);
    let rarely =
        json!({ "interval": "24h", "storage_type": "local", "path_prefix": folder, "file_prefix": "day", "local_max_space": 100_000_000 });
    cluster.active().put_ok(&format!("{CONFIG}/rarely"), &root, &rarely);
    let (code, output) =
        cluster.active().put(&format!("{CONFIG}/gone"), &root, &json!({ "storage_type": "azure-blob", "interval": 1 })).unwrap();
    assert!(code == 400 && output.to_string().contains("use \\\"local\\\" or \\\"aws-s3\\\""), "{output}");
    assert_eq!(cluster.active().call("LIST", CONFIG, &root, None).unwrap().1["data"]["keys"], json!(["often", "rarely"]));

    let number_of = |name: &str| name.rsplit('-').nth(1).unwrap().parse::<u64>().unwrap();
    let frequent_files =
        || files(&folder).into_iter().filter(|name| name.starts_with("vault-snapshot-") && name.ends_with(".snap")).collect::<Vec<_>>();
    wait_until("two snapshots exist", TIMEOUT, || frequent_files().len() == 2);
    let first = number_of(&frequent_files()[0]);
    wait_until("old snapshots are deleted", TIMEOUT, || frequent_files().first().is_some_and(|name| number_of(name) > first));
    wait_until("the daily snapshot exists", TIMEOUT, || status(cluster.active(), &root, "rarely")["last_success_size"].as_u64() > Some(0));
    let rarely = status(cluster.active(), &root, "rarely");
    check_snapshot(cluster.active(), Path::new(rarely["last_snapshot_url"].as_str().unwrap().strip_prefix("file://").unwrap()));
    assert_eq!(rarely["last_success_node"], cluster.active().name);
    assert!(cluster.active().metric("vault_autosnapshots_last_success_time").unwrap() > 1.0e9);

    let killed = cluster.active_index();
    cluster.nodes[killed].kill();
    let last = number_of(frequent_files().last().unwrap());
    wait_until("another node continues", TIMEOUT, || frequent_files().last().is_some_and(|name| number_of(name) > last));
    // A snapshot is not due earlier because another node is active.
    assert_eq!(status(cluster.active(), &root, "rarely")["last_snapshot_start"], rarely["last_snapshot_start"]);
    assert_eq!(files(&folder).iter().filter(|name| name.starts_with("day-")).count(), 1);

    let node = cluster.active();
    assert_eq!(node.call("DELETE", &format!("{CONFIG}/often"), &root, None).unwrap().0, 204);
    node.put_ok(&format!("{CONFIG}/rarely"), &root, &json!({ "interval": "2s", "local_max_space": 1 }));
    wait_until("a snapshot above local_max_space fails", TIMEOUT, || {
        status(node, &root, "rarely")["consecutive_errors"].as_u64() > Some(0)
    });
    let failed = status(node, &root, "rarely");
    assert!(failed["last_snapshot_error"].as_str().unwrap().contains("of local_max_space are taken"), "{failed}");
    assert_eq!(failed["last_snapshot_url"], rarely["last_snapshot_url"], "the last successful snapshot is still reported");
    assert!(node.metric("vault_autosnapshots_save_errors").unwrap() >= 1.0);
    assert!(files(&folder).iter().all(|name| !name.ends_with(".part")));
}
