//! `memory_limit`: a node stays within it while it stores and serves more data than that.

use std::fs;

use serde_json::json;

use crate::support::roles::TIMEOUT;
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

const LIMIT_MIB: usize = 256;
const CLIENTS: usize = 16;
const SECRETS_PER_CLIENT: usize = 48;
const SECRET_BYTES: usize = 512 * 1024;

const _: () = assert!(CLIENTS * SECRETS_PER_CLIENT * SECRET_BYTES > LIMIT_MIB << 20);

/// Returns a field of the process's status in MiB, without the pages of the program, which the kernel can drop.
fn resident_mib(node: &Node, field: &str) -> usize {
    let status = fs::read_to_string(format!("/proc/{}/status", node.pid().unwrap())).unwrap();
    let kib = |name: &str| -> usize {
        status.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim_end_matches("kB").trim().parse().unwrap()
    };
    (kib(field) - kib("RssFile:")) / 1024
}

#[test]
fn a_node_with_a_limit_for_the_full_sizes_returns_freed_memory() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start_with(folder.path(), "full", 1, |node| node.configure("storage ", "memory_limit = \"2GiB\"\nstorage "));
    let (node, root) = (cluster.active(), cluster.root.as_str());
    let large = serde_json::Value::from_iter((0..8).map(|key| (key.to_string(), json!("x".repeat(1_000_000)))));
    std::thread::scope(|scope| {
        for _ in 0..CLIENTS {
            scope.spawn(|| assert_eq!(node.put("sys/tools/random", root, &large).unwrap().0, 200));
        }
    });
    let peak = resident_mib(node, "VmHWM:");
    wait_until("half of the memory has returned", TIMEOUT, || {
        node.get("sys/mounts", root).is_some() && resident_mib(node, "VmRSS:") < peak / 2
    });
    println!("peak: {peak} MiB, then {} MiB", resident_mib(node, "VmRSS:"));
}

#[test]
fn a_node_stays_within_its_limit_with_more_data_than_that() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start_with(folder.path(), "small", 1, |node| {
        node.configure("storage ", &format!("memory_limit = \"{LIMIT_MIB}MiB\"\nstorage "));
    });
    let (node, root) = (cluster.active(), cluster.root.as_str());
    node.put_ok("sys/mounts/kv", root, &json!({"type": "kv"}));
    std::thread::scope(|scope| {
        for client in 0..CLIENTS {
            scope.spawn(move || {
                let paths = (0..SECRETS_PER_CLIENT).map(|number| format!("kv/{client:02}/{number:02}"));
                let secret = |path: &str| json!({"value": path.repeat(SECRET_BYTES / path.len())});
                // A busy node may reject a request with 503.
                for path in paths.clone() {
                    wait_until("the secret is written", TIMEOUT, || {
                        node.put(&path, root, &secret(&path)).is_some_and(|(code, _)| code == 204)
                    });
                }
                for path in paths {
                    wait_until("the secret is read", TIMEOUT, || {
                        node.get(&path, root).is_some_and(|(_, body)| body["data"] == secret(&path))
                    });
                }
            });
        }
    });
    let large: serde_json::Map<_, _> = (0..3).map(|key| (key.to_string(), json!("x".repeat(1_000_000)))).collect();
    let (code, body) = node.put("sys/tools/hash", root, &large.into()).unwrap();
    assert!(code == 413 && body.to_string().contains("the limit is 2313984 bytes"), "{code}: {body}");
    let peak = resident_mib(node, "VmHWM:");
    println!("peak: {peak} MiB");
    assert!(peak < LIMIT_MIB, "the node has used {peak} MiB");
}
