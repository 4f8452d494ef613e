//! Signals for operators and load balancers are correct during failures.

use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::relay::Relay;
use coffer_testkit::cluster::performance::{activation_token, status, wait_for_role};
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Starts a primary with one node that is reachable only through a relay, with secrets and a user. Also returns an activation token.
fn relayed_primary(folder: &Path) -> (Cluster, Relay, String) {
    let mut relay = None;
    let primary = Cluster::start_with(folder, "first", 1, |node| relay = Some(Relay::to_cluster_port(node)));
    let (node, root) = (&primary.nodes[0], primary.root.as_str());
    node.put_ok("sys/mounts/shared", root, &json!({"type": "kv"}));
    node.put_ok("sys/replication/performance/primary/enable", root, &json!({}));
    wait_for_role(node, "primary");
    let token = activation_token(node, root, "second");
    (primary, relay.expect("there is a node"), token)
}

/// Returns the lines of a node's log that contain `text`.
fn lines(node: &Node, text: &str) -> Vec<String> {
    let log = std::fs::read_to_string(node.log_path()).unwrap();
    log.lines().filter(|line| line.contains(text)).map(str::to_owned).collect()
}

fn lag(node: &Node) -> f64 {
    status(node)["lag_seconds"].as_f64().unwrap_or(-1.0)
}

/// If the network fails silently, both sides report the replication lag.
#[test]
fn a_silently_broken_link_is_reported_by_both_sides() {
    let folder = tempfile::tempdir().unwrap();
    let (first, relay, token) = relayed_primary(folder.path());
    let second = Cluster::start(folder.path(), "second", 1);
    let (a, b, root) = (&first.nodes[0], &second.nodes[0], first.root.as_str());
    b.put_ok("sys/replication/performance/secondary/enable", &second.root, &json!({ "token": token }));
    wait_until("the secondary is up to date", TIMEOUT, || status(b)["state"] == "stream-wals" && lag(b) == 0.0);

    relay.hold();
    for n in 0..100 {
        a.put_ok(&format!("shared/{n}"), root, &json!({"v": n}));
    }
    std::thread::sleep(Duration::from_secs(3));
    assert!(lag(b) >= 2.5, "{}", status(b));
    let counted = || b.metric("vault_replication_lag_seconds").unwrap_or_default();
    assert!(counted() >= 1.5, "{}", counted());
    let is_broken = || status(b)["connection_state"] != "ready" && status(b)["state"] == "idle";
    wait_until("the secondary reports the broken link", Duration::from_secs(5), is_broken);
    let peer = || status(a)["secondaries"][0].clone();
    wait_until("the primary reports the broken link", Duration::from_secs(5), || peer()["connection_status"] == "disconnected");
    assert!(peer()["lag_records"].as_u64() >= Some(100) && peer()["lag_seconds"].as_f64() >= Some(2.5), "{}", peer());

    relay.pass(usize::MAX);
    let is_up_to_date = || status(b)["state"] == "stream-wals" && status(b)["last_remote_wal"] == status(a)["last_performance_wal"];
    wait_until("the delayed records arrive", TIMEOUT, || is_up_to_date() && lag(b) == 0.0);
}

/// A secondary that has received the keys but not the data rejects requests, so load balancers must not use it.
#[test]
fn a_secondary_is_unhealthy_during_the_initial_sync() {
    let folder = tempfile::tempdir().unwrap();
    let (_first, relay, token) = relayed_primary(folder.path());
    let second = Cluster::start(folder.path(), "second", 2);
    // Pass the activation request, but not the replication link.
    relay.pass(1);
    second.active().put_ok("sys/replication/performance/secondary/enable", &second.root, &json!({ "token": token }));
    let get = |node: &Node, path: &str| node.get(path, "").map_or(0, |(code, _)| code);
    for node in &second.nodes {
        wait_until("the node reports the initial sync", TIMEOUT, || node.health() == 472);
        assert_eq!(status(node)["mode"], "bootstrapping");
        assert_eq!(get(node, "shared/0"), 503);
        assert_eq!(get(node, "sys/health?standbyok=true&perfstandbyok=true"), 472);
        assert_eq!(get(node, "sys/health?drsecondarycode=299"), 299);
        assert_eq!((get(node, "sys/ready"), get(node, "sys/live")), (503, 200));
    }
    relay.pass(usize::MAX);
    wait_until("all nodes serve", TIMEOUT, || second.nodes.iter().all(|node| matches!(node.health(), 200 | 429)));
    wait_until("all nodes are ready", TIMEOUT, || second.nodes.iter().all(|node| get(node, "sys/ready") == 200));
}

/// Covers all states from an uninitialized node to a lost quorum.
#[test]
fn a_node_is_ready_only_while_it_serves_and_always_live() {
    let folder = tempfile::tempdir().unwrap();
    let probes = |node: &Node| {
        let get = |method: &str, path: &str| node.call(method, path, "", None).unwrap_or((0, Value::Null));
        let (ready, live) = (get("GET", "sys/ready"), get("GET", "sys/live"));
        assert_eq!((live.0, get("HEAD", "sys/live")), (200, (200, Value::Null)));
        // Readiness may change between the two requests.
        let (head, body) = get("HEAD", "sys/ready");
        assert!(matches!(head, 200 | 503) && body.is_null(), "{head} {body}");
        assert_eq!(get("PUT", "sys/ready").0, 405);
        ready
    };
    let mut is_fresh = true;
    let mut cluster = Cluster::start_with(folder.path(), "probed", 2, |node| {
        let mut alone = Node::new(folder.path(), "alone", "alone", node.port, &[]);
        if std::mem::take(&mut is_fresh) {
            alone.start();
            let (code, reason) = probes(&alone);
            assert!(code == 503 && reason["reason"].as_str().is_some_and(|reason| reason.contains("not initialized")), "{reason}");
        }
    });
    for node in &cluster.nodes {
        wait_until("the node serves or forwards requests", TIMEOUT, || {
            probes(node) == (200, json!({"ready": true, "replication_set": null}))
        });
    }
    let active = cluster.active_index();
    cluster.nodes[1 - active].kill();
    let remaining = &cluster.nodes[active];
    wait_until("the quorum is lost", TIMEOUT, || probes(remaining).0 == 503);
    assert!(
        probes(remaining).1["reason"].as_str().is_some_and(|reason| reason.starts_with("there is no active node")),
        "{}",
        probes(remaining).1
    );
    let errors = || lines(remaining, " ERROR ");
    wait_until("the node logs an error", TIMEOUT, || !errors().is_empty());
    std::thread::sleep(Duration::from_secs(3));
    let (log_lines, name) = (errors(), &cluster.nodes[1 - active].name);
    assert!(
        log_lines.len() == 1 && log_lines[0].contains("reaches no majority") && log_lines[0].contains(&format!("missing=\"{name}\"")),
        "{log_lines:#?}"
    );
    cluster.nodes[1 - active].start();
    let sealed = &cluster.nodes[1 - active];
    let (code, reason) = probes(sealed);
    assert!(code == 503 && reason["reason"].as_str().is_some_and(|reason| reason.starts_with("this node is sealed")), "{reason}");
    let remaining = &cluster.nodes[active];
    wait_until("the node serves again", TIMEOUT, || probes(remaining).0 == 200);
    assert_eq!((lines(remaining, " ERROR ").len(), lines(remaining, "responds again").len()), (1, 1));
}

/// The active node validates the token, and the requested node returns its own metrics.
#[test]
fn a_standby_returns_its_own_metrics_for_tokens_of_the_active_node() {
    let folder = tempfile::tempdir().unwrap();
    let open = "telemetry { unauthenticated_metrics_access = true }";
    let cluster = Cluster::start_with(folder.path(), "scraped", 2, |node| node.configure(open, ""));
    let active = cluster.active_index();
    for (n, node) in cluster.nodes.iter().enumerate() {
        let is_active = f64::from(u8::from(n == active));
        let (code, metrics) = node.get("sys/metrics", &cluster.root).unwrap();
        assert_eq!(code, 200, "{metrics}");
        let gauges = metrics["Gauges"].as_array().expect("a list of gauges");
        let active_gauge = gauges.iter().find(|gauge| gauge["Name"] == "vault.core.active").map(|gauge| gauge["Value"].as_f64());
        assert_eq!(active_gauge, Some(Some(is_active)), "{}", node.name);
        let text = node.text("sys/metrics", &[("X-Vault-Token", &cluster.root), ("Accept", "application/openmetrics-text")]);
        assert!(text.contains(&format!("\nvault_core_active{{cluster=\"scraped\"}} {is_active}\n")), "{text}");
        for token in ["", "hvs.unknown"] {
            assert_eq!(node.get("sys/metrics", token).unwrap().0, 403, "{}", node.name);
        }
    }
}
