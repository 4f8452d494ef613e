//! Slow and silent connections are closed in time, block no other client, and leak nothing.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(60);
const GET: &[u8] = b"GET /v1/sys/health HTTP/1.1\r\nHost: x\r\n\r\n";
const HALF_A_BODY: &[u8] = b"POST /v1/sys/tools/random HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\n{";

fn dial(port: u16, data: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(data).unwrap();
    stream
}

/// Sends a request on a keep-alive connection and reads the response.
fn request(stream: &mut TcpStream) {
    stream.write_all(GET).unwrap();
    let mut response = Vec::new();
    while !response.ends_with(b"}\n") {
        let mut some = [0; 4096];
        let read = stream.read(&mut some).unwrap();
        assert!(read > 0, "the connection was closed: {}", String::from_utf8_lossy(&response));
        response.extend_from_slice(&some[..read]);
    }
    assert!(response.starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(&response));
}

/// A server is not dumpable, so only root may list its files. Other users count the sockets that it holds on its ports.
fn open_files(node: &Node) -> usize {
    match fs::read_dir(format!("/proc/{}/fd", node.pid().unwrap())) {
        Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => open_sockets([node.port, node.port + 1]),
        files => files.unwrap().count(),
    }
}

fn open_sockets(ports: [u16; 2]) -> usize {
    let suffixes = ports.map(|port| format!(":{port:04X}"));
    let is_open = |row: &&str| {
        let columns: Vec<&str> = row.split_whitespace().collect();
        let (local_address, inode) = (columns[1], columns[9]);
        // A socket that its process has closed has no inode.
        suffixes.iter().any(|suffix| local_address.ends_with(suffix)) && inode != "0"
    };
    fs::read_to_string("/proc/net/tcp").unwrap().lines().skip(1).filter(is_open).count()
}

fn resident_kib(node: &Node) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", node.pid().unwrap())).unwrap();
    let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

/// Waits until the node has closed the connection. Ignores data before that.
fn wait_for_close(stream: &mut TcpStream) {
    let mut rest = Vec::new();
    match stream.read_to_end(&mut rest) {
        Ok(_) => {}
        Err(error) => assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset, "the connection is closed in time"),
    }
}

#[test]
fn slow_and_silent_connections_are_closed_and_block_no_other_client() {
    let folder = tempfile::tempdir().unwrap();
    let limits = "tls_disable = true\n  http_read_header_timeout = \"1s\"\n  http_read_timeout = \"2s\"\n  http_idle_timeout = \"1h\"\n";
    let cluster = Cluster::start_with(folder.path(), "strangers", 1, |node| node.configure("tls_disable = true\n", limits));
    let node = &cluster.nodes[0];
    let mut keep_alive = dial(node.port, b"");
    request(&mut keep_alive);
    let (files, resident) = (open_files(node), resident_kib(node));
    assert!(files > 0, "the node's listeners are counted");

    let mut connections = Vec::new();
    for n in 0..300 {
        connections.push(dial(node.port, b""));
        connections.push(dial(node.port, &GET[..20]));
        connections.push(dial(node.port, HALF_A_BODY));
        // On the cluster port, fewer connections than the limit per address.
        if n < 40 {
            connections.push(dial(node.port + 1, b""));
        }
        let mut not_tls = dial(node.port + 1, b"this is not TLS, and longer than a record header");
        wait_for_close(&mut not_tls);
        drop(dial(node.port + 1, b"\x16\x03"));
    }
    assert_eq!(node.health(), 200, "other clients are served");
    connections.iter_mut().for_each(wait_for_close);
    request(&mut keep_alive);
    drop(connections);
    wait_until("all connections are closed", TIMEOUT, || open_files(node) <= files + 2);
    let grown = resident_kib(node).saturating_sub(resident);
    assert!(grown < 64 * 1024, "{grown} KiB more");
    let log = fs::read_to_string(node.log_path()).unwrap();
    let log_lines = log.lines().filter(|line| line.contains("rejected a connection")).count();
    assert!((1..=2).contains(&log_lines), "{log_lines} log lines about 300 rejected connections");
}
