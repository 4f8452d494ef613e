//! Cost of a secondary for its primary: bytes on the link for each record, and no log entry.

use std::time::Duration;

use serde_json::json;

use crate::support::pair::start_pair;
use coffer_testkit::cluster::Node;
use coffer_testkit::cluster::performance::status;
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(60);
const WRITES: usize = 300;

/// Per KV write with a value of 256 bytes. Measured: 798 in messages and 781 on the network. Ciphertext doesn't compress.
const RECORD_BYTES_MAX: f64 = 880.0;
/// Bytes on the network per message byte, including compression, framing and heartbeats. Measured: 0.98.
const WIRE_RATIO_MAX: f64 = 1.15;

fn counts(node: &Node) -> [f64; 4] {
    let metric = |name: &str| node.metric(name).unwrap_or_else(|| panic!("{name} is counted"));
    [
        metric("vault_raft_apply"),
        metric("coffer_replication_records_sent_total"),
        metric("coffer_cluster_link_message_bytes_total"),
        metric("coffer_cluster_link_sent_bytes_total"),
    ]
}

#[test]
fn a_record_has_a_bounded_size_and_a_secondary_adds_no_log_entries() {
    let pair = start_pair(1);
    let (primary, secondary) = (pair.primary.active(), pair.secondary.active());
    let root = pair.primary.root.as_str();
    let is_up_to_date = || status(secondary)["last_remote_wal"] == status(primary)["last_performance_wal"];
    primary.put_ok("secret/data/first", root, &json!({"data": {"v": 1}}));
    wait_until("the secondary is up to date", TIMEOUT, is_up_to_date);
    let before = counts(primary);
    for n in 0..WRITES {
        primary.put_ok(&format!("secret/data/shipped{n}"), root, &json!({"data": {"v": "x".repeat(256)}}));
    }
    wait_until("the secondary is up to date", TIMEOUT, is_up_to_date);
    let after = counts(primary);
    let [entries, records, message_bytes, wire_bytes] = std::array::from_fn(|n| after[n] - before[n]);
    let figure = |bytes: f64| bytes / WRITES as f64;
    println!(
        "{entries} entries, {records} records, {:.0} message bytes and {:.0} bytes sent each",
        figure(message_bytes),
        figure(wire_bytes)
    );
    assert_eq!((entries, records), (WRITES as f64, WRITES as f64), "one entry a write and one record an entry");
    assert!(figure(message_bytes) <= RECORD_BYTES_MAX, "{:.0} bytes a record", figure(message_bytes));
    assert!(wire_bytes <= message_bytes * WIRE_RATIO_MAX, "{wire_bytes} bytes sent for {message_bytes} of messages");
}
