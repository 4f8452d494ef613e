//! Cost of a write in the steady state of a protected set: the secret has ten versions, its writer has an entity, and the history is on.

use std::ops::Range;

use serde_json::json;

use crate::support::pair::start_pair;
use crate::support::sync_replication::{CONFIG, put_eventually};
use coffer_testkit::cluster::performance::wait_for_login;

const WRITES: usize = 200;
/// Per KV write with a value of 256 bytes. Measured: 2,427.
const LOG_BYTES_MAX: f64 = 2550.0;
/// Measured: 2,143.
const RECORD_BYTES_MAX: f64 = 2250.0;
/// Allows for entries of background work.
const ENTRIES_MAX: f64 = 1.1;

#[test]
fn a_protected_write_has_a_bounded_size() {
    let pair = start_pair(1);
    let (primary, root) = (pair.primary.active(), pair.primary.root.as_str());
    primary.put_ok("sys/config/history", root, &json!({"retention": "72h"}));
    put_eventually(primary, root, CONFIG, &json!({"durability": "sync-strict"}));
    let token = wait_for_login(primary);
    let write = |numbers: Range<usize>| {
        for n in numbers {
            put_eventually(primary, &token, &format!("secret/data/steady{}", n % 5), &json!({"data": {"v": "x".repeat(256)}}));
        }
    };
    write(0..60);
    let metadata = primary.get("secret/metadata/steady0", root).unwrap().1;
    assert!(metadata["data"]["versions"]["3"]["created_by"]["entity_id"].is_string(), "{metadata}");

    let gates = [
        ("vault_raft_log_bytes", LOG_BYTES_MAX),
        ("coffer_cluster_link_message_bytes_total", RECORD_BYTES_MAX),
        ("vault_raft_log_entries", ENTRIES_MAX),
    ];
    let counters = || gates.map(|(name, _)| primary.metric(name).unwrap());
    let before = counters();
    write(0..WRITES);
    let after = counters();
    let costs: [f64; 3] = std::array::from_fn(|n| (after[n] - before[n]) / WRITES as f64);
    println!("{costs:.2?} for each write, of {gates:?}");
    assert!(costs.iter().zip(gates).all(|(cost, (_, max))| *cost <= max), "{costs:.2?} for each write, of {gates:?}");
}
