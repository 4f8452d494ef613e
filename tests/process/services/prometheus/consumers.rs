//! Prometheus, with the shipped rules and the scrape configuration of the manual.

use std::fs;

use serde_json::{Value, json};

use crate::support::roles::TIMEOUT;
use coffer_testkit::cluster::{Cluster, Process};
use coffer_testkit::{checkout, free_ports, require_programs, wait_until};

/// Returns the number of series of an expression.
fn count(address: &str, expression: &str) -> Option<usize> {
    let mut response = ureq::get(format!("http://{address}/api/v1/query")).query("query", expression).call().ok()?;
    let body: Value = serde_json::from_str(&response.body_mut().read_to_string().ok()?).ok()?;
    body["data"]["result"].as_array().map(Vec::len)
}

#[test]
fn alerts_fire_for_a_sealed_node_and_for_a_dead_one() {
    let [program] = require_programs("prometheus", ["prometheus"]);
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start_with(folder.path(), "scraped", 1, |node| {
        node.configure("unauthenticated_metrics_access = true", "unauthenticated_metrics_access = false");
    });
    let manual = fs::read_to_string(checkout().join("docs/tasks/monitoring.md")).unwrap();
    let documented = manual.split_once("```yaml\n").unwrap().1.split_once("- targets:").unwrap().0.replace("/etc/prometheus/", "");
    let intervals = "global: { scrape_interval: 2s, evaluation_interval: 1s }";
    let rules = fs::read_to_string(checkout().join("deploy/monitoring/alerts.yaml")).unwrap().replace("  for: ", "  # for: ");
    let config = format!("{intervals}\n{documented}- targets: [{:?}]\n", cluster.nodes[0].address);
    for (name, text) in [("prometheus.yml", &config), ("alerts.yaml", &rules), ("coffer-token", &cluster.root)] {
        fs::write(folder.path().join(name), text).unwrap();
    }
    let address = format!("127.0.0.1:{}", free_ports());
    let mut prometheus = Process::new(folder.path().join("prometheus.log"));
    let mut command = prometheus.command(&program);
    command.args(["--config.file=prometheus.yml", "--storage.tsdb.path=series", "--web.listen-address", &address]);
    prometheus.start(command.current_dir(folder.path()));

    let firing = || count(&address, r#"ALERTS{alertstate="firing",alertname=~"CofferNodeSealed|CofferNoActiveNode"}"#);
    let is_healthy = || count(&address, "vault_core_active == 1") == Some(1) && firing() == Some(0);
    wait_until("the node is scraped", 2 * TIMEOUT, is_healthy);
    cluster.nodes[0].put_ok("sys/seal", &cluster.root, &json!({}));
    wait_until("the sealed node alerts", TIMEOUT, || firing() == Some(2));
    cluster.nodes[0].unseal(&cluster.keys);
    wait_until("the alerts are resolved", TIMEOUT, is_healthy);
    cluster.nodes[0].kill();
    wait_until("the dead node alerts", TIMEOUT, || firing() == Some(2));
}
