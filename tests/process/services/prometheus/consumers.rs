//! Prometheus, with the shipped rules and the scrape configuration of the manual.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::support::roles::TIMEOUT;
use coffer_testkit::cluster::{Cluster, Process, dr};
use coffer_testkit::{checkout, free_ports, require_programs, wait_until};

const FIRING: &str = r#"ALERTS{alertstate="firing",alertname=~"CofferNodeSealed|CofferNoActiveNode"}"#;

/// Returns the number of series of an expression.
fn count(address: &str, expression: &str) -> Option<usize> {
    let mut response = ureq::get(format!("http://{address}/api/v1/query")).query("query", expression).call().ok()?;
    let body: Value = serde_json::from_str(&response.body_mut().read_to_string().ok()?).ok()?;
    body["data"]["result"].as_array().map(Vec::len)
}

/// Starts a node whose metrics need a token, with a second listener for TLS. Returns its cluster and the port of that listener.
fn start_with_tls(folder: &Path, name: &str) -> (Cluster, u16) {
    let [certificate, key] = ["coffer-ca.pem", "tls.key"].map(|name| folder.join(name));
    if !certificate.exists() {
        let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        fs::write(&certificate, identity.cert.pem()).unwrap();
        fs::write(&key, identity.signing_key.serialize_pem()).unwrap();
    }
    let port = free_ports();
    let listener =
        format!("listener \"tcp\" {{\naddress = \"127.0.0.1:{port}\"\ntls_cert_file = {certificate:?}\ntls_key_file = {key:?}\n}}");
    let cluster = Cluster::start_with(folder, name, 1, |node| {
        node.configure("unauthenticated_metrics_access = true", "unauthenticated_metrics_access = false");
        node.configure("storage ", &format!("{listener}\nstorage "));
    });
    (cluster, port)
}

/// Starts Prometheus with the node at `port` as its target. Returns it with its address.
fn start_prometheus(folder: &Path, port: u16, token: &str) -> (Process, String) {
    let [program] = require_programs("prometheus", ["prometheus"]);
    let manual = fs::read_to_string(checkout().join("docs/tasks/monitoring.md")).unwrap();
    let documented = manual.split_once("```yaml\n").unwrap().1.split_once("- targets:").unwrap().0.replace("/etc/prometheus/", "");
    let intervals = "global: { scrape_interval: 2s, evaluation_interval: 1s }";
    let rules = fs::read_to_string(checkout().join("deploy/monitoring/alerts.yaml")).unwrap().replace("  for: ", "  # for: ");
    let config = format!("{intervals}\n{documented}- targets: [\"127.0.0.1:{port}\"]\n");
    for (name, text) in [("prometheus.yml", config.as_str()), ("alerts.yaml", &rules), ("coffer-token", token)] {
        fs::write(folder.join(name), text).unwrap();
    }
    let address = format!("127.0.0.1:{}", free_ports());
    let mut prometheus = Process::new(folder.join("prometheus.log"));
    let mut command = prometheus.command(&program);
    command.args(["--config.file=prometheus.yml", "--storage.tsdb.path=series", "--web.listen-address", &address]);
    prometheus.start(command.current_dir(folder));
    (prometheus, address)
}

#[test]
fn a_dr_secondary_is_scraped_with_a_token_of_its_primary() {
    let folder = tempfile::tempdir().unwrap();
    let primary = Cluster::start(folder.path(), "main", 1);
    let (copy, port) = start_with_tls(folder.path(), "copy");
    let (active, root) = (primary.active(), primary.root.as_str());
    active.put_ok("sys/policies/acl/metrics", root, &json!({"policy": r#"path "sys/*" { capabilities = ["read"] }"#}));
    let create = |body: Value| active.put_ok("auth/token/create", root, &body)["auth"]["client_token"].as_str().unwrap().to_owned();
    let token = create(json!({"policies": ["metrics"]}));
    let rejected = [create(json!({"policies": ["default"]})), create(json!({"policies": ["metrics"], "num_uses": 9})), "hvs.x".to_owned()];
    dr::add_dr_secondary(active, root, &copy, "copy");

    let (_prometheus, address) = start_prometheus(folder.path(), port, &token);
    wait_until("the node is scraped", 2 * TIMEOUT, || {
        count(&address, "vault_core_active == 1") == Some(1) && count(&address, FIRING) == Some(0)
    });

    assert_eq!(copy.nodes[0].get("sys/storage/raft/configuration", &token).unwrap().0, 403, "a service token reads only metrics");
    assert_eq!(rejected.map(|token| copy.nodes[0].get("sys/metrics", &token).unwrap().0), [403; 3]);
}

#[test]
fn alerts_fire_for_a_sealed_node_and_for_a_dead_one() {
    let folder = tempfile::tempdir().unwrap();
    let (mut cluster, port) = start_with_tls(folder.path(), "scraped");
    let (_prometheus, address) = start_prometheus(folder.path(), port, &cluster.root);

    let firing = || count(&address, FIRING);
    let is_healthy = || count(&address, "vault_core_active == 1") == Some(1) && firing() == Some(0);
    wait_until("the node is scraped", 2 * TIMEOUT, is_healthy);
    cluster.nodes[0].put_ok("sys/seal", &cluster.root, &json!({}));
    wait_until("the sealed node alerts", TIMEOUT, || firing() == Some(2));
    cluster.nodes[0].unseal(&cluster.keys);
    wait_until("the alerts are resolved", TIMEOUT, is_healthy);
    cluster.nodes[0].kill();
    wait_until("the dead node alerts", TIMEOUT, || firing() == Some(2));
}
