//! Copies at other Coffer clusters.

use std::thread::sleep;
use std::time::Duration;

use serde_json::json;

use crate::support::TIMEOUT;
use crate::support::move_out::Api;
use crate::support::secrets_sync::{
    Line, SHOP, accept, associate, check_destination, enable_kv, put, value_at, wait_for_value, wait_until_idle,
};
use coffer_testkit::cluster::Cluster;
use coffer_testkit::wait_until;

#[test]
fn coffer_keeps_the_copies_of_a_folder() {
    let folder = tempfile::tempdir().unwrap();
    check_destination(folder.path(), Api::of(&Cluster::start(folder.path(), "shop", 1)));
}

#[test]
fn in_a_ring_each_secret_reaches_all_clusters_and_then_nothing_is_sent() {
    let folder = tempfile::tempdir().unwrap();
    let clusters = ["a", "b", "c"].map(|name| Cluster::start(folder.path(), name, 1));
    let apis = clusters.each_ref().map(Api::of);
    apis.into_iter().for_each(enable_kv);
    let lines = [0, 1, 2].map(|number| {
        let next = apis[(number + 1) % 3];
        let (mut fields, line) = (accept(next, folder.path(), ""), Line::to(next.port));
        fields["addresses"] = line.server.url.as_str().into();
        apis[number].put(SHOP, fields);
        associate(apis[number], SHOP, "/");
        line
    });
    (0..3).for_each(|number| put(apis[number], &number.to_string(), "first"));
    apis.into_iter().for_each(|api| ["0", "1", "2"].iter().for_each(|path| wait_for_value(api, path, Some("first"))));
    apis[0].call("DELETE", "secret/data/0", "");
    wait_for_value(apis[2], "0", None);
    apis.into_iter().for_each(|api| assert_eq!(wait_until_idle(api, SHOP)["refused_secrets"], 0));
    lines.iter().for_each(|line| drop(line.server.take_requests()));
    sleep(Duration::from_secs(1));
    assert!(lines.iter().all(|line| line.server.take_requests().is_empty()));
    assert!((0..3).all(|number| apis[number].get(&format!("secret/metadata/{number}"))["current_version"] == 1));
}

#[test]
fn the_log_grows_with_the_changes_and_not_with_the_destinations_of_which_one_is_away() {
    let folder = tempfile::tempdir().unwrap();
    let [source, shop] = ["hq", "shop"].map(|name| Cluster::start(folder.path(), name, 1));
    let (hq, shop) = (Api::of(&source), Api::of(&shop));
    [hq, shop].into_iter().for_each(enable_kv);
    let (mut fields, line) = (accept(shop, folder.path(), ""), Line::to(shop.port));
    fields["max_delay"] = "1s".into();
    let destinations = Vec::from_iter((0..20).map(|number| {
        let destination = format!("{SHOP}{number}");
        let address = if number == 0 { line.server.url.clone() } else { format!("http://127.0.0.1:{}", shop.port) };
        (fields["prefix"], fields["addresses"]) = (number.to_string().into(), address.into());
        hq.put(&destination, fields.clone());
        associate(hq, &destination, "/");
        destination
    }));
    let entries = || hq.call("GET", "sys/leader", "")["raft_applied_index"].as_u64().unwrap();
    let before = entries();
    line.block(Some(""));
    (0..20).for_each(|number| put(hq, &format!("s{number}"), "first"));
    destinations[1..].iter().for_each(|destination| drop(wait_until_idle(hq, destination)));
    assert_eq!(["19/s19", "0/s19"].map(|path| value_at(shop, path).is_some()), [true, false]);
    assert!(entries() - before < 40, "{} entries for 20 writes", entries() - before);
    let is_behind = || hq.get("sys/health/report").to_string().contains("secrets_sync_behind");
    wait_until("the delay is a finding", TIMEOUT, is_behind);

    hq.put("sys/sync/config", json!({ "disabled": true }));
    line.block(None);
    put(hq, "s0", "second");
    sleep(Duration::from_secs(1));
    assert_eq!(value_at(shop, "19/s0").as_deref(), Some("first"));
    hq.call("DELETE", "sys/sync/config", "");
    hq.put(&format!("{}/check", destinations[0]), json!({}));
    ["0/s0", "19/s0"].iter().for_each(|path| wait_for_value(shop, path, Some("second")));
    wait_until("the finding has ended", TIMEOUT, || !is_behind());
}
