//! Automated snapshots: into a folder that survives the loss of nodes, and into a bucket.

use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use super::bucket::{BUCKET, Storage};
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::minio::{ACCESS_KEY, REGION, SECRET_KEY};
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(120);
const CONFIG: &str = "sys/storage/raft/snapshot-auto/config";

fn status(node: &Node, token: &str, name: &str) -> Value {
    let response = node.get(&format!("sys/storage/raft/snapshot-auto/status/{name}"), token);
    response.filter(|(status, _)| *status == 200).map_or(Value::Null, |(_, response)| response["data"].clone())
}

fn files(folder: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(folder).into_iter().flatten();
    let mut names: Vec<String> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[track_caller]
fn check_snapshot(node: &Node, file: &Path) {
    let (code, output) = node.coffer(&["operator", "raft", "snapshot", "inspect", &file.display().to_string()], &[]);
    assert_eq!(code, 0, "{output}");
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

fn into_a_bucket(storage: &Storage, folder: &Path) -> Cluster {
    let cluster = Cluster::start(folder, "blue", 1);
    let (node, root) = (&cluster.nodes[0], cluster.root.as_str());
    let settings = json!({
        "interval": "2s", "retain": 2, "storage_type": "aws-s3", "path_prefix": "my backups/blue", "aws_s3_bucket": BUCKET,
        "aws_s3_region": REGION, "aws_s3_endpoint": storage.address, "aws_s3_disable_tls": true, "aws_s3_force_path_style": true,
        "aws_access_key_id": ACCESS_KEY, "aws_secret_access_key": SECRET_KEY, "aws_s3_server_side_encryption": true,
    });
    node.put_ok(&format!("{CONFIG}/s3"), root, &settings);
    let config = node.get(&format!("{CONFIG}/s3"), root).unwrap().1;
    assert!(config["data"]["aws_access_key_id"] == ACCESS_KEY && !config.to_string().contains(SECRET_KEY), "{config}");
    wait_until("two snapshots exist", TIMEOUT, || storage.keys().len() == 2);
    let first = storage.keys()[0].clone();
    wait_until("old snapshots are deleted", TIMEOUT, || storage.keys().first().is_some_and(|key| *key > first));
    let check_newest = || {
        node.put_ok(&format!("{CONFIG}/s3"), root, &json!({ "interval": "24h" }));
        let url = status(node, root, "s3")["last_snapshot_url"].as_str().unwrap().to_owned();
        let key = url.strip_prefix(&format!("s3://{BUCKET}/")).unwrap();
        assert!(key.starts_with("my backups/blue/vault-snapshot-"), "{key}");
        let file = folder.join("downloaded.snap");
        std::fs::write(&file, storage.get_encrypted(key)).unwrap();
        check_snapshot(node, &file);
    };
    check_newest();

    // A snapshot with several parts.
    node.put_ok("sys/mounts/kv", root, &json!({ "type": "kv" }));
    let filler = "x".repeat(1_000_000);
    (0..20).for_each(|number| drop(node.put_ok(&format!("kv/{number}"), root, &json!({ "filler": filler }))));
    node.put_ok(&format!("{CONFIG}/s3"), root, &json!({ "interval": "2s" }));
    wait_until("a large snapshot exists", TIMEOUT, || status(node, root, "s3")["last_success_size"].as_u64() > Some(20_000_000));
    check_newest();

    node.put_ok(&format!("{CONFIG}/s3"), root, &json!({ "aws_s3_bucket": "there-is-none", "interval": "2s" }));
    wait_until("the missing bucket is reported", TIMEOUT, || {
        status(node, root, "s3")["last_snapshot_error"].as_str().is_some_and(|error| error.contains("404: NoSuchBucket"))
    });
    let log = std::fs::read_to_string(node.log_path()).unwrap();
    assert!(log.contains("an automated snapshot failed") && !log.contains("X-Amz") && !log.contains(SECRET_KEY));
    cluster
}

#[test]
fn a_bucket_of_minio_receives_snapshots() {
    let storage = Storage::minio();
    let temp = tempfile::tempdir().unwrap();
    let cluster = into_a_bucket(&storage, temp.path());
    let (node, root) = (cluster.active(), &cluster.root);
    node.put_ok(&format!("{CONFIG}/s3"), root, &json!({ "aws_s3_bucket": BUCKET, "aws_secret_access_key": "another-secret" }));
    wait_until("the invalid signature is reported", TIMEOUT, || {
        status(node, root, "s3")["last_snapshot_error"].as_str().is_some_and(|error| error.contains("403: SignatureDoesNotMatch"))
    });
}

#[test]
fn a_bucket_of_moto_server_receives_snapshots() {
    let storage = Storage::moto();
    let temp = tempfile::tempdir().unwrap();
    into_a_bucket(&storage, temp.path());
}
