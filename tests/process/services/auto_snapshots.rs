//! Automated snapshots into a bucket.

use std::path::Path;

use serde_json::json;

use crate::support::auto_snapshots::{CONFIG, TIMEOUT, check_snapshot, status};
use crate::support::bucket::{BUCKET, Storage};
use coffer_testkit::cluster::Cluster;
use coffer_testkit::minio::{ACCESS_KEY, REGION, SECRET_KEY};
use coffer_testkit::wait_until;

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

mod minio {
    use super::*;
    use crate::support::faulty_proxy::{Fault, FaultyProxy};

    #[test]
    fn a_snapshot_through_a_proxy_is_saved_once_and_verified_despite_each_fault() {
        let (storage, folder) = (Storage::minio(), tempfile::tempdir().unwrap());
        let relay = FaultyProxy::to(&storage.address);
        let cluster = Cluster::start_with(folder.path(), "blue", 1, |node| node.env.push(("HTTP_PROXY", relay.url.clone())));
        let (node, root) = (cluster.active(), &cluster.root);
        node.put_ok("sys/mounts/kv", root, &json!({ "type": "kv" }));
        (0..17).for_each(|number| drop(node.put_ok(&format!("kv/{number}"), root, &json!({ "filler": "x".repeat(1_000_000) }))));
        relay.add("PUT partNumber=1", Fault::Error(400, "RequestTimeout"));
        relay.add("POST uploadId=", Fault::Error(200, "InternalError"));
        relay.add("POST uploadId=", Fault::CutAfter(0));
        relay.add("GET .snap?", Fault::Error(503, "SlowDown"));
        relay.add("GET .snap?", Fault::CutAfter(3_000_000));
        let settings = json!({
            "interval": "1s", "retain": 1, "storage_type": "aws-s3", "aws_s3_bucket": BUCKET, "aws_s3_region": REGION,
            "aws_s3_endpoint": "s3.corp.test", "aws_s3_disable_tls": true, "aws_s3_force_path_style": true,
            "aws_access_key_id": ACCESS_KEY, "aws_secret_access_key": SECRET_KEY,
        });
        node.put_ok(&format!("{CONFIG}/s3"), root, &settings);
        let log = || std::fs::read_to_string(node.log_path()).unwrap();
        wait_until("a snapshot has ended", TIMEOUT, || log().contains("an automated snapshot"));
        assert!(relay.is_done() && !log().contains("snapshot failed") && !log().contains("failed to verify"), "{}", log());

        (0..5).for_each(|_| relay.add("GET .snap?", Fault::Error(503, "SlowDown")));
        wait_until("an unread snapshot keeps older ones", TIMEOUT, || log().contains("SlowDown. Older snapshots were kept"));
    }

    #[test]
    fn a_bucket_of_minio_receives_snapshots() {
        let storage = Storage::minio();
        let temp = tempfile::tempdir().unwrap();
        let cluster = into_a_bucket(&storage, temp.path());
        let (node, root) = (cluster.active(), &cluster.root);
        node.put_ok(&format!("{CONFIG}/s3"), root, &json!({ "aws_s3_bucket": BUCKET }));
        wait_until("snapshots work again", TIMEOUT, || status(node, root, "s3")["last_snapshot_error"] == "");
        node.put_ok(&format!("{CONFIG}/s3"), root, &json!({ "interval": "24h" }));
        wait_until("the loss of the newest snapshot is reported", 3 * TIMEOUT, || {
            let url = status(node, root, "s3")["last_snapshot_url"].as_str().unwrap().to_owned();
            storage.delete(url.strip_prefix(&format!("s3://{BUCKET}/")).unwrap());
            std::thread::sleep(std::time::Duration::from_secs(1));
            node.get("sys/health/report", root).unwrap().1.to_string().contains("its newest file is gone")
        });
        node.put_ok(&format!("{CONFIG}/s3"), root, &json!({ "interval": "2s", "aws_secret_access_key": "another-secret" }));
        wait_until("the invalid signature is reported", TIMEOUT, || {
            status(node, root, "s3")["last_snapshot_error"].as_str().is_some_and(|error| error.contains("403: SignatureDoesNotMatch"))
        });
    }
}

mod moto {
    use super::*;

    #[test]
    fn a_bucket_of_moto_server_receives_snapshots() {
        let storage = Storage::moto();
        let temp = tempfile::tempdir().unwrap();
        into_a_bucket(&storage, temp.path());
    }
}
