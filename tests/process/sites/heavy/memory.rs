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

/// Returns the peak of the resident memory in MiB, without the pages of the program, which the kernel can drop.
fn peak_mib(node: &Node) -> usize {
    let status = fs::read_to_string(format!("/proc/{}/status", node.pid().unwrap())).unwrap();
    let kib = |name: &str| -> usize {
        status.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim_end_matches("kB").trim().parse().unwrap()
    };
    (kib("VmHWM:") - kib("RssFile:")) / 1024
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
    let peak = peak_mib(node);
    println!("peak: {peak} MiB");
    assert!(peak < LIMIT_MIB, "the node has used {peak} MiB");
}
