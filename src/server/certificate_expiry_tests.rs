//! Test with certificates that expire after seconds.

use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use super::config::{Config, Listener, StorageConfig, StorageKind};
use super::node::Node;
use coffer_core::NodeState;
use coffer_core::node::identity::NodeIdentity;
use coffer_core::node::seal::join::JoinTarget;
use coffer_core::node::seal::{InitRequest, UnsealRequest};
use coffer_types::{Clock, SystemClock, Timestamp, Ttl};

const LIFETIME: Ttl = Ttl(8);
const LONG: Duration = Duration::from_secs(120);

fn aging(identity: NodeIdentity) -> NodeIdentity {
    identity.with_certificate_ttl(LIFETIME)
}

/// Returns free ports for three nodes.
fn configs(folder: &Path) -> Vec<Config> {
    let free: Vec<TcpListener> = (0..6).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect();
    let addresses: Vec<String> = free.iter().map(|listener| listener.local_addr().unwrap().to_string()).collect();
    let join = JoinTarget { leader_api_addr: format!("http://{}", addresses[0]), ..JoinTarget::default() };
    (0..3)
        .map(|n| Config {
            listeners: vec![Listener {
                address: addresses[2 * n].clone(),
                cluster_address: Some(addresses[2 * n + 1].clone()),
                ..Listener::default()
            }],
            storage: Some(StorageConfig {
                node_id: Some(format!("n{n}")),
                retry_join: if n == 0 { Vec::new() } else { vec![join.clone()] },
                ..StorageConfig::new(StorageKind::Raft, folder.join(n.to_string()))
            }),
            ..Config::default()
        })
        .collect()
}

/// Returns when this node's certificate expires.
fn end(node: &Node) -> Timestamp {
    node.core.seal().identity().current().unwrap().describe().unwrap().not_after
}

async fn wait_until(what: &str, mut is_so: impl FnMut() -> bool) {
    let waited = tokio::time::timeout(LONG, async {
        while !is_so() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    });
    waited.await.unwrap_or_else(|_| panic!("waited in vain until {what}"));
}

async fn unseal(node: &Node, key: &str) {
    let deadline = tokio::time::Instant::now() + LONG;
    while node.core.context().is_sealed() {
        assert!(tokio::time::Instant::now() < deadline, "it stays sealed");
        let _ = node.core.seal().unseal(UnsealRequest { key: Some(key.to_owned()), ..UnsealRequest::default() }).await;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Reports whether a node has all committed entries and knows the active node.
fn follows(node: &Node, nodes: &[&Node]) -> bool {
    let committed = nodes.iter().map(|node| node.core.context().store.positions().dr.wal).max();
    matches!(node.core.node_state(), NodeState::Active | NodeState::Standby { active: Some(_) })
        && Some(node.core.context().store.positions().dr.wal) == committed
}

/// Writes through the active node.
async fn write(nodes: &[&Node], name: &str) {
    let active = nodes.iter().find(|node| node.core.node_state() == NodeState::Active).expect("a node is active");
    let written = active.core.context().write(|txn| {
        txn.put(coffer_types::RowKey::local(format!("test/{name}")), coffer_types::Secret::new(vec![1]));
        Ok(())
    });
    written.await.unwrap();
}

async fn start(config: &Config) -> Node {
    let mut node = Node::start_as(config, None, aging).await.unwrap();
    node.serve();
    node
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_renew_certificates_in_time_and_recover_after_expiration() {
    let folder = tempfile::tempdir().unwrap();
    let configs = configs(folder.path());
    let (a, b) = (start(&configs[0]).await, start(&configs[1]).await);
    let c = start(&configs[2]).await;
    let init = a.core.seal().init(InitRequest { secret_shares: 1, secret_threshold: 1, ..InitRequest::default() }).await.unwrap();
    for node in [&a, &b, &c] {
        unseal(node, &init.keys[0]).await;
    }
    let all = [&a, &b, &c];
    wait_until("all follow", || all.iter().all(|node| follows(node, &all))).await;

    // Each certificate is renewed before it expires.
    let ends = all.map(end);
    wait_until("all are renewed", || all.iter().zip(ends).all(|(node, before)| end(node) > before)).await;
    for (node, before) in all.into_iter().zip(ends) {
        let issued = Timestamp(end(node).0 - LIFETIME.0 * 1000);
        assert!(issued < before, "renewed at {}, which is after {}", issued.rfc3339(), before.rfc3339());
    }

    // One node is down for longer than its certificate is valid.
    let until = end(&c);
    c.stop().await;
    wait_until("it has expired", || SystemClock.now() > until).await;
    let two = [&a, &b];
    wait_until("one of the others is active", || two.iter().any(|node| node.core.node_state() == NodeState::Active)).await;
    write(&two, "meanwhile").await;
    let c = start(&configs[2]).await;
    assert_eq!(end(&c), until, "a sealed node keeps its certificate");
    unseal(&c, &init.keys[0]).await;
    let all = [&a, &b, &c];
    wait_until("it follows again", || follows(&c, &all)).await;
    assert!(end(&c) > until);
    for node in [a, b, c] {
        node.stop().await;
    }
}
