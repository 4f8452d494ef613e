//! Snapshots that follow the primary, and their verification.

use std::fs;

use serde_json::json;

use crate::support::auto_snapshots::{TIMEOUT, status};
use crate::support::operations::{run_with_keys, start_sites, wait_for_findings};
use crate::support::switchover::switch_over;
use crate::support::sync_replication::{check, put_eventually};
use coffer_testkit::cluster::Cluster;
use coffer_testkit::{free_ports, wait_until};

const AUTO: &str = "sys/storage/raft/snapshot-auto";

#[test]
fn the_schedule_follows_the_primary_and_survives_a_restore() {
    let temp = tempfile::tempdir().unwrap();
    let sites = start_sites(temp.path(), [1, 1, 1], |_| {});
    let [eu, us] = [0, 1].map(|at| (sites[at].active(), sites[at].token.as_str()));
    let early = temp.path().join("early.snap").display().to_string();
    assert_eq!(eu.0.coffer(&["operator", "raft", "snapshot", "save", &early], &[("VAULT_TOKEN", eu.1)]).0, 0);

    let folder = temp.path().join("backups");
    let daily = json!({ "interval": "24h", "storage_type": "local", "path_prefix": folder, "local_max_space": 100_000_000 });
    put_eventually(us.0, us.1, &format!("{AUTO}/set-config/daily"), &daily);
    check(us.0.put(&format!("{AUTO}/config/daily"), us.1, &daily), 400, "can't both have");
    let is_verified = |(node, token)| status(node, token, "daily")["last_verified_start"].as_str().is_some_and(|start| !start.is_empty());
    wait_until("the primary has verified a snapshot", TIMEOUT, || is_verified(eu));
    assert_eq!(status(us.0, us.1, "daily")["last_snapshot_start"], "");

    let (code, output) = eu.0.coffer(&["operator", "raft", "snapshot", "restore", &early], &[("VAULT_TOKEN", eu.1)]);
    assert_eq!(code, 0, "{output}");
    wait_for_findings(eu.0, eu.1, &[]);
    assert_eq!(eu.0.get(&format!("{AUTO}/set-config/daily"), eu.1).unwrap().1["data"]["interval"], 86400);

    switch_over(eu.0, eu.1, &["-to=us"]);
    wait_until("the successor has verified a snapshot", TIMEOUT, || is_verified(us));
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 1, "the successor removes the snapshots of the former primary");

    // Nothing listens at the endpoint.
    let endpoint = format!("http://127.0.0.1:{}", free_ports());
    let mut bucket = json!({
        "interval": "24h", "storage_type": "aws-s3", "aws_s3_bucket": "b", "aws_s3_region": "r", "aws_s3_endpoint": endpoint,
    });
    put_eventually(us.0, us.1, &format!("{AUTO}/set-config/offsite"), &bucket);
    wait_for_findings(us.0, us.1, &["backup_failing us", "backup_not_ready ap", "backup_not_ready eu"]);
    let credentials = json!({"aws_access_key_id": "id", "aws_secret_access_key": "secret"});
    eu.0.put_ok(&format!("{AUTO}/credentials/offsite"), eu.1, &credentials);
    wait_for_findings(us.0, us.1, &["backup_failing us", "backup_not_ready ap"]);
    assert_eq!(eu.0.get(&format!("{AUTO}/credentials/offsite"), eu.1).unwrap().1["data"], json!({"aws_access_key_id": "id"}));
    bucket["aws_secret_access_key"] = json!("secret");
    check(us.0.put(&format!("{AUTO}/set-config/offsite"), us.1, &bucket), 400, "credentials stay with each site");
}

#[test]
fn a_snapshot_is_verified_by_its_cluster_or_with_its_keys() {
    let temp = tempfile::tempdir().unwrap();
    let [own, other] = ["own", "other"].map(|name| Cluster::start(temp.path(), name, 1));
    let node = own.active();
    node.put_ok("sys/mounts/kv", &own.root, &json!({"type": "kv"}));
    node.put_ok("sys/quotas/lease-count/all", &own.root, &json!({"max_leases": 100}));
    node.put_ok("sys/rotate", &own.root, &json!({}));
    node.put_ok("kv/a", &own.root, &json!({"v": "1"}));
    node.put_ok("auth/token/create", &own.root, &json!({"ttl": "1h", "policies": "default"}));
    let [file, cut] = ["a.snap", "cut.snap"].map(|name| temp.path().join(name).display().to_string());
    assert_eq!(node.coffer(&["operator", "raft", "snapshot", "save", &file], &[("VAULT_TOKEN", &own.root)]).0, 0);
    let bytes = fs::read(&file).unwrap();
    fs::write(&cut, &bytes[..bytes.len() - 100]).unwrap();

    for (cluster, args, code, text) in [
        (&own, vec![&*file], 0, "Verified all"),
        (&own, vec!["-offline", &file], 0, "Verified all"),
        (&own, vec![&cut], 2, "damaged"),
        (&own, vec!["-offline", &cut], 2, "damaged"),
        (&other, vec![&file], 2, "other keys than this cluster"),
        (&other, vec!["-offline", &file], 2, "these keys don't open the snapshot"),
    ] {
        let args = [vec!["operator", "raft", "snapshot", "verify"], args].concat();
        let (actual, output) = run_with_keys(cluster.active(), &cluster.root, &args, &cluster.keys);
        assert!(actual == code && output.contains(text), "{args:?}: {output}");
    }
}
