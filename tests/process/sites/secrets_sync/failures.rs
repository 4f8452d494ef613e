//! Copies end with the current value after a crash, a promotion, a restore and a theft at the source.

use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use serde_json::json;

use crate::support::TIMEOUT;
use crate::support::move_out::Api;
use crate::support::secrets_sync::{Line, SHOP, accept, associate, coffer, enable_kv, put, value_at, wait_for_value, wait_until_idle};
use crate::support::snapshots::snapshot;
use crate::support::switchover::switch_over;
use coffer_testkit::cluster::performance::{replication_put, wait_for_role, wait_until_equal};
use coffer_testkit::cluster::{Cluster, Set};
use coffer_testkit::wait_until;

fn active(cluster: &Cluster) -> Api<'_> {
    Api { port: cluster.active().port, token: &cluster.token }
}

/// Starts a shop behind a line, and syncs all of a new mount with the secrets `a` and `b` to it.
fn start_shop(folder: &Path, hq: Api<'_>) -> (Cluster, Line) {
    let shop = Cluster::start(folder, "shop", 1);
    [hq, Api::of(&shop)].into_iter().for_each(enable_kv);
    ["a", "b"].iter().for_each(|path| put(hq, path, "first"));
    let (mut fields, line) = (accept(Api::of(&shop), folder, ""), Line::to(shop.nodes[0].port));
    fields["addresses"] = line.server.url.as_str().into();
    hq.put(SHOP, fields);
    assert_eq!(associate(hq, SHOP, "/")["sync_status"], "SYNCED");
    (shop, line)
}

#[track_caller]
fn check_silent(line: &Line) {
    line.server.take_requests();
    sleep(Duration::from_secs(2));
    assert_eq!(line.server.take_requests(), [""; 0]);
}

#[test]
fn the_next_active_node_sends_what_a_killed_one_has_left() {
    let folder = tempfile::tempdir().unwrap();
    let mut hq = Cluster::start(folder.path(), "hq", 3);
    let (shop, line) = start_shop(folder.path(), active(&hq));
    line.block(Some(""));
    put(active(&hq), "a", "second");
    active(&hq).call("DELETE", "secret/metadata/b", "");
    // Longer than a sent mark would stay.
    sleep(Duration::from_secs(11));
    let killed = hq.active_index();
    hq.nodes[killed].kill();
    line.block(None);
    wait_for_value(Api::of(&shop), "a", Some("second"));
    wait_for_value(Api::of(&shop), "b", None);
    assert_eq!(wait_until_idle(active(&hq), SHOP)["checked_secrets"], 0, "the marks have sufficed");
}

#[test]
fn a_shop_that_was_away_during_a_failover_gets_the_values_of_the_successor_and_keeps_them() {
    let folder = tempfile::tempdir().unwrap();
    let [mut first, mut second] = Set::new(folder.path()).secondary("second").start();
    // A secondary forwards these requests.
    let (shop, line) = start_shop(folder.path(), active(&second));
    let shop = Api::of(&shop);
    assert_eq!(wait_until_idle(active(&second), SHOP)["error"], "");
    wait_until_equal(first.active(), second.active());
    let keys = first.keys.clone();
    second.nodes[0].kill();
    ["a", "lost"].iter().for_each(|path| put(active(&first), path, "lost"));
    wait_for_value(shop, "lost", Some("lost"));
    wait_until_idle(active(&first), SHOP);
    line.block(Some(""));
    first.nodes[0].kill();
    second.restart(0, &keys);
    replication_put(second.active(), &second.token, "secondary/promote", &json!({ "force": true }));
    wait_for_role(second.active(), "primary");
    put(active(&second), "b", "second");
    line.block(None);
    wait_until_idle(active(&second), SHOP);
    let values = || ["a", "b", "lost"].map(|path| value_at(shop, path).unwrap_or_default());
    assert_eq!(values(), ["first", "second", ""]);

    // The former primary returns while its successor is down, and runs a check.
    second.nodes[0].kill();
    first.restart(0, &keys);
    wait_until("the former primary accepts writes", TIMEOUT, || {
        active(&first).text("POST", &format!("{SHOP}/check"), "{}").unwrap().0 == 204
    });
    assert!(coffer(active(&first), folder.path(), "sync check shop", 2).contains("a later primary"));
    assert_eq!(values(), ["first", "second", ""]);

    // No marker stops the copy of a new secret. It goes once its sender is fenced.
    put(active(&first), "rival", "rival");
    wait_for_value(shop, "rival", Some("rival"));
    second.restart(0, &keys);
    wait_for_value(shop, "rival", None);
}

#[test]
fn only_the_primary_sends_and_a_filtered_site_has_no_destinations() {
    let folder = tempfile::tempdir().unwrap();
    let [mut first, mut second, filtered] = Set::new(folder.path()).secondary("second").filtered("filtered", "denied/").start();
    let (shop, line) = start_shop(folder.path(), active(&first));
    switch_over(first.active(), &first.root, &["-to=second"]);
    put(active(&second), "a", "second");
    wait_for_value(Api::of(&shop), "a", Some("second"));
    wait_until_idle(active(&second), SHOP);
    wait_for_value(active(&filtered), "a", Some("second"));

    line.block(Some(""));
    put(active(&second), "b", "second");
    wait_until_equal(first.active(), second.active());
    second.nodes[0].kill();
    check_silent(&line);
    first.nodes[0].kill();
    replication_put(filtered.active(), &filtered.token, "secondary/disable", &json!({}));
    wait_until("the filtered site is alone", TIMEOUT, || active(&filtered).status(SHOP) == 404);
}

#[test]
fn a_restore_keeps_the_destinations_and_a_copy_of_the_cluster_calls_none() {
    let folder = tempfile::tempdir().unwrap();
    let (mut hq, file) = (Cluster::start(folder.path(), "hq", 1), folder.path().join("hq.snap").display().to_string());
    let (shop, line) = start_shop(folder.path(), active(&hq));
    let shop = Api::of(&shop);
    snapshot(hq.active(), &hq.root, &["save", &file], 0);
    ["a", "later"].iter().for_each(|path| put(active(&hq), path, "later"));
    active(&hq).put(&format!("{SHOP}/associations/set"), json!({ "mount": "secret", "secret_name": "a" }));
    // The marks are gone.
    sleep(Duration::from_secs(11));
    snapshot(hq.active(), &hq.root, &["restore", &file], 0);
    wait_for_value(shop, "a", Some("first"));
    wait_for_value(shop, "later", None);
    assert_eq!(active(&hq).get("sys/sync/associations?list=true")["total_associations"], 2);

    hq.nodes[0].kill();
    let copy = Cluster::start(folder.path(), "copy", 1);
    line.server.take_requests();
    snapshot(copy.active(), &copy.root, &["restore", "-force", "-hold=false", &file], 0);
    wait_until("the copy is sealed", TIMEOUT, || copy.nodes[0].health() == 503);
    copy.nodes[0].unseal(&hq.keys);
    let api = Api { token: &hq.root, ..active(&copy) };
    put(api, "a", "copy");
    sleep(Duration::from_secs(2));
    assert!(line.server.take_requests().is_empty() && api.get(SHOP)["status"]["error"].as_str().unwrap().contains("held"));
}

#[test]
fn after_a_theft_a_destination_gets_no_call_until_it_has_new_credentials() {
    let folder = tempfile::tempdir().unwrap();
    let [first, _stolen] = Set::new(folder.path()).secondary("stolen").start();
    let hq = active(&first);
    let (shop, line) = start_shop(folder.path(), hq);
    coffer(hq, folder.path(), "site remove -compromised stolen", 0);
    put(hq, "a", "replaced");
    check_silent(&line);
    assert!(hq.get("sys/health/report").to_string().contains("paused, because a site was stolen"));
    let credentials = json!({ "secret_id": accept(Api::of(&shop), folder.path(), "")["secret_id"] });
    assert!(hq.text("POST", SHOP, &credentials.to_string()).unwrap().1.contains("after the rekey"));

    let nonce =
        hq.put("sys/rekey/init", json!({ "secret_shares": 1, "secret_threshold": 1, "require_verification": true }))["nonce"].take();
    let mut updates = first.keys.iter().map(|key| hq.put("sys/rekey/update", json!({ "key": key, "nonce": nonce })));
    let rekeyed = updates.find(|update| update["complete"] == true).unwrap();
    hq.put("sys/rekey/verify", json!({ "key": rekeyed["keys"][0], "nonce": rekeyed["verification_nonce"] }));
    hq.put(SHOP, json!({ "max_delay": "1h" }));
    check_silent(&line);
    wait_until("new credentials are accepted", TIMEOUT, || hq.text("POST", SHOP, &credentials.to_string()).unwrap().0 == 200);
    wait_for_value(Api::of(&shop), "a", Some("replaced"));
}
