//! Plugins that crash, hang, flood or change, and servers that die.

use std::fs;

use serde_json::json;

use crate::support::move_out::Api;
use crate::support::plugins::{
    SHA256, TIMEOUT, active, binary, check_error, child_count, directory, install, issued, log_in, mount, pid, prepare, start,
    wait_for_exit,
};
use coffer_testkit::cluster::Cluster;
use coffer_testkit::wait_until;

#[test]
fn a_faulty_plugin_affects_only_its_own_requests() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start_with(folder.path(), "c", 1, |node| {
        prepare(node);
        node.env.extend(["VAULT_TOKEN", "AZURE_CLIENT_SECRET", "INHERITED"].map(|name| (name, "value".to_owned())));
    });
    let (api, node) = (active(&cluster), &cluster.nodes[0]);
    mount(api);
    let variables = api.get("example/probe/process")["variables"].to_string();
    assert_eq!(["VAULT_TOKEN", "AZURE_CLIENT_SECRET", "INHERITED"].map(|name| variables.contains(name)), [false, false, true]);

    let other = pid(api, "auth/example");
    for round in 1..=3 {
        check_error(api, "PUT example/probe/exit", json!({}), 500, "exit status: 3");
        api.put("example/data/a", json!({ "round": round }));
    }
    assert_eq!((pid(api, "auth/example"), node.metric("coffer_plugin_crashes_total{plugin=\"example\"}")), (other, Some(3.0)));

    api.put("example/probe/flood", json!({}));
    wait_until("log lines are dropped", TIMEOUT, || {
        node.metric("coffer_plugin_log_lines_dropped_total{plugin=\"example\"}") > Some(1000.0)
    });
    assert!(fs::read_to_string(node.log_path()).unwrap().contains("flood"));

    // More revocations hang than the expiration worker runs at a time.
    for number in 0..40 {
        api.put(&format!("example/creds/{number}"), json!({ "ttl": 1, "hang": true }));
    }
    let lease = api.put("auth/example/creds/other", json!({ "ttl": 2 }));
    assert!(lease["lease_id"].as_str().unwrap().starts_with("auth/example/creds/other/"));
    wait_until("the lease of another mount is revoked", TIMEOUT, || api.status("auth/example/creds?list=true") == 404);
}

#[test]
fn a_replaced_binary_fails_its_mounts_and_their_leases_wait() {
    let (_folder, mut cluster) = start(1);
    let (file, keys) = (directory(&cluster.nodes[0]).join("example"), cluster.keys.clone());
    let token = log_in(active(&cluster), "ann")["client_token"].take();
    let lease = active(&cluster).with(&token).put("example/creds/a", json!({ "number": u64::MAX }))["lease_id"].take();
    cluster.nodes[0].kill();
    install(cluster.nodes[0].config(), &file);
    cluster.restart(0, &keys);

    let (api, node) = (active(&cluster), &cluster.nodes[0]);
    check_error(api, "GET example/data/a", json!({}), 503, "checksums did not match");
    check_error(Api { token: "", ..api }, "PUT auth/example/login", json!({}), 503, "checksums did not match");
    check_error(Api { token: "", ..api }, "GET example/data/a", json!({}), 403, "permission denied");
    check_error(api, "DELETE sys/mounts/example", json!({}), 503, "checksums did not match");
    check_error(api, "PUT sys/leases/renew", json!({ "lease_id": lease }), 503, "checksums did not match");
    let status = api.get("sys/plugins/status");
    assert_eq!(status["mounts"]["example/"]["error"], status["binaries"]["secret/example@v1.0.0"]["node c-0"]);
    assert_eq!(
        (&status["mounts"]["example/"]["state"], node.metric("coffer_plugin_mounts_failed{plugin=\"example\"}")),
        (&json!("failed"), Some(2.0))
    );
    api.put("auth/token/revoke", json!({ "token": token }));
    let has_failed = |line: &str| line.contains("revoking a lease failed") && line.contains("failures=0");
    wait_until("the revocation is tried", TIMEOUT, || fs::read_to_string(node.log_path()).unwrap().lines().any(has_failed));

    install(&binary(), &file);
    wait_until("the plugin starts and revokes the lease", TIMEOUT, || api.status("example/creds?list=true") == 404);
}

#[test]
fn plugins_run_on_the_active_node_only_and_die_with_it() {
    let (_folder, mut cluster) = start(3);
    let (leader, standby) = (cluster.active_index(), Api { port: cluster.standby().port, token: &cluster.root });
    standby.fill("example/data/a {\"v\":1}\n example/local/a {\"v\":2}");
    let (lease, before) = (standby.put("example/creds/a", json!({}))["lease_id"].take(), pid(standby, "example"));
    assert_eq!((standby.get("sys/mounts")["example/"]["running_sha256"].take(), child_count(cluster.standby())), (json!(*SHA256), 0));
    install(&binary(), &directory(cluster.active()).join("new"));
    let registered = standby.put("sys/plugins/catalog/secret/new", json!({ "command": "new", "sha256": *SHA256 }));
    assert_eq!(registered["warnings"].as_array().unwrap().len(), 2, "{registered}");

    cluster.nodes[leader].kill();
    wait_for_exit(before);
    let api = active(&cluster);
    assert_eq!((api.get("example/data/a"), api.get("example/local/a")), (json!({ "v": 1 }), json!({ "v": 2 })));
    assert_eq!(api.put("sys/leases/renew", json!({ "lease_id": lease }))["lease_duration"], 900);
    api.put("sys/leases/renew", json!({ "lease_id": lease, "increment": 1 }));
    wait_until("the lease expires", TIMEOUT, || issued(api).is_null());
    let second = pid(api, "example");
    api.put("sys/seal", json!({}));
    wait_for_exit(second);
}

#[test]
fn a_restore_replaces_cached_values_and_a_shutdown_leaves_no_sockets() {
    let (folder, mut cluster) = start(1);
    let (api, file) = (active(&cluster), folder.path().join("snapshot"));
    for (value, command) in [(1, "save"), (2, "restore")] {
        api.put("example/data/a", json!({ "v": value }));
        assert_eq!(api.get("example/data/a")["v"], value);
        let (code, output) =
            cluster.nodes[0].coffer(&["operator", "raft", "snapshot", command, file.to_str().unwrap()], &[("VAULT_TOKEN", api.token)]);
        assert_eq!(code, 0, "{output}");
    }
    assert_eq!(api.get("example/data/a")["v"], 1);

    cluster.nodes[0].terminate();
    let mut names = fs::read_dir(folder.path()).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
    assert_eq!(names.find(|name| name.starts_with("coffer-plugin-")), None);
}
