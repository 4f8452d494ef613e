//! Network traffic between nodes and between clusters: TLS only, and no secrets in plain text. Logs at level `trace` contain no secrets
//! either.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::support::plaintext_scanner::PlaintextScanner;
use crate::support::relay::{Relay, tls_records};
use coffer_testkit::cluster::performance::{activation_token, wait_for_role, wait_for_streaming};
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(60);
/// Large enough to be visible in the byte count of every connection that carries it.
const LARGE: usize = 200_000;

/// Starts a cluster whose nodes are reachable only through relays, with the most detailed log level.
fn relayed_cluster(folder: &std::path::Path, name: &str, size: usize) -> (Cluster, Vec<Relay>) {
    let mut relays = Vec::new();
    let cluster = Cluster::start_with(folder, name, size, |node| {
        node.configure("log_level = \"info\"", "log_level = \"trace\"");
        relays.push(Relay::to_cluster_port(node));
    });
    (cluster, relays)
}

fn bytes(relays: &[Relay]) -> usize {
    relays.iter().map(Relay::bytes).sum()
}

/// Runs `act` and checks that at least `LARGE` bytes pass each group of relays.
#[track_caller]
fn check_traffic<T>(what: &str, groups: &[&[Relay]], act: impl FnOnce() -> T) -> T {
    let before: Vec<usize> = groups.iter().map(|relays| bytes(relays)).collect();
    let result = act();
    wait_until(what, TIMEOUT, || groups.iter().zip(&before).all(|(relays, before)| bytes(relays) >= before + LARGE));
    result
}

/// Repeats the canary, so that every part of a large value contains it.
fn large(canary: &str) -> String {
    canary.repeat(LARGE / canary.len() + 1)
}

#[test]
fn secrets_are_neither_sent_nor_logged_in_plain_text() {
    let folder = tempfile::tempdir().unwrap();
    let (first, first_relays) = relayed_cluster(folder.path(), "first", 2);
    let (second, second_relays) = relayed_cluster(folder.path(), "second", 2);
    let (mut secrets, mut names) = (PlaintextScanner::new(), PlaintextScanner::new());
    for cluster in [&first, &second] {
        secrets.add("a root token", &cluster.root);
        for key in &cluster.keys {
            secrets.add("an unseal key", key);
            secrets.add("an unseal key", STANDARD.decode(key).unwrap());
        }
    }
    let root = first.root.as_str();
    let node = first.active();
    node.put_ok("sys/audit/file", root, &json!({"type": "file", "local": true, "options": {"file_path": folder.path().join("audit.log")}}));
    let policy = "path \"*\" { capabilities = [\"create\",\"read\",\"update\",\"patch\",\"delete\",\"list\",\"sudo\"] }";
    node.put_ok("sys/policies/acl/superuser", root, &json!({ "policy": policy }));
    node.put_ok("sys/auth/userpass", root, &json!({"type": "userpass"}));
    node.put_ok("sys/mounts/secret", root, &json!({"type": "kv", "options": {"version": "2"}}));

    // Within a cluster: the Raft log and forwarded requests.
    secrets.add("a value", "canary-value-4be1f0a7");
    names.add("a key's name", "canary-name-90c3d2");
    check_traffic("a write is replicated to the standby", &[&first_relays], || {
        node.put_ok("secret/data/canary-name-90c3d2", root, &json!({"data": {"v": large("canary-value-4be1f0a7")}}));
    });
    secrets.add("a value of a forwarded write", "canary-forwarded-51be0d");
    names.add("a forwarded key's name", "canary-name-through-7a");
    check_traffic("a standby forwards a write and receives it in the log", &[&first_relays, &first_relays], || {
        let body = json!({"data": {"v": large("canary-forwarded-51be0d")}});
        first.standby().put_ok("secret/data/canary-name-through-7a", root, &body);
    });
    secrets.add("a cubbyhole", "canary-cubbyhole-8d7e11");
    first.standby().put_ok("cubbyhole/x", root, &json!({"v": "canary-cubbyhole-8d7e11"}));
    secrets.add("a password", "canary-password-c0ffee");
    node.put_ok("auth/userpass/users/tester", root, &json!({"password": "canary-password-c0ffee", "policies": "superuser"}));

    // Between clusters: activation token, keys and the initial sync; then WAL records and forwarded shared writes.
    node.put_ok("sys/replication/performance/primary/enable", root, &json!({}));
    wait_for_role(first.active(), "primary");
    let activation = activation_token(first.active(), root, "second");
    secrets.add("an activation token", &activation);
    let tester = check_traffic("a secondary and its standby receive all data", &[&first_relays, &second_relays], || {
        let enable = json!({ "token": activation });
        second.active().put_ok("sys/replication/performance/secondary/enable", &second.root, &enable);
        wait_for_streaming(second.active());
        let mut login = None;
        wait_until("the primary's user logs in", TIMEOUT, || {
            let body = json!({"password": "canary-password-c0ffee"});
            let response = second.active().put("auth/userpass/login/tester", "", &body);
            login = response
                .filter(|(code, _)| *code == 200)
                .map(|(_, response)| response["auth"]["client_token"].as_str().unwrap().to_owned());
            login.is_some()
        });
        login.unwrap()
    });
    secrets.add("a token of the secondary", &tester);
    secrets.add("a streamed value", "canary-streamed-1c2d3e");
    names.add("a streamed key's name", "canary-name-streamed");
    check_traffic("a record reaches the secondary and its standby", &[&first_relays, &second_relays], || {
        let body = json!({"data": {"v": large("canary-streamed-1c2d3e")}});
        first.standby().put_ok("secret/data/canary-name-streamed", root, &body);
    });
    secrets.add("a value of a forwarded shared write", "canary-from-there-667788");
    names.add("a forwarded shared key's name", "canary-name-from-there");
    check_traffic("a shared write is forwarded twice and replicated back", &[&first_relays, &second_relays], || {
        let body = json!({"data": {"v": large("canary-from-there-667788")}});
        second.standby().put_ok("secret/data/canary-name-from-there", &tester, &body);
    });
    let read = |node: &Node, token: &str| node.get("secret/data/canary-name-from-there", token).is_some_and(|(code, _)| code == 200);
    wait_until("all nodes have the write", TIMEOUT, || {
        first.nodes.iter().all(|node| read(node, root)) && second.nodes.iter().all(|node| read(node, &tester))
    });
    let mut invalid: Value = json!({"data": "canary-value-4be1f0a7"});
    for node in first.nodes.iter().chain(&second.nodes) {
        node.put("secret/data/canary-name-90c3d2", root, &invalid);
        node.put("auth/userpass/login/tester", "", &json!({"password": "canary-password-c0ffee", "x": "canary-value-4be1f0a7"}));
        invalid["token"] = json!(tester);
    }

    for (relay, cluster) in first_relays.iter().map(|relay| (relay, "first")).chain(second_relays.iter().map(|relay| (relay, "second"))) {
        for recording in relay.recordings() {
            let records = tls_records(&recording).unwrap_or_else(|error| panic!("not TLS on a connection to {cluster}: {error}"));
            assert!(records > 0 || recording.is_empty());
            assert_eq!(
                (secrets.matches_in(&recording), names.matches_in(&recording)),
                (vec![], vec![]),
                "on a connection to a node of {cluster}"
            );
        }
    }
    let logs: String = first.nodes.iter().chain(&second.nodes).map(|node| std::fs::read_to_string(node.log_path()).unwrap()).collect();
    assert!(logs.contains(" DEBUG "), "the logs are detailed");
    let matches = secrets.matches_below(folder.path());
    assert!(matches.is_empty(), "stored in plain text: {matches:#?}");
}

/// Tests the search itself: it finds a canary on a connection without TLS.
#[test]
fn a_canary_on_a_connection_without_tls_is_found() {
    let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
    let relay = Relay::to(listener.local_addr().unwrap().port());
    let echo = std::thread::spawn(move || {
        let (mut caller, _) = listener.accept().unwrap();
        let mut buffer = [0; 64];
        let len = caller.read(&mut buffer).unwrap();
        caller.write_all(STANDARD.encode(&buffer[..len]).as_bytes()).unwrap();
    });
    let mut caller = TcpStream::connect(("127.0.0.1", relay.port)).unwrap();
    caller.write_all(b"POST /v1/secret canary-plain-3d4e5f").unwrap();
    let mut response = Vec::new();
    caller.read_to_end(&mut response).unwrap();
    echo.join().unwrap();
    let mut needles = PlaintextScanner::new();
    needles.add("the canary", "canary-plain-3d4e5f");
    let tapes = relay.recordings();
    assert_eq!(tapes.len(), 2);
    for recording in tapes {
        assert_eq!(needles.matches_in(&recording), ["the canary"], "{:?}", String::from_utf8_lossy(&recording));
        assert!(tls_records(&recording).is_err());
    }
}
