//! Stored data of released builds, from the archives in `tests/released`. `sites::released` opens the other folders.

use serde_json::json;

use crate::support::migrate::data;
use crate::support::released::{
    check_pair, check_set, check_solo, generate_root_token, keys, releases_from, start_node, start_trio, unpack,
};
use crate::support::sync_replication::put_eventually;
use coffer_testkit::cluster::performance::status;

#[test]
fn a_node_opens_data_of_each_release_and_accepts_writes() {
    releases_from("c5bdec2").for_each(open_and_write);
}

fn open_and_write(release: &str) {
    let folder = tempfile::tempdir().unwrap();
    let facts = unpack(release, folder.path());
    let (facts, root) = (&facts["solo"], facts["solo"]["root"].as_str().unwrap());
    for archive in ["solo", "solo-stopped"] {
        let at = tempfile::tempdir().unwrap();
        let mut node = start_node(at.path(), "solo0", &folder.path().join(archive).join("solo0/data"));
        node.unseal(&keys(facts));
        check_solo(&node, facts);
        node.put_ok("secret/data/app/0", root, &json!({ "data": { "n": "new" } }));
        node.kill();
        node.start();
        node.unseal(&keys(facts));
        assert_eq!(data(&node, "secret/data/app/0", root)["data"], json!({ "n": "new" }));
    }
}

#[test]
fn two_clusters_of_a_release_continue_replicating() {
    check_pair("c5bdec2");
}

#[test]
fn a_released_set_streams_and_keeps_its_filter() {
    check_set("3a83311");
}

#[test]
fn a_released_set_fails_over_automatically() {
    releases_from("17148a5").for_each(fail_over);
}

fn fail_over(release: &str) {
    let folder = tempfile::tempdir().unwrap();
    let facts = unpack(release, folder.path());
    let facts = &facts["trio"];
    let (_ports, mut nodes) = start_trio(folder.path(), facts);
    check_solo(&nodes[0], facts);

    let primary = nodes.iter().position(|node| status(node)["mode"] == "primary").unwrap();
    let survivor = (primary + 1) % nodes.len();
    let token = generate_root_token(&nodes[survivor], &keys(facts));
    put_eventually(&nodes[survivor], &token, "old/before", &json!({ "is": "acknowledged" }));
    nodes[primary].kill();
    put_eventually(&nodes[survivor], &token, "old/after", &json!({ "is": "there" }));
    assert_eq!(data(&nodes[survivor], "old/before", &token)["is"], "acknowledged");
}
