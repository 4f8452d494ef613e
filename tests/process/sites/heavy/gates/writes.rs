//! Fsyncs and bytes of a KV write on each node, for one client and for many.

use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::json;

use coffer_testkit::cluster::{Cluster, Node};

/// Sequential writes of one client.
const SEQUENTIAL: usize = 200;
/// Concurrent writes of [`CLIENTS`] clients.
const CONCURRENT: usize = 1800;
const CLIENTS: usize = 16;

/// Per sequential write. Measured: 1.0 on each node, plus one per second for the log's commit marker.
const SEQUENTIAL_SYNCS_MAX: f64 = 2.0;
/// Per concurrent write. Measured: 0.22 to 0.41, depending on load. The limit only ensures that writes share fsyncs.
const CONCURRENT_SYNCS_MAX: f64 = 0.8;
/// Log bytes per write with a value of 256 bytes. Measured: 1,002.
const LOG_BYTES_MAX: f64 = 1100.0;
/// Bytes written to disk per sequential write, in blocks of 4 KiB: each fsync rewrites the last block of the log. Measured: 5,200 to 5,300.
const SEQUENTIAL_DISK_BYTES_MAX: f64 = 8192.0;
/// Bytes written to disk per concurrent write. Measured: 1,900 to 2,700.
const CONCURRENT_DISK_BYTES_MAX: f64 = 5000.0;

/// Writes of [`CLIENTS`] clients to one key.
const CONTESTED: usize = 320;
/// Log entries per successful write to one key: its writers share entries. Measured: 0.13.
const ENTRIES_CONTESTED_MAX: f64 = 0.8;

/// Counters of a node since its start.
#[derive(Clone, Copy)]
struct WriteCounters {
    entries: f64,
    syncs: f64,
    log_bytes: f64,
    disk_bytes: f64,
}

impl WriteCounters {
    fn of(node: &Node) -> Self {
        let metric = |name: &str| node.metric(name).unwrap_or_else(|| panic!("{name} is counted"));
        Self {
            entries: metric("vault_raft_log_entries"),
            syncs: metric("vault_raft_log_syncs"),
            log_bytes: metric("vault_raft_log_bytes"),
            disk_bytes: disk_bytes(node),
        }
    }

    fn since(self, before: Self) -> Self {
        Self {
            entries: self.entries - before.entries,
            syncs: self.syncs - before.syncs,
            log_bytes: self.log_bytes - before.log_bytes,
            disk_bytes: self.disk_bytes - before.disk_bytes,
        }
    }
}

/// Returns the bytes that the process has written to disk, as counted by the kernel.
fn disk_bytes(node: &Node) -> f64 {
    let text = std::fs::read_to_string(format!("/proc/{}/io", node.pid().expect("it runs"))).expect("the kernel reports I/O");
    let line = text.lines().find_map(|line| line.strip_prefix("write_bytes: ")).expect("a line of bytes written");
    line.parse().expect("a number")
}

fn write(node: &Node, root: &str, name: &str) {
    node.put_ok(&format!("secret/data/{name}"), root, &json!({"data": {"v": "x".repeat(256)}}));
}

/// Calls `work` for each number below `count`, with [`CLIENTS`] threads.
fn concurrently(count: usize, work: impl Fn(usize) + Sync) {
    let next = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for _ in 0..CLIENTS {
            scope.spawn(|| {
                loop {
                    let n = next.fetch_add(1, Ordering::Relaxed);
                    if n >= count {
                        break;
                    }
                    work(n);
                }
            });
        }
    });
}

pub(super) fn entries_of_writes_to_one_key(cluster: &Cluster) {
    let node = cluster.active();
    let before = WriteCounters::of(node);
    concurrently(CONTESTED, |_| write(node, &cluster.root, "contested"));
    let entries = WriteCounters::of(node).since(before).entries / CONTESTED as f64;
    println!("{entries:.2} entries a write to one key, many clients");
    assert!(entries <= ENTRIES_CONTESTED_MAX, "{entries:.2} entries a write to one key, more than {ENTRIES_CONTESTED_MAX}");
}

pub(super) fn fsyncs_and_bytes_of_a_write(cluster: &Cluster) {
    let root = cluster.root.as_str();
    let node = cluster.active();
    let counters = || -> Vec<WriteCounters> { cluster.nodes.iter().map(WriteCounters::of).collect() };
    let before = counters();
    for n in 0..SEQUENTIAL {
        write(node, root, &format!("alone{n}"));
    }
    let between = counters();
    concurrently(CONCURRENT, |n| write(node, root, &format!("together{n}")));
    let after = counters();
    let mut errors = Vec::new();
    for (n, ((before, between), after)) in before.iter().zip(&between).zip(&after).enumerate() {
        let (sequential, concurrent, total) = (between.since(*before), after.since(*between), after.since(*before));
        let measurements = [
            ("fsyncs a write, one client", sequential.syncs / SEQUENTIAL as f64, SEQUENTIAL_SYNCS_MAX),
            ("fsyncs a write, many clients", concurrent.syncs / CONCURRENT as f64, CONCURRENT_SYNCS_MAX),
            ("bytes of an entry in the log", total.log_bytes / total.entries, LOG_BYTES_MAX),
            ("bytes to disk a write, one client", sequential.disk_bytes / SEQUENTIAL as f64, SEQUENTIAL_DISK_BYTES_MAX),
            ("bytes to disk a write, many clients", concurrent.disk_bytes / CONCURRENT as f64, CONCURRENT_DISK_BYTES_MAX),
        ];
        for (unit, value, limit) in measurements {
            println!("node {n}: {value:.2} {unit}");
            if value > limit {
                errors.push(format!("node {n}: {value:.2} {unit}, more than {limit}"));
            }
        }
    }
    assert!(errors.is_empty(), "\n{}", errors.join("\n"));
}
