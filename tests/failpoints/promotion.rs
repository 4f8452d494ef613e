//! Promotion of a secondary with a slow disk.

use serde_json::json;

use super::TIMEOUT;
use coffer_testkit::cluster::Set;
use coffer_testkit::cluster::performance::{replication_put, status, wait_for_role};
use coffer_testkit::wait_until;

#[test]
fn a_promotion_waits_for_records_that_are_still_arriving() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = Set::new(folder.path()).secondary("second").start();
    let (primary, secondary) = (&first.nodes[0], &second.nodes[0]);
    assert_eq!(secondary.chaos("failpoint log-sync.before sleep:1000"), "ok");
    let mut writes = 0;
    wait_until("the secondary is behind", TIMEOUT, || {
        writes += 1;
        primary.put_ok("shared/count", &first.root, &json!({ "v": writes }));
        writes > 2 && status(secondary)["primaries"][0]["lag_records"].as_u64() > Some(0)
    });
    assert_eq!(secondary.chaos("failpoint log-sync.before off"), "ok");

    replication_put(secondary, &second.token, "secondary/promote", &json!({}));
    wait_for_role(secondary, "primary");
    assert_eq!(secondary.get("shared/count", &second.token).unwrap().1["data"]["v"], writes);
}
