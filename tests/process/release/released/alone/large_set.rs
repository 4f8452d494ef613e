//! A set in which all nine sites vote is upgraded.

use serde_json::json;

use crate::support::large_set::LargeSet;
use crate::support::sync_replication::put_eventually;
use crate::support::upgrade::{released, upgrade_node};

#[test]
fn the_quorum_of_a_large_set_shrinks_and_still_replaces_its_primary() {
    let folder = tempfile::tempdir().unwrap();
    let mut set = LargeSet::start(folder.path(), 8, &released());
    set.connect();
    set.protect();
    set.wait_for_quorum(9);
    let keys = set.sites[0].keys.clone();
    for site in (0..=8).rev() {
        upgrade_node(&mut set.sites[site], 0, &keys);
        set.check_write(site, &format!("upgrade-{site}"));
    }
    put_eventually(set.node(0), &set.token, "sys/upgrade/finish", &json!({}));
    set.wait_for_quorum(7);

    let primary = set.wait_for_primary();
    set.sites[primary].nodes[0].kill();
    set.check_write(set.wait_for_primary(), "after");
    set.check_read("upgrade-0");
}
