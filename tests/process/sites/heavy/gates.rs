//! Limits for the cost of a request in log entries, fsyncs and bytes. No limit depends on time, so results are the same on a busy machine.
//! Limits that depend on load, such as writes per fsync, are loose.
//!
//! `benches/README.md` lists measured values next to these limits.

mod entries;
mod link;
mod pages;
mod steady;
mod writes;

use serde_json::json;

use coffer_testkit::cluster::Cluster;

/// All checks share one cluster of three nodes, because starting a cluster takes longer than all checks.
#[test]
fn the_cost_of_requests_is_within_limits() {
    let folder = tempfile::tempdir().unwrap();
    // The checks read the counters of one active node, so a busy machine must not cause an election.
    let cluster = Cluster::start_with(folder.path(), "counted", 3, |node| node.lengthen_raft_timeouts());
    let root = cluster.root.clone();
    let node = cluster.active();
    node.put_ok("sys/mounts/secret", &root, &json!({"type": "kv", "options": {"version": "2"}}));
    pages::huge_pages_are_disabled(&cluster);
    writes::fsyncs_and_bytes_of_a_write(&cluster);
    writes::entries_of_writes_to_one_key(&cluster);
    entries::each_kind_of_request(&cluster, folder.path());
}
