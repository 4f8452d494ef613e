//! Plugins on secondaries, and across promotions.

use serde_json::{Value, json};

use crate::support::dr::operation_token;
use crate::support::move_out::Api;
use crate::support::pair::{Pair, start_pair_with};
use crate::support::plugins::{
    SHA256, TIMEOUT, active, binary, check_error, child_count, directory, install, issued, log_in, mount, pid, prepare, start,
    wait_for_exit,
};
use coffer_testkit::cluster::{Cluster, dr};
use coffer_testkit::wait_until;

const PERFORMANCE: &str = "sys/replication/performance";

fn apis(pair: &Pair) -> (Api<'_>, Api<'_>) {
    (Api::of(&pair.primary), Api { port: pair.secondary.nodes[0].port, token: &pair.tester })
}

#[test]
fn a_secondary_forwards_shared_writes_and_keeps_its_tokens_and_leases() {
    let pair = start_pair_with(1, prepare);
    let (primary, secondary) = apis(&pair);
    mount(secondary);
    secondary
        .fill("example/data/a {\"v\":1}\n example/local/a {\"v\":1}\n sys/mounts/own {\"type\":\"example\",\"local\":true}\n own/data/a");
    assert_eq!([primary, secondary].map(|api| [api.status("example/data/a"), api.status("example/local/a")]), [[200, 404], [200, 200]]);
    assert_eq!([primary, secondary].map(|api| api.get("example/probe/system")["replication"].take()), [32 | 8192, 64 | 8192]);
    primary.put("example/data/a", json!({ "v": 2 }));
    wait_until("the plugin's cache is invalidated", TIMEOUT, || secondary.get("example/data/a")["v"] == 2);

    secondary.put("auth/example/data/once", json!({ "password": "s3cr3t", "once": true, "policy": "user" }));
    let token = log_in(secondary, "once")["client_token"].take();
    check_error(primary, "PUT auth/example/login", json!({ "name": "once", "password": "s3cr3t" }), 400, "invalid name");
    assert_eq!(primary.with(&token).status("auth/token/lookup-self"), 403);
    let lease = json!({ "lease_id": secondary.with(&token).put("example/creds/a", json!({}))["lease_id"] });
    assert_eq!(issued(primary), json!(["a"]));
    check_error(primary, "PUT sys/leases/lookup", lease.clone(), 400, "invalid lease");
    secondary.put("sys/leases/revoke", lease);
    assert_eq!(issued(primary), json!(null));

    let before = pid(secondary, "example");
    primary.put("sys/plugins/reload/secret/example", json!({ "scope": "global" }));
    wait_until("the secondary reloads", TIMEOUT, || pid(secondary, "example") != before);
    let filtered = pid(secondary, "auth/example");
    primary.put(&format!("{PERFORMANCE}/primary/paths-filter/s1"), json!({ "mode": "deny", "paths": ["auth/example/"] }));
    wait_for_exit(filtered);
    assert_eq!(primary.status("auth/example/data/ann"), 200);
}

#[test]
fn a_secondary_revokes_the_leases_of_a_plugin_that_is_filtered_out_or_disabled() {
    let pair = start_pair_with(1, prepare);
    let (primary, secondary) = apis(&pair);
    mount(secondary);
    secondary.put("sys/mounts/disabled", json!({ "type": "example" }));
    for path in ["example/creds/a", "disabled/creds/a"] {
        secondary.put(path, json!({}));
    }
    let has_leases = |mount: &str| secondary.status(&format!("sys/leases/lookup/{mount}/?list=true")) != 404;
    assert!(has_leases("example") && has_leases("disabled"));
    pair.primary.active().must("DELETE", "sys/mounts/disabled", primary.token, &Value::Null).unwrap();
    wait_until("the lease of the disabled mount is revoked", TIMEOUT, || !has_leases("disabled"));
    primary.put(&format!("{PERFORMANCE}/primary/paths-filter/s1"), json!({ "mode": "deny", "paths": ["example/"] }));
    wait_until("the lease of the hidden mount is revoked", TIMEOUT, || !has_leases("example"));
    assert_eq!(issued(primary), json!(null));
}

#[test]
fn a_promotion_warns_of_missing_binaries_and_fences_the_old_plugin() {
    let pair = start_pair_with(1, prepare);
    let (primary, secondary) = apis(&pair);
    install(&binary(), &directory(&pair.primary.nodes[0]).join("new"));
    let registered = primary.put("sys/plugins/catalog/secret/new", json!({ "command": "new", "sha256": *SHA256 }));
    assert!(registered["warnings"].to_string().contains("site s1, node secondary-0: cannot open"), "{registered}");
    mount(secondary);
    let promote = |dry_run| secondary.put(&format!("{PERFORMANCE}/secondary/promote"), json!({ "dry_run": dry_run, "force": true }));
    assert!(promote(true)["warnings"].to_string().contains("Plugin secret/new on node secondary-0"));
    promote(false);
    secondary.put("example/data/a", json!({ "v": 1 }));
    check_error(primary, "PUT example/data/b", json!({ "v": 1 }), 503, "this primary was replaced");
    assert_eq!([primary, secondary].map(|api| api.get("example/probe/system")["replication"].take()), [64 | 8192, 32 | 8192]);
}

#[test]
fn strict_durability_applies_to_each_write_of_a_plugin() {
    let mut pair = start_pair_with(1, prepare);
    let primary = Api::of(&pair.primary);
    mount(primary);
    primary.put("sys/replication/config", json!({ "durability": "sync-strict" }));
    wait_until("a secondary confirms writes", TIMEOUT, || primary.text("PUT", "example/data/a", "{\"v\":1}").unwrap().0 == 204);
    pair.secondary.nodes[0].kill();
    let (status, text) = primary.text("PUT", "example/data/a", "{\"v\":2}").unwrap();
    assert!(status >= 500 && text.contains("secondary"), "{status} {text}");
    let (status, text) = primary.text("GET", "example/data/a", "").unwrap();
    assert!(status == 503 || text.contains("{\"v\":1}"), "{status} {text}");
}

#[test]
fn a_dr_secondary_starts_plugins_at_its_promotion() {
    let (folder, primary) = start(1);
    let (api, copy) = (active(&primary), Cluster::start_with(folder.path(), "dr", 1, prepare));
    dr::add_dr_secondary(primary.active(), api.token, &copy, "dr");
    let (lease, node) = (api.put("example/creds/a", json!({}))["lease_id"].take(), &copy.nodes[0]);
    api.put("example/local/a", json!({ "v": 1 }));
    dr::wait_until_equal(primary.active(), node);
    // A busy node may not hash its binaries within the time limit of one query.
    wait_until("the DR secondary reports the binary", TIMEOUT, || {
        api.get("sys/plugins/status")["binaries"]["auth/example"]["DR site dr, node dr-0"] == "ok"
    });
    assert_eq!(child_count(node), 0);
    let (before, token) = (pid(api, "example"), operation_token(node, &primary.keys));
    node.put_ok("sys/replication/dr/secondary/promote", "", &json!({ "dr_operation_token": token, "force": true }));
    let api = Api { port: node.port, ..api };
    wait_until("the promoted cluster serves the mount", TIMEOUT, || api.status("example/local/a") == 200);
    api.put("sys/leases/revoke", json!({ "lease_id": lease }));
    assert_eq!(issued(api), json!(null));
    wait_for_exit(before);
}
