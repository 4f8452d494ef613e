//! Recovery from a permanent loss of quorum: one node continues, new nodes join, and returning old nodes do no harm.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use serde_json::{Value, json};

use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::{WithoutCloud, free_ports, wait_for_count, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);

#[track_caller]
fn check(node: &Node, args: &[&str], code: i32, expected: &str) -> String {
    let (exit_code, output) = node.coffer(args, &[]);
    assert!(exit_code == code && output.contains(expected), "{args:?}: {exit_code} {output}");
    output
}

/// Writes until all nodes are killed. Returns the acknowledged writes.
fn write_and_lose(cluster: &mut Cluster) -> Vec<String> {
    let active = cluster.active_index();
    let node = &cluster.nodes[active];
    node.put_ok("sys/mounts/kept", &cluster.root, &json!({"type": "kv"}));
    let (root, pids) = (cluster.root.clone(), cluster.nodes.iter().filter_map(Node::pid).collect::<Vec<_>>());
    let count = AtomicUsize::new(0);
    let write = &|writer: usize| {
        let path = |n: usize| format!("kept/{writer}-{n}");
        let is_written = |n: &usize| {
            let is_written = matches!(node.put(&path(*n), &root, &json!({"n": n})), Some((204, _)));
            count.fetch_add(usize::from(is_written), Ordering::Relaxed);
            is_written
        };
        (0..).take_while(is_written).map(path).collect::<Vec<_>>()
    };
    let acknowledged = std::thread::scope(|scope| {
        let writers: Vec<_> = (0..4).map(|writer| scope.spawn(move || write(writer))).collect();
        wait_for_count("writes", TIMEOUT, 100, || count.load(Ordering::Relaxed));
        for pid in pids {
            nix::sys::signal::kill(nix::unistd::Pid::from_raw(i32::try_from(pid).unwrap()), nix::sys::signal::SIGKILL).unwrap();
        }
        writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect::<Vec<_>>()
    });
    cluster.nodes.iter_mut().for_each(Node::kill);
    acknowledged
}

fn voters(node: &Node, root: &str) -> Vec<String> {
    let response = node.get("sys/storage/raft/configuration", root).map_or(Value::Null, |(_, response)| response);
    let servers = response["data"]["config"]["servers"].as_array().cloned().unwrap_or_default();
    servers.iter().filter(|server| server["voter"] == true).filter_map(|server| server["node_id"].as_str().map(str::to_owned)).collect()
}

#[test]
fn one_node_continues_after_the_quorum_is_lost() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let mut cluster = Cluster::start(folder.path(), "lost", 3);
    let running = &cluster.nodes[0];
    check(running, &["operator", "raft", "recover", "-force", &path("lost-0.hcl")], 1, "in use by another process: stop the server first");
    let acknowledged = write_and_lose(&mut cluster);

    // Find the node with the newest data, as the command reports it.
    let has_newest = |n: usize| {
        let lost_nodes: Vec<String> =
            (0..3).filter(|other| *other != n).map(|other| format!("-compare={}", path(&format!("lost-{other}")))).collect();
        let config = path(&format!("lost-{n}.hcl"));
        let output = check(
            &cluster.nodes[n],
            &["operator", "raft", "recover", "-dry-run", &lost_nodes[0], &lost_nodes[1], &config],
            0,
            "is removed",
        );
        !output.contains("NEWER")
    };
    let remaining = (0..3).find(|n| has_newest(*n)).expect("one node has the newest data");
    let lost: Vec<usize> = (0..3).filter(|n| *n != remaining).collect();
    let recover = ["operator", "raft", "recover", "-force", &path(&format!("lost-{remaining}.hcl"))];
    check(
        &cluster.nodes[remaining],
        &["operator", "raft", "recover", &path(&format!("lost-{remaining}"))],
        1,
        "use -force to skip the confirmation",
    );
    check(&cluster.nodes[remaining], &recover, 0, "Success!");
    check(&cluster.nodes[remaining], &recover, 0, "already the only member");

    // Both other nodes return with their data before the recovered node starts. Together they have a quorum of the old cluster.
    let (keys, root) = (cluster.keys.clone(), cluster.root.clone());
    lost.iter().for_each(|n| cluster.nodes[*n].start());
    lost.iter().for_each(|n| cluster.nodes[*n].unseal(&keys));
    (0..5).for_each(|n| drop(cluster.active().put_ok(&format!("kept/late-{n}"), &root, &json!({"a": "b"}))));
    cluster.restart(remaining, &keys);
    let (node, root) = (&cluster.nodes[remaining], cluster.root.as_str());
    wait_until("the node is active", TIMEOUT, || node.health() == 200);
    let missing: Vec<_> = acknowledged.iter().filter(|path| node.get(path, root).is_none_or(|(code, _)| code != 200)).collect();
    assert!(missing.is_empty(), "{missing:?} of {}", acknowledged.len());

    let (port, lost_nodes) = (node.port, lost);
    for n in &lost_nodes {
        let old_node = &cluster.nodes[*n];
        wait_until("the old node reports that it was removed", TIMEOUT, || old_node.health() == 530);
        let unrecovered = || old_node.get("sys/seal-status", "").unwrap().1["unrecovered_writes"].as_u64();
        wait_until("the old node reports writes that the cluster lacks", TIMEOUT, || unrecovered() >= Some(5));
        check(old_node, &["status"], 2, "copy them before you erase its data");
    }
    let (node, root) = (&cluster.nodes[remaining], cluster.root.as_str());
    assert_eq!(node.health(), 200);
    node.put_ok("kept/alone", root, &json!({"a": "b"}));

    // New nodes join, one of them with the name of an old node.
    let reused = lost_nodes[0];
    cluster.nodes[reused].kill();
    fs::remove_dir_all(folder.path().join(format!("lost-{reused}"))).unwrap();
    let mut new_node = Node::new(folder.path(), "lost", "new", free_ports(), &[port]);
    cluster.nodes[reused].start();
    new_node.start();
    for node in [&cluster.nodes[reused], &new_node] {
        node.unseal(&cluster.keys);
    }
    let (node, root) = (&cluster.nodes[remaining], cluster.root.as_str());
    wait_until("both new nodes are voters", TIMEOUT, || voters(node, root).len() == 3);
    // The new nodes have a quorum without the recovered node.
    cluster.nodes[remaining].terminate();
    let next = [&cluster.nodes[reused], &new_node];
    wait_until("a new node is active", TIMEOUT, || next.iter().any(|node| node.health() == 200));
    let active = next.into_iter().find(|node| node.health() == 200).unwrap();
    active.put_ok("kept/after", &cluster.root, &json!({"a": "b"}));
    assert_eq!(active.get("kept/alone", &cluster.root).unwrap().0, 200);
    assert_eq!(cluster.nodes[lost_nodes[1]].health(), 530, "the old node is still removed");
}

/// Starts a node that exits with an error, and returns its log.
fn log_of_failed_start(folder: &Path, name: &str) -> String {
    let config = format!("-config={}", folder.join(format!("{name}.hcl")).display());
    let output =
        Command::new(env!("CARGO_BIN_EXE_coffer")).without_cloud().args(["server", &config]).stdin(Stdio::null()).output().unwrap();
    assert!(!output.status.success());
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn nodes_use_the_new_addresses_in_peers_json() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(folder.path(), "named", 3);
    let acknowledged = write_and_lose(&mut cluster);
    let file = |name: &str| folder.path().join(name).join("raft/peers.json");

    // All nodes have new addresses at once.
    let ports: Vec<u16> = (0..3).map(|_| free_ports()).collect();
    cluster.nodes =
        ports.iter().enumerate().map(|(n, port)| Node::new(folder.path(), "named", &format!("named-{n}"), *port, &[])).collect();
    cluster.nodes.iter_mut().for_each(Node::start);
    wait_until("a node logs the next step", TIMEOUT, || {
        fs::read_to_string(cluster.nodes[0].log_path())
            .unwrap()
            .contains("put raft/peers.json with the new addresses into each data folder")
    });
    cluster.nodes.iter_mut().for_each(Node::terminate);
    let row = |n: usize| json!({"id": format!("named-{n}"), "address": format!("127.0.0.1:{}", ports[n] + 1), "non_voter": false});
    for (text, words) in [
        ("[{]".to_owned(), "the expected format is"),
        (json!([row(1), row(2)]).to_string(), "this node is not in the list"),
        (json!([row(0), {"id": "name-1", "address": "127.0.0.1:1"}]).to_string(), "\"name-1\" is not a known member"),
    ] {
        fs::write(file("named-0"), text).unwrap();
        let log = log_of_failed_start(folder.path(), "named-0");
        assert!(log.contains("peers.json") && log.contains(words), "{log}");
    }
    for node in &mut cluster.nodes {
        fs::write(file(&node.name), json!([row(0), row(1), row(2)]).to_string()).unwrap();
        node.start();
    }
    for node in &cluster.nodes {
        node.unseal(&cluster.keys);
        assert!(!file(&node.name).exists(), "the file is removed after it was applied");
    }
    let node = cluster.active();
    let missing: Vec<_> = acknowledged.iter().filter(|path| node.get(path, &cluster.root).is_none_or(|(code, _)| code != 200)).collect();
    assert!(missing.is_empty(), "{missing:?} of {}", acknowledged.len());
    node.put_ok("kept/after", &cluster.root, &json!({"a": "b"}));
}
