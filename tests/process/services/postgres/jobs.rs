//! Jobs and expiration with a real PostgreSQL, whose revocations stall or fail for as long as a test wants.

use serde_json::{Value, json};

use crate::support::jobs::{Database, issue, status};
use crate::support::roles::TIMEOUT;
use coffer_testkit::cluster::performance::{replication_put, wait_until_equal};
use coffer_testkit::cluster::{Client, Cluster, Set, database, performance};
use coffer_testkit::wait_until;

fn jobs(node: &Client, token: &str, namespace: &str) -> Vec<Value> {
    let (status, body) = node.call("LIST", &format!("{namespace}sys/jobs"), token, None).unwrap();
    assert!([200, 404].contains(&status), "{body}");
    body["data"]["key_info"].as_object().into_iter().flat_map(|jobs| jobs.values().cloned()).collect()
}

#[test]
fn a_strict_set_accepts_writes_while_a_secondary_revokes_the_leases_of_removed_mounts() {
    let database = Database::start();
    let folder = tempfile::tempdir().unwrap();
    let [primary, mut secondary] = Set::new(folder.path()).secondary("second").start();
    let (node, root) = (primary.active(), &primary.root);
    node.put_ok("sys/namespaces/team", root, &json!({}));
    let mounts = [("", "disabled"), ("", "moved"), ("team/", "db")];
    mounts.iter().for_each(|(namespace, path)| database.mount(&primary, namespace, path));
    wait_until_equal(node, secondary.active());
    let leases = mounts.map(|(namespace, path)| issue(secondary.active(), &secondary.token, &format!("{namespace}{path}/creds/gated"), 6));
    node.put_ok("sys/replication/config", root, &json!({"durability": "sync-strict"}));
    wait_until("the secondary is in sync", TIMEOUT, || node.put("shared/a", root, &json!({"v": 1})).unwrap().0 < 300);

    assert!(status(node, root, "DELETE sys/mounts/disabled") < 300);
    node.put_ok("sys/remount", root, &json!({"from": "moved", "to": "elsewhere"}));
    assert_eq!(status(node, root, "DELETE sys/namespaces/team"), 200);
    node.put_ok("shared/a", root, &json!({"v": 2}));
    wait_until("the secondary has a job for each mount", TIMEOUT, || {
        jobs(secondary.active(), &secondary.token, "").iter().filter(|job| job["type"] == "clean-up-mount").count() == 3
    });
    wait_until("the primary has deleted the rows", TIMEOUT, || jobs(node, root, "").is_empty());
    wait_until_equal(node, secondary.active());
    assert_eq!(database.0.user_count(), 18);
    for lease in &leases[..2] {
        assert_eq!(secondary.active().put("sys/leases/renew", &secondary.token, &json!({"lease_id": lease})).unwrap().0, 400);
    }

    secondary.nodes[0].kill();
    database.set_gate("open");
    secondary.restart(0, &primary.keys);
    issue(secondary.active(), &secondary.token, "elsewhere/creds/free", 1);
    wait_until("the jobs are complete", 3 * TIMEOUT, || jobs(secondary.active(), &secondary.token, "").is_empty());
    assert_eq!(database.0.user_count(), 1);
}

#[test]
fn a_mount_that_a_filter_hid_keeps_only_the_leases_since_its_return() {
    let database = Database::start();
    database.set_gate("fail");
    let folder = tempfile::tempdir().unwrap();
    let [primary, secondary] = Set::new(folder.path()).secondary("second").start();
    let (node, token) = (secondary.active(), &secondary.token);
    database.mount(&primary, "", "db");
    wait_until_equal(primary.active(), node);
    issue(node, token, "db/creds/gated", 3);
    issue(node, token, "db/creds/free", 3);
    replication_put(primary.active(), &primary.root, "primary/paths-filter/second", &json!({"mode": "deny", "paths": "db/"}));
    database.wait_for_users(3);

    assert!(status(primary.active(), &primary.root, "DELETE sys/replication/performance/primary/paths-filter/second") < 300);
    wait_until_equal(primary.active(), node);
    performance::wait_for_streaming(node);
    issue(node, token, "db/creds/free", 1);
    database.set_gate("open");
    wait_until("the job is complete", 3 * TIMEOUT, || jobs(node, token, "").is_empty());
    assert_eq!(database.0.user_count(), 1);
}

#[test]
fn a_stalled_mount_delays_no_other_revocation() {
    let database = Database::start();
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "stalled", 1);
    let (node, root) = (cluster.active(), &cluster.root);
    for (path, role, count) in [("a", "gated", 100), ("b", "free", 1)] {
        database.mount(&cluster, "", path);
        let token = node.put_ok("auth/token/create", root, &json!({}))["auth"]["client_token"].take();
        issue(node, token.as_str().unwrap(), &format!("{path}/creds/{role}"), count);
        node.put_ok("auth/token/revoke", root, &json!({"token": token}));
    }
    database.wait_for_users(100);
    assert!(node.metric("coffer_lease_revoke_failures_total").unwrap_or(0.0) < 64.0, "the revocation has waited for timeouts");

    for (namespace, role) in [("first/", "gated"), ("second/", "free")] {
        node.put_ok(&format!("sys/namespaces/{}", namespace.trim_end_matches('/')), root, &json!({}));
        database.mount(&cluster, namespace, "db");
        issue(node, root, &format!("{namespace}db/creds/{role}"), 20);
        assert_eq!(status(node, root, &format!("DELETE sys/namespaces/{namespace}")), 200);
    }
    database.wait_for_users(120);
    database.set_gate("open");
    database.wait_for_users(0);
}

#[test]
fn disabling_and_moving_continue_after_a_timeout_and_a_failover() {
    let database = Database::start();
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start_with(folder.path(), "timeout", 3, |node| {
        let config = std::fs::read_to_string(node.config()).unwrap();
        std::fs::write(node.config(), format!("default_max_request_duration = \"15s\"\n{config}")).unwrap();
    });
    let root = &cluster.root.clone();
    for (path, method, endpoint) in [("a", "DELETE", "sys/mounts/a"), ("b", "POST", "sys/remount")] {
        database.mount(&cluster, "", path);
        issue(cluster.active(), root, &format!("{path}/creds/gated"), 5);
        let (status, body) = cluster.standby().call(method, endpoint, root, Some(&json!({"from": "b", "to": "c"}))).unwrap();
        assert!(status == 500 && body.to_string().contains("sys/jobs/"), "{status} {body}");
    }
    let active = cluster.active_index();
    cluster.nodes[active].kill();
    database.set_gate("open");
    database.wait_for_users(0);
    let mount_statuses = || ["a", "b", "c"].map(|path| status(cluster.active(), root, &format!("GET sys/mounts/{path}")));
    wait_until("the mounts are disabled and moved", TIMEOUT, || mount_statuses() == [400, 400, 200]);
}

#[test]
fn a_failed_job_keeps_its_mount_until_an_operator_of_its_namespace_retries_it() {
    let database = Database::start();
    database.set_gate("fail");
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "failed", 1);
    let (node, root) = (cluster.active(), &cluster.root);
    for name in ["team", "other"] {
        node.put_ok(&format!("sys/namespaces/{name}"), root, &json!({}));
    }
    database.mount(&cluster, "team/", "db");
    let lease = issue(node, root, "team/db/creds/gated", 3);
    let coffer = |args: &[&str]| node.coffer(args, &[("VAULT_TOKEN", root), ("VAULT_NAMESPACE", "team"), ("VAULT_MAX_RETRIES", "0")]);
    let (code, output) = coffer(&["secrets", "disable", "db"]);
    assert!(code == 2 && output.contains("the gate is closed"), "{output}");
    let (_, output) = coffer(&["jobs"]);
    assert!(["disable-mount", " db/", "failed", "0/3", "the gate is closed"].iter().all(|text| output.contains(text)), "{output}");

    let job = jobs(node, root, "").remove(0);
    let id = job["id"].as_str().unwrap();
    assert_eq!(job["path"], "team/db/");
    assert!(jobs(node, root, "other/").is_empty());
    assert_eq!(status(node, root, &format!("POST other/sys/jobs/{id}/retry")), 404);
    assert_eq!(coffer(&["jobs", "-cancel", id]).0, 0);
    assert_eq!(coffer(&["jobs", "-wait", id]).0, 2);
    node.put_ok("team/sys/leases/renew", root, &json!({"lease_id": lease}));

    database.set_gate("open");
    assert_eq!(coffer(&["jobs", "-retry", "-wait", id]).0, 0);
    assert_eq!((database.0.user_count(), status(node, root, "GET team/sys/mounts/db")), (0, 400));
    assert_eq!(status(node, root, &format!("POST sys/jobs/{id}/retry")), 400);
}

/// PostgreSQL rejects concurrent changes of one table's privileges.
#[test]
fn a_mount_is_disabled_although_its_revocations_conflict() {
    let Database(server) = Database::start();
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "conflicts", 1);
    let (node, root) = (cluster.active(), &cluster.root);
    database::set_up(node, root, &server);
    issue(node, root, "database/creds/app", 40);
    assert_eq!(status(node, root, "DELETE sys/mounts/database"), 204);
    assert_eq!(server.user_count(), 0);
}
